//! Runs `rkv`, the command line.

use std::fmt::Debug;
use std::io::Write;
use std::net::SocketAddr;
use std::process::{Command, Output, Stdio};

use crate::binary::rkvd;
use crate::cluster::Cluster;

/// The nodes that `rkv` talks to: all nodes of a [`Cluster`], or a list of addresses.
pub trait Endpoints {
    /// Their addresses for clients.
    fn endpoints(&self) -> Vec<SocketAddr>;
}

impl Endpoints for Cluster {
    fn endpoints(&self) -> Vec<SocketAddr> {
        addresses(self)
    }
}

impl<T: AsRef<[SocketAddr]> + ?Sized> Endpoints for T {
    fn endpoints(&self) -> Vec<SocketAddr> {
        self.as_ref().to_vec()
    }
}

/// The arguments of `rkv`: a list, or a line that is split at its spaces.
pub trait Arguments: Debug + Copy {
    /// One string for each argument.
    fn words(&self) -> Vec<&str>;
}

impl Arguments for &str {
    fn words(&self) -> Vec<&str> {
        self.split(' ').collect()
    }
}

impl Arguments for &String {
    fn words(&self) -> Vec<&str> {
        self.split(' ').collect()
    }
}

impl Arguments for &[&str] {
    fn words(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl<const N: usize> Arguments for &[&str; N] {
    fn words(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl Arguments for &Vec<&str> {
    fn words(&self) -> Vec<&str> {
        self.to_vec()
    }
}

/// The command that runs `rkv` with `arguments` against these nodes.
pub fn command(nodes: &(impl Endpoints + ?Sized), arguments: impl Arguments) -> Command {
    let nodes: Vec<String> = nodes.endpoints().iter().map(ToString::to_string).collect();
    let mut command = Command::new(rkvd().with_file_name("rkv"));
    command
        .env("RKV_ENDPOINTS", nodes.join(","))
        .args(arguments.words());
    command
}

/// The addresses of all nodes.
pub fn addresses(cluster: &Cluster) -> Vec<SocketAddr> {
    let ids = cluster.ids().into_iter();
    ids.map(|id| cluster.http_addr(id)).collect()
}

/// Runs the program with an input until it ends.
///
/// # Panics
///
/// If it does not start.
pub async fn run(
    nodes: &(impl Endpoints + ?Sized),
    arguments: impl Arguments,
    input: &[u8],
) -> Output {
    let mut command = command(nodes, arguments);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let input = input.to_vec();
    let ended = tokio::task::spawn_blocking(move || {
        let mut child = command.spawn().expect("it starts");
        let mut stdin = child.stdin.take().expect("a pipe");
        // The program may end without reading.
        let _ = stdin.write_all(&input);
        drop(stdin);
        child.wait_with_output().expect("it ends")
    });
    ended.await.expect("a thread")
}

/// Runs `rkv` and returns its standard output.
///
/// # Panics
///
/// If the exit code is not `code`.
pub async fn said(
    nodes: &(impl Endpoints + ?Sized),
    arguments: impl Arguments,
    code: i32,
) -> String {
    let output = run_expecting(nodes, arguments, code).await;
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs `rkv` and returns its standard error. Panics if the exit code is not `code`.
pub async fn warned(
    nodes: &(impl Endpoints + ?Sized),
    arguments: impl Arguments,
    code: i32,
) -> String {
    let output = run_expecting(nodes, arguments, code).await;
    String::from_utf8_lossy(&output.stderr).into_owned()
}

async fn run_expecting(
    nodes: &(impl Endpoints + ?Sized),
    arguments: impl Arguments,
    code: i32,
) -> Output {
    let output = run(nodes, arguments, b"").await;
    assert_eq!(
        output.status.code(),
        Some(code),
        "{arguments:?}: {output:?}"
    );
    output
}

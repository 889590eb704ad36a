//! Runs `rkv`, the command line.

use std::io::Write;
use std::net::SocketAddr;
use std::process::{Command, Output, Stdio};

use crate::binary::rkvd;
use crate::cluster::Cluster;

/// The command that runs `rkv` with `arguments` against these nodes.
pub fn command(nodes: &[SocketAddr], arguments: &[&str]) -> Command {
    let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let mut command = Command::new(rkvd().with_file_name("rkv"));
    command
        .env("RKV_ENDPOINTS", nodes.join(","))
        .args(arguments);
    command
}

/// The addresses of all nodes.
pub fn addresses(cluster: &Cluster) -> Vec<SocketAddr> {
    let ids = cluster.ids().into_iter();
    ids.map(|id| cluster.node(id).spec().http_addr).collect()
}

/// Runs the program with an input until it ends.
///
/// # Panics
///
/// If it does not start.
pub async fn run(nodes: &[SocketAddr], arguments: &[&str], input: &[u8]) -> Output {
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
pub async fn said(nodes: &[SocketAddr], arguments: &[&str], code: i32) -> String {
    let output = run_expecting(nodes, arguments, code).await;
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs `rkv` and returns its standard error. Panics if the exit code is not `code`.
pub async fn warned(nodes: &[SocketAddr], arguments: &[&str], code: i32) -> String {
    let output = run_expecting(nodes, arguments, code).await;
    String::from_utf8_lossy(&output.stderr).into_owned()
}

async fn run_expecting(nodes: &[SocketAddr], arguments: &[&str], code: i32) -> Output {
    let output = run(nodes, arguments, b"").await;
    assert_eq!(
        output.status.code(),
        Some(code),
        "{arguments:?}: {output:?}"
    );
    output
}

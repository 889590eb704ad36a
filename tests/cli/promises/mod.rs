//! What `docs/start/locks.md` and `docs/reference/client.md` promise.

mod client;
mod contenders;
mod locks;
mod terminal;

use std::ffi::OsStr;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use rkv_tests::command_line::{addresses, command, run, said};
use rkv_tests::wait::{TIMEOUT, check, eventually};
use rkv_tests::{Cable, Cluster, Process, assert_exit};
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, setrlimit};
use tempfile::TempDir;

/// A program that is hard to terminate: it ignores SIGTERM, and has a child and an orphan in another session. It writes
/// the process ids of its parent and of these three to the file `$0`.
const STUBBORN: &str = r#"trap '' TERM; sleep 100 & child=$!
    orphan=$(setsid sleep 100 >/dev/null 2>&1 & echo $!)
    echo $PPID $$ $child $orphan > "$0"; wait"#;

/// Prints the process ids in the file `$0` that are still running, except the first.
const SURVIVORS: &str = r#"for id in $(cut -d ' ' -f 2- "$0"); do
    if grep -qs '^State:.[^ZX]' /proc/$id/status; then echo $id; fi; done"#;

/// A command that ignores no signal, although the tests may run under `nohup` or in the background.
fn heeding_signals(program: impl AsRef<OsStr>) -> Command {
    let mut env = Command::new("env");
    env.arg("--default-signal").arg(program);
    env
}

/// Sends a signal until the process has ended. Rust's handler for stack overflows swallows the first SIGSEGV or SIGBUS.
async fn end_by(signal: Signal, process: &mut Process) {
    eventually("the signal has ended it", async || {
        if !process.is_running() {
            return Ok(());
        }
        process.signal(signal);
        Err(format!("{signal:?}: {}", process.log()))
    })
    .await;
}

/// The files of a program under a lock, which has the name of their folder.
struct Job {
    folder: TempDir,
}

impl Job {
    fn new() -> Self {
        // Some signals would write the memory of `rkv` to a file.
        let none = Rlimit {
            current: Some(0),
            maximum: Some(0),
        };
        setrlimit(Resource::Core, none).expect("a lower limit");
        let folder = TempDir::new().expect("a folder");
        Self { folder }
    }

    fn name(&self) -> &str {
        self.folder.path().to_str().expect("a path")
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// `rkv` with these words, the name of the lock, and a script whose `$0` is the file with the ids.
    fn command(&self, nodes: &[SocketAddr], words: &[&str], script: &str) -> Command {
        let plain = command(nodes, &[]);
        let mut rkv = heeding_signals(plain.get_program());
        rkv.envs(
            plain
                .get_envs()
                .filter_map(|(name, value)| Some((name, value?))),
        );
        rkv.args(words)
            .args([self.name(), "--", "sh", "-c", script]);
        rkv.arg(self.file("ids"));
        rkv
    }

    /// Starts the owner, and waits until its script has written the ids.
    async fn start(&self, nodes: &[SocketAddr], words: &[&str], script: &str) -> Process {
        let owner = Process::spawn(self.command(nodes, words, script), &self.file("owner"));
        let owner = owner.expect("it starts");
        self.ids().await;
        owner
    }

    async fn ids(&self) -> Vec<Pid> {
        eventually("the program runs", async || {
            let ids = fs::read_to_string(self.file("ids")).unwrap_or_default();
            let log = || fs::read_to_string(self.file("owner")).unwrap_or_default();
            check(ids.ends_with('\n'), log)?;
            let id = |id: &str| Pid::from_raw(id.parse().expect("a number")).expect("an id");
            Ok(ids.split_whitespace().map(id).collect())
        })
        .await
    }

    /// Starts the next owner, which prints the surviving processes of the first owner.
    fn next_owner(&self, nodes: &[SocketAddr]) -> Process {
        let next = self.command(nodes, &["lock"], SURVIVORS);
        Process::spawn(next, &self.file("next")).expect("it starts")
    }

    async fn assert_gone_before_the_next(&self, nodes: &[SocketAddr]) {
        let exit = self.next_owner(nodes).exit(TIMEOUT).await;
        assert_no_survivors(&exit);
    }
}

/// Fails unless the next owner has succeeded, and has printed no process.
fn assert_no_survivors(next: &rkv_tests::Exit) {
    let is_notice = |line: &str| line.starts_with("rkv: waiting for the lock");
    assert!(
        next.status.success() && next.log.lines().all(is_notice),
        "{}",
        next.log
    );
}

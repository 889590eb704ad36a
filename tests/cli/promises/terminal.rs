//! A program under a lock on a terminal, which `script` provides.

use std::io::Write;
use std::process::ChildStdin;

use super::*;

/// Runs the stubborn program in a shell with job control, after it has read a line. `then` follows in that shell.
async fn on_a_terminal(
    job: &Job,
    node: SocketAddr,
    ttl: &str,
    then: &str,
) -> (Process, ChildStdin) {
    let shell = format!(r#""$RKV" lock "$NAME" --ttl {ttl} -- sh -c "$PROGRAM" "$IDS"; {then}"#);
    let mut script = heeding_signals("script");
    script
        .args([
            "--quiet",
            "--command",
            r#"exec bash -mc "$LINE""#,
            "/dev/null",
        ])
        .env("SHELL", "/bin/sh")
        .env("LINE", shell)
        .env("RKV", command(&[], &[]).get_program())
        .env("RKV_ENDPOINTS", node.to_string())
        .env("NAME", job.name())
        .env("IDS", job.file("ids"))
        .env("PROGRAM", format!("read word; echo got $word; {STUBBORN}"));
    let spawned = Process::spawn_with_input(script, &job.file("owner"));
    let (terminal, mut keys) = spawned.expect("it starts");
    keys.write_all(b"input\n").expect("it reads");
    terminal.wait_for_log("got input", TIMEOUT).await;
    job.ids().await;
    (terminal, keys)
}

#[tokio::test]
async fn ctrl_c_ends_the_program_with_its_children_and_frees_the_lock() {
    let cluster = Cluster::start(1).await;
    let (nodes, job) = (addresses(&cluster), Job::new());
    let (terminal, mut keys) = on_a_terminal(&job, nodes[0], "1h", "echo ended with $?").await;
    keys.write_all(b"\x03").expect("it reads");
    job.assert_gone_before_the_next(&nodes).await;
    terminal.wait_for_log("ended with 124", TIMEOUT).await;
}

#[tokio::test]
async fn after_ctrl_z_the_program_is_terminated_before_the_next_lock_holder_starts() {
    let cluster = Cluster::start(1).await;
    let (nodes, job) = (addresses(&cluster), Job::new());
    let then = "echo stopped with $?; read line; fg; echo ended with $?";
    let (terminal, mut keys) = on_a_terminal(&job, nodes[0], "3s", then).await;
    keys.write_all(b"\x1a").expect("it reads");
    terminal.wait_for_log("stopped with 148", TIMEOUT).await;
    job.assert_gone_before_the_next(&nodes).await;
    keys.write_all(b"\n").expect("it reads");
    terminal.wait_for_log("ended with 124", TIMEOUT).await;
}

#[tokio::test]
async fn a_terminal_that_is_closed_ends_the_program_and_frees_the_lock() {
    let cluster = Cluster::start(1).await;
    let (nodes, job) = (addresses(&cluster), Job::new());
    let (mut terminal, _keys) = on_a_terminal(&job, nodes[0], "1h", "true").await;
    terminal.kill9();
    job.assert_gone_before_the_next(&nodes).await;
}

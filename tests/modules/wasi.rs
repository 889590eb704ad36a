//! What the ordinary libraries of each language get from WASI.
//!
//! The modules are in `probes/`. A command is a word and an argument. The module returns what it has seen, and keeps that as
//! the answer to the query of the same word.
//!
//! | word | sees |
//! | --- | --- |
//! | `clock` | the time in milliseconds |
//! | `random` | secure random bytes |
//! | `generator` | a number of the runtime's own generator |
//! | `order` | the order of a hash map |
//! | `print`, `fail` | prints its argument, or panics with it |
//! | `file`, `socket` | whether it can create that file, or connect to that address |

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::time::UNIX_EPOCH;

use rkv_tests::command_line::command;
use rkv_tests::{Answer, Client, Cluster, Exit, assert_exit, guest, output_of};
use tempfile::TempDir;

async fn apply(client: &Client, command: &str) -> Answer {
    client
        .post_until_final("/machines/probe/apply", command.to_owned())
        .await
}

fn now_ms() -> u128 {
    UNIX_EPOCH.elapsed().expect("a time").as_millis()
}

async fn assert_all_nodes_have(cluster: &mut Cluster, seen: &[(&'static str, String)]) {
    for id in cluster.ids() {
        for (word, expected) in seen {
            let client = cluster.client(id);
            let answer = client.post_ok("/machines/probe/query", *word).await;
            assert_eq!(answer.text(), expected, "{word} on node {id}");
        }
    }
    cluster.assert_equal_digests().await;
}

/// Each round restarts another node, so that the instances have different ages.
async fn results_are_equal(cluster: &mut Cluster) {
    let mut randoms = BTreeSet::new();
    for restarted in cluster.ids() {
        let client = cluster.client(cluster.others(restarted)[0]);
        let before = now_ms();
        let clock = client.command("probe", "clock").await;
        let time: u128 = clock.parse().expect("a number");
        assert!((before..=now_ms()).contains(&time), "{time} after {before}");
        let random = client.command("probe", "random").await;
        assert!(randoms.insert(random.clone()), "{random} again");
        let seen = [("clock", clock), ("random", random)];
        assert_all_nodes_have(cluster, &seen).await;
        cluster.kill_and_restart(restarted).await;
        cluster.leader().await;
        assert_all_nodes_have(cluster, &seen).await;
    }
}

/// An attempt may fail or trap.
async fn the_host_is_out_of_reach(client: &Client) {
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("made");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    for command in [
        format!("file {}", file.display()),
        format!("socket {address}"),
    ] {
        let answer = apply(client, &command).await;
        assert!(
            answer.status == 422 || answer.text() == "false",
            "{command}: {answer}"
        );
    }
    assert!(!file.exists());
    listener.set_nonblocking(true).expect("a listener");
    let error = listener.accept().expect_err("no connection");
    assert_eq!(error.kind(), ErrorKind::WouldBlock);
}

async fn output_and_failures_are_logged(client: &Client) {
    apply(client, "fail pears").await;
    client.command("probe", "print apples").await;
    // This node has applied both commands once it answers a query.
    client.post_ok("/machines/probe/query", "print").await;
    let log = client.get("/machines/probe/log").await.expect(200);
    for text in ["printed apples", "failed pears"] {
        assert!(log.text().contains(text), "no `{text}` in {log}");
    }
}

/// Runs `rkv module check`.
async fn check(module: &str, commands: &str) -> Exit {
    let folder = TempDir::new().expect("a folder");
    fs::write(folder.path().join("probe.wasm"), guest(module)).expect("writes");
    fs::write(folder.path().join("commands.txt"), commands).expect("writes");
    let mut rkv = command(&[], "module check probe.wasm -- --entries commands.txt");
    rkv.current_dir(folder.path());
    // Without a timeout, because an interpreter takes long to compile.
    let output = output_of(rkv).await;
    let log = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    Exit {
        status: output.status,
        log,
    }
}

async fn try_probe(module: &str) {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.add_guest("probe", module).await;
    results_are_equal(&mut cluster).await;
    the_host_is_out_of_reach(&client).await;
    output_and_failures_are_logged(&client).await;
    cluster.assert_equal_digests().await;
    drop(cluster);

    let exit = check(module, "clock\nrandom\nprint apples\n").await;
    assert_exit(&exit, 0, &[]);
}

async fn assert_is_reported(module: &str, commands: &str) {
    let exit = check(module, commands).await;
    assert_exit(&exit, 1, &["comes out differently"]);
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn a_rust_wasip2_module_is_deterministic_and_sandboxed() {
    try_probe("probe-rust").await;
    assert_is_reported("probe-rust", "generator").await;
    assert_is_reported("probe-rust", "order").await;
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn a_rust_wasip1_module_is_deterministic_and_sandboxed() {
    try_probe("probe-wasip1").await;
    assert_is_reported("probe-wasip1", "generator").await;
    assert_is_reported("probe-wasip1", "order").await;
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn a_python_module_is_deterministic_and_sandboxed() {
    try_probe("probe-python").await;
    assert_is_reported("probe-python", "generator").await;
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn a_javascript_module_is_deterministic_and_sandboxed() {
    try_probe("probe-js").await;
    // This engine has no generator of its own, and its sets keep the order of insertion.
    assert_exit(&check("probe-js", "generator\norder\n").await, 0, &[]);
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn a_go_module_is_deterministic_and_sandboxed() {
    try_probe("probe-go").await;
    assert_is_reported("probe-go", "generator").await;
    assert_is_reported("probe-go", "order").await;
}

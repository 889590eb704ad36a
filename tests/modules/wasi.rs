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
use std::io::ErrorKind;
use std::net::TcpListener;
use std::time::UNIX_EPOCH;
use std::{fs, process};

use rkv_tests::{Answer, Client, Cluster, guest, rkvd};
use tempfile::TempDir;

async fn apply(client: &Client, command: &str) -> Answer {
    client
        .post_until_final("/machines/probe/apply", command.to_owned())
        .await
}

async fn see(client: &Client, command: &str) -> String {
    apply(client, command).await.expect(200).text().to_owned()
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
        let clock = see(&client, "clock").await;
        let time: u128 = clock.parse().expect("a number");
        assert!((before..=now_ms()).contains(&time), "{time} after {before}");
        let random = see(&client, "random").await;
        assert!(randoms.insert(random.clone()), "{random} again");
        let seen = [("clock", clock), ("random", random)];
        assert_all_nodes_have(cluster, &seen).await;
        cluster.node_mut(restarted).kill9();
        cluster.restart(restarted).await;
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
    see(client, "print apples").await;
    // This node has applied both commands once it answers a query.
    client.post_ok("/machines/probe/query", "print").await;
    let log = client.get("/machines/probe/log").await.expect(200);
    for text in ["printed apples", "failed pears"] {
        assert!(log.text().contains(text), "no `{text}` in {log}");
    }
}

/// The exit code and the output of `rkv module check`.
fn check(module: &str, commands: &str) -> (Option<i32>, String) {
    let folder = TempDir::new().expect("a folder");
    fs::write(folder.path().join("probe.wasm"), guest(module)).expect("writes");
    fs::write(folder.path().join("commands.txt"), commands).expect("writes");
    let output = process::Command::new(rkvd().with_file_name("rkv"))
        .args([
            "module",
            "check",
            "probe.wasm",
            "--",
            "--entries",
            "commands.txt",
        ])
        .current_dir(folder.path())
        .output()
        .expect("rkv starts");
    let printed = [output.stdout, output.stderr].concat();
    (
        output.status.code(),
        String::from_utf8_lossy(&printed).into_owned(),
    )
}

async fn try_probe(module: &str) {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.add_machine("probe", guest(module), "").await;
    results_are_equal(&mut cluster).await;
    the_host_is_out_of_reach(&client).await;
    output_and_failures_are_logged(&client).await;
    cluster.assert_equal_digests().await;
    drop(cluster);

    let (code, printed) = check(module, "clock\nrandom\nprint apples\n");
    assert_eq!(code, Some(0), "{printed}");
}

fn assert_is_reported(module: &str, commands: &str) {
    let (code, printed) = check(module, commands);
    assert_eq!(code, Some(1), "{printed}");
    assert!(printed.contains("comes out differently"), "{printed}");
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn rust_for_wasip2_is_deterministic_and_confined() {
    try_probe("probe-rust").await;
    assert_is_reported("probe-rust", "generator");
    assert_is_reported("probe-rust", "order");
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn rust_for_wasip1_is_deterministic_and_confined() {
    try_probe("probe-wasip1").await;
    assert_is_reported("probe-wasip1", "generator");
    assert_is_reported("probe-wasip1", "order");
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn python_is_deterministic_and_confined() {
    try_probe("probe-python").await;
    assert_is_reported("probe-python", "generator");
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn javascript_is_deterministic_and_confined() {
    try_probe("probe-js").await;
    // This engine has no generator of its own, and its sets keep the order of insertion.
    let (code, printed) = check("probe-js", "generator\norder\n");
    assert_eq!(code, Some(0), "{printed}");
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn go_is_deterministic_and_confined() {
    try_probe("probe-go").await;
    assert_is_reported("probe-go", "generator");
    assert_is_reported("probe-go", "order");
}

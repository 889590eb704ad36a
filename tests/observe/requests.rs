//! Request ids in answers and logs, and the format of logs.

use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Answer, Client, Cluster};
use serde_json::Value;

const DEBUG: &[&str] = &["--log", "info,rkv=debug"];

/// The JSON lines of a node's log for which `wanted` returns true.
fn lines(cluster: &Cluster, id: u64, wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
    let log = cluster.node(id).log();
    let parsed = log
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    parsed.filter(wanted).collect()
}

/// Waits for the first line for which `wanted` returns true. A node writes its log after it has answered.
async fn first_line(cluster: &Cluster, id: u64, wanted: impl Fn(&Value) -> bool) -> Value {
    eventually("the line is in the log", async || {
        let first = lines(cluster, id, &wanted).into_iter().next();
        first.ok_or_else(|| cluster.node(id).log())
    })
    .await
}

async fn post_with_id(node: &Client, path: &str, id: &str) -> Answer {
    let headers = [("x-request-id", id)];
    node.send_with(Method::POST, path, &headers, "").await
}

/// Waits until each node has logged the command that has this value in `field`, exactly once.
async fn wait_until_applied_once(cluster: &Cluster, field: &str, value: &Value) {
    for id in cluster.ids() {
        eventually("the command is in the log", async || {
            let applied = lines(cluster, id, |line| {
                line[field] == *value && line["message"] == "applied a command"
            });
            check(applied.len() == 1, || format!("node {id}: {applied:?}"))
        })
        .await;
    }
}

#[tokio::test]
async fn a_request_id_traces_a_command_through_the_logs_of_every_node() {
    let mut cluster = Cluster::start_with(3, DEBUG).await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    let answer = post_with_id(&client, "/keys/followed?val=x", "order-66").await;
    assert_eq!(answer.expect(200).header("x-request-id"), "order-66");

    wait_until_applied_once(&cluster, "request_id", &"order-66".into()).await;
    let answered = first_line(&cluster, leader, |line| {
        line["request_id"] == "order-66" && line["message"] == "answered"
    })
    .await;
    assert_eq!(answered["route"], "/keys/{key}", "{answered:?}");
    assert_eq!(answered["status"], 200, "{answered:?}");
    // Keys must not be logged.
    assert!(!cluster.node(leader).log().contains("/keys/followed"));

    // A request without an id gets one, which is logged with its log index.
    let answer = client
        .send(Method::POST, "/keys/made?val=x", "")
        .await
        .expect(200);
    let generated = answer.header("x-request-id").to_owned();
    let proposed = first_line(&cluster, leader, |line| {
        line["request_id"] == generated && line["index"].is_u64()
    })
    .await;
    wait_until_applied_once(&cluster, "index", &proposed["index"]).await;

    let again = client
        .send(Method::POST, "/keys/made?val=y", "")
        .await
        .expect(200);
    assert_ne!(again.header("x-request-id"), generated);
}

#[tokio::test]
async fn an_error_contains_the_request_id_and_invalid_ids_are_replaced() {
    let (_cluster, client) = Cluster::single(&[]).await;
    let long = "x".repeat(65);
    for (given, kept) in [("a-b.c/d", true), (long.as_str(), false), ("a b", false)] {
        let answer = post_with_id(&client, "/keys/both?val=x&consistency", given).await;
        let id = answer.header("x-request-id");
        assert!(!id.is_empty(), "{answer}");
        assert_eq!(id == given, kept);
        let answer = post_with_id(&client, "/nowhere", given).await;
        let id = answer.header("x-request-id");
        let problem: Value = answer.parse();
        assert_eq!(problem["request_id"], id, "{problem}");
        assert_eq!(id == given, kept);
    }
}

/// `--log-format` takes precedence, although the output is a file here.
#[tokio::test]
async fn logs_in_a_file_are_json_by_default() {
    let json = Cluster::start(1).await;
    json.node(1).wait_for_log("\"ready\"").await;
    let log = json.node(1).log();
    let lines = log.lines().map(serde_json::from_str::<Value>);
    assert!(lines.clone().count() > 0);
    assert!(lines.into_iter().all(|line| line.is_ok()), "{log}");
    let human = Cluster::start_with(1, &["--log-format", "human"]).await;
    human
        .node(1)
        .wait_for_log(" INFO rkvd::node::running: ready")
        .await;
    assert!(!log.contains('\u{1b}'), "{log}");
}

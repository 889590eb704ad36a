//! Request ids in answers and logs, and the format of logs.

use reqwest::Method;
use rkv_tests::wait::{TIMEOUT, check, until};
use rkv_tests::{Client, Cluster};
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
    until("the line is in the log", TIMEOUT, async || {
        let first = lines(cluster, id, &wanted).into_iter().next();
        first.ok_or_else(|| cluster.node(id).log())
    })
    .await
}

fn http() -> reqwest::Client {
    reqwest::Client::builder()
        .no_proxy()
        .build()
        .expect("a client")
}

async fn post_with_id(cluster: &Cluster, id: u64, path: &str, name: &str) -> reqwest::Response {
    let url = format!("http://{}{path}", cluster.node(id).spec().http_addr);
    let request = http().post(url).header("X-Request-Id", name);
    request.send().await.expect("an answer")
}

fn id_of(response: &reqwest::Response) -> String {
    let id = response.headers().get("x-request-id").expect("an id");
    id.to_str().expect("text").to_owned()
}

#[tokio::test]
async fn a_request_id_from_the_client_is_logged_on_every_node() {
    let mut cluster = Cluster::start_with(3, DEBUG).await;
    let leader = cluster.leader().await;
    let answer = post_with_id(&cluster, leader, "/keys/followed?val=x", "order-66").await;
    assert_eq!(
        (answer.status().as_u16(), id_of(&answer).as_str()),
        (200, "order-66")
    );
    for id in cluster.ids() {
        until("the command is in the log", TIMEOUT, async || {
            let applied = lines(&cluster, id, |line| {
                line["request_id"] == "order-66" && line["message"] == "applied a command"
            });
            check(applied.len() == 1, || format!("node {id}: {applied:?}"))
        })
        .await;
    }
    let answered = first_line(&cluster, leader, |line| {
        line["request_id"] == "order-66" && line["message"] == "answered"
    })
    .await;
    assert_eq!(answered["route"], "/keys/{key}", "{answered:?}");
    assert_eq!(answered["status"], 200, "{answered:?}");
    // Keys must not be logged.
    assert!(!cluster.node(leader).log().contains("/keys/followed"));
}

#[tokio::test]
async fn a_request_without_an_id_gets_one_and_its_log_index_is_logged() {
    let mut cluster = Cluster::start_with(3, DEBUG).await;
    let leader = cluster.leader().await;
    let client: Client = cluster.client(leader);
    let answer = client
        .send(Method::POST, "/keys/made?val=x", "")
        .await
        .expect(200);
    let generated = answer.header("x-request-id").to_owned();
    let proposed = first_line(&cluster, leader, |line| {
        line["request_id"] == generated && line["index"].is_u64()
    })
    .await;
    let index = proposed["index"].clone();
    for id in cluster.ids() {
        until("the command is in the log", TIMEOUT, async || {
            let applied = lines(&cluster, id, |line| {
                line["index"] == index && line["message"] == "applied a command"
            });
            check(applied.len() == 1, || format!("node {id}: {applied:?}"))
        })
        .await;
    }
    let again = client
        .send(Method::POST, "/keys/made?val=y", "")
        .await
        .expect(200);
    assert_ne!(again.header("x-request-id"), generated);
}

#[tokio::test]
async fn an_error_contains_the_request_id_and_invalid_ids_are_replaced() {
    let cluster = Cluster::start(1).await;
    let long = "x".repeat(65);
    for (given, kept) in [("a-b.c/d", true), (long.as_str(), false), ("a b", false)] {
        let answer = post_with_id(&cluster, 1, "/keys/both?val=x&consistency", given).await;
        assert_eq!(id_of(&answer) == given, kept);
        let answer = post_with_id(&cluster, 1, "/nowhere", given).await;
        let id = id_of(&answer);
        let problem: Value = serde_json::from_slice(&answer.bytes().await.expect("a body"))
            .expect("a problem document");
        assert_eq!(problem["request_id"], id.as_str(), "{problem}");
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

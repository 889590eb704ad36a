//! `POST /keys`: up to a hundred keys in one atomic log entry.

use reqwest::Method;
use rkv_tests::{Client, Cluster, SteadyCluster};
use serde_json::{Map, Value, json};

rkv_tests::on_one_cluster!(
    a_batch_of_a_hundred_keys_is_written,
    a_batch_of_more_than_a_hundred_is_refused_with_the_limit,
    a_body_that_is_not_an_object_of_strings_is_refused_and_writes_nothing,
    one_bad_key_refuses_the_whole_batch,
    a_batch_overwrites_and_adds_keys,
);

/// The documented limit.
const MAX_ENTRIES: usize = 100;

fn entries(prefix: &str, count: usize) -> String {
    let entries: Map<String, Value> = (0..count)
        .map(|n| (format!("{prefix}-{n:03}"), json!(format!("v{n}"))))
        .collect();
    Value::Object(entries).to_string()
}

async fn listed(node: &Client, prefix: &str) -> usize {
    node.keys()
        .await
        .iter()
        .filter(|key| key.starts_with(prefix))
        .count()
}

async fn a_batch_of_a_hundred_keys_is_written(steady: &SteadyCluster) {
    for (node, prefix) in steady.roles().into_iter().zip(["hundred-l", "hundred-f"]) {
        let body = entries(prefix, MAX_ENTRIES);
        node.follow(Method::POST, "/keys", body).await.expect(200);
        assert_eq!(listed(&node, prefix).await, MAX_ENTRIES);
        node.assert_value(&format!("{prefix}-042"), "v42").await;
    }
}

#[tokio::test]
async fn a_batch_is_one_entry_of_the_log() {
    let (_cluster, node) = Cluster::single(&[]).await;
    node.put("before", "x").await;
    let before = node.stats().await.last_log_index.expect("a log");
    node.post("/keys", entries("one-entry", MAX_ENTRIES))
        .await
        .expect(200);
    assert_eq!(node.stats().await.last_log_index, Some(before + 1));
}

async fn a_batch_of_more_than_a_hundred_is_refused_with_the_limit(steady: &SteadyCluster) {
    for node in steady.roles() {
        let body = entries("too-many", MAX_ENTRIES + 1);
        let problem = node.follow(Method::POST, "/keys", body).await.problem(413);
        assert_eq!(problem.limit, Some(MAX_ENTRIES as u64));
        assert_eq!(listed(&node, "too-many").await, 0);
    }
}

async fn a_body_that_is_not_an_object_of_strings_is_refused_and_writes_nothing(
    steady: &SteadyCluster,
) {
    let bad = [
        "",
        "not json",
        r#"{"bad-json":"x""#,
        r#"["bad-json"]"#,
        r#""bad-json""#,
        "null",
        r#"{"bad-json":"x","bad-json-2":1}"#,
        r#"{"bad-json":"x","bad-json-2":null}"#,
        r#"{"bad-json":"x","bad-json-2":{"a":"b"}}"#,
        r#"{"bad-json":"x"} trailing"#,
    ];
    for node in steady.roles() {
        for body in bad {
            node.follow(Method::POST, "/keys", body).await.problem(400);
        }
        assert_eq!(listed(&node, "bad-json").await, 0);
    }
}

async fn one_bad_key_refuses_the_whole_batch(steady: &SteadyCluster) {
    let long = "k".repeat(4097);
    let batches = [
        (json!({"atomic-a": "x", "": "y", "atomic-b": "z"}), 400),
        (json!({"atomic-a": "x", long: "y", "atomic-b": "z"}), 413),
        (
            json!({"atomic-a": "x", "atomic-c": "v".repeat((3 << 19) + 1)}),
            413,
        ),
    ];
    for node in steady.roles() {
        for (batch, status) in &batches {
            node.follow(Method::POST, "/keys", batch.to_string())
                .await
                .problem(*status);
            assert_eq!(listed(&node, "atomic-").await, 0);
        }
    }
}

async fn a_batch_overwrites_and_adds_keys(steady: &SteadyCluster) {
    let node = steady.leader();
    node.put("mixed-old", "old").await;
    let batch = json!({"mixed-old": "new", "mixed/é": "also"}).to_string();
    node.post("/keys", batch).await.expect(200);
    node.assert_value("mixed-old", "new").await;
    node.assert_value("mixed/é", "also").await;
}

//! Requests up to a limit are accepted, larger ones refused with the limit.

use reqwest::Method;
use rkv_tests::{Cluster, SteadyCluster, key_path};
use serde_json::json;

rkv_tests::on_one_cluster!(
    a_key_can_have_at_most_4_kib,
    the_limit_of_a_key_counts_bytes_and_not_characters,
    a_value_can_have_at_most_1_5_mib,
    a_body_can_have_at_most_8_mib,
);

const MAX_KEY_BYTES: usize = 4 << 10;
const MAX_VALUE_BYTES: usize = 3 << 19;
const MAX_BODY_BYTES: usize = 8 << 20;

async fn a_key_can_have_at_most_4_kib(steady: &SteadyCluster) {
    for node in steady.roles() {
        let longest = "k".repeat(MAX_KEY_BYTES);
        node.put(&longest, "x").await;
        node.assert_value(&longest, "x").await;
        node.remove(&longest).await;

        let path = key_path(&"k".repeat(MAX_KEY_BYTES + 1));
        let problem = node.follow(Method::POST, &path, "x").await.problem(413);
        assert_eq!(problem.limit, Some(MAX_KEY_BYTES as u64));
    }
}

async fn the_limit_of_a_key_counts_bytes_and_not_characters(steady: &SteadyCluster) {
    let fits = "é".repeat(MAX_KEY_BYTES / 2);
    steady.leader().put(&fits, "x").await;
    steady.leader().remove(&fits).await;
    let path = key_path(&format!("{fits}é"));
    steady.leader().post(&path, "x").await.problem(413);
}

async fn a_value_can_have_at_most_1_5_mib(steady: &SteadyCluster) {
    for node in steady.roles() {
        let largest = vec![7; MAX_VALUE_BYTES];
        node.put("value-limit", largest.clone()).await;
        assert!(node.value("value-limit").await.expect("written") == largest);
        node.remove("value-limit").await;

        let over = vec![7; MAX_VALUE_BYTES + 1];
        let problem = node
            .follow(Method::POST, "/keys/value-limit", over)
            .await
            .problem(413);
        assert_eq!(problem.limit, Some(MAX_VALUE_BYTES as u64));
        assert_eq!(node.value("value-limit").await, None);
    }
}

async fn a_body_can_have_at_most_8_mib(steady: &SteadyCluster) {
    let value = "v".repeat(1 << 20);
    let seven: serde_json::Map<_, _> = (0..7)
        .map(|n| (format!("body-limit-{n}"), json!(value)))
        .collect();
    let fits = json!(seven).to_string();
    let over = format!("{fits}{}", " ".repeat(MAX_BODY_BYTES + 1 - fits.len()));

    let node = steady.leader();
    assert_eq!(
        node.post("/keys", over).await.problem(413).limit,
        Some(MAX_BODY_BYTES as u64)
    );
    assert_eq!(node.value("body-limit-0").await, None);
    node.post("/keys", fits).await.expect(200);
    for key in seven.keys() {
        assert_eq!(node.value(key).await.expect("written").len(), value.len());
        node.remove(key).await;
    }
}

#[tokio::test]
async fn limits_can_be_set_by_flags() {
    let flags = [
        "--max-key-bytes=8",
        "--max-value-bytes=16",
        "--max-body-bytes=64",
    ];
    let (_cluster, node) = Cluster::single(&flags).await;
    node.put("12345678", "0123456789abcdef").await;
    assert_eq!(
        node.post("/keys/123456789", "x").await.problem(413).limit,
        Some(8)
    );
    assert_eq!(
        node.post("/keys/a", "0123456789abcdefg")
            .await
            .problem(413)
            .limit,
        Some(16)
    );
    let batch = json!({"a": "0123456789abcde", "b": "0123456789abcde", "c": "0123456789abcde"});
    let batch = batch.to_string();
    assert!(batch.len() > 64, "the batch must be too large");
    assert_eq!(node.post("/keys", batch).await.problem(413).limit, Some(64));
    assert_eq!(node.keys().await, ["12345678"]);
}

//! The flags for the quota, the retention and the size of requests.

use base64::prelude::{BASE64_STANDARD, Engine};
use reqwest::Method;
use rkv_etcd_api::server::kv_client::KvClient;
use rkv_etcd_api::store::{PutRequest, RangeRequest};
use rkv_tests::{Client, Cluster};
use serde_json::{Value, json};

use crate::strangers::call;

const MIB: u64 = 1 << 20;

/// Restarts a node with `flag` in place of its last flag of that name.
async fn restart_with(cluster: &mut Cluster, id: u64, flag: &str) {
    let (name, _) = flag.split_once('=').expect("a value");
    cluster.node_mut(id).stop().await;
    let flags = &mut cluster.node_mut(id).spec_mut().flags;
    flags.retain(|flag| !flag.starts_with(name));
    flags.push(flag.to_owned());
    cluster.restart(id).await;
}

async fn quota(node: &Client) -> u64 {
    let stats: Value = node.get_json("/stats").await;
    let quota = stats["fsm"]["map"]["quota_bytes"].as_u64();
    quota.expect("a quota")
}

async fn wait_for_quota(node: &Client, bytes: u64) {
    let has_quota = |stats: &Value| stats["fsm"]["map"]["quota_bytes"] == bytes;
    node.wait_for_json("/stats", has_quota).await;
}

async fn history(node: &Client, field: &str) -> u64 {
    let history: Value = node.get_json("/history").await;
    history[field].as_u64().expect("a number")
}

async fn wait_for_history(node: &Client, field: &str, at_least: u64) {
    let is_reached = |history: &Value| history[field].as_u64() >= Some(at_least);
    node.wait_for_json("/history", is_reached).await;
}

#[tokio::test]
async fn a_full_store_takes_writes_after_a_restart_with_a_higher_quota() {
    let (mut cluster, node) = Cluster::single(&["--quota-bytes=1048576"]).await;
    assert_eq!(quota(&node).await, MIB);
    node.put("large", vec![b'v'; 1_000_000]).await;
    let refused = node.post("/keys/small", "x").await;
    let module = node.active_module().await;
    let command = format!("`rkv machine activate main {module} --quota-mb 2`");
    assert!(
        refused.status == 507 && refused.text().contains(&command),
        "{refused:?}"
    );

    restart_with(&mut cluster, 1, "--quota-bytes=4194304").await;
    let node = cluster.client(1);
    wait_for_quota(&node, 4 * MIB).await;
    node.put("small", "x").await;

    restart_with(&mut cluster, 1, "--quota-bytes=2097152").await;
    wait_for_quota(&cluster.client(1), 2 * MIB).await;
}

#[tokio::test]
async fn an_upgrade_does_not_shrink_quota_or_history_to_flags_the_old_release_ignored() {
    let (mut cluster, node) = Cluster::single(&[]).await;
    node.put("large", vec![b'v'; 1_000_000]).await;
    for _ in 0..10 {
        node.put("key", "x").await;
    }
    let path = "/history?max_changes=5";
    node.send(Method::PUT, path, "").await.expect(200);
    let (before, oldest) = (quota(&node).await, history(&node, "oldest_revision").await);

    // An earlier release has left no record of its settings.
    std::fs::remove_file(cluster.data_dir(1).join("settings.json")).expect("a record");
    let flags = &mut cluster.node_mut(1).spec_mut().flags;
    flags.push("--keep-history=1".to_owned());
    restart_with(&mut cluster, 1, "--quota-bytes=500000").await;
    cluster.node(1).wait_for_log("keeps its quota").await;
    // The leader compacts before it logs this.
    cluster.node(1).wait_for_log("the last 5 changes").await;
    let node = cluster.client(1);
    assert_eq!(quota(&node).await, before);
    assert_eq!(history(&node, "oldest_revision").await, oldest);
}

#[tokio::test]
async fn history_is_compacted_by_its_age_and_not_by_its_size() {
    let (mut cluster, node) = Cluster::single(&["--keep-history=1s"]).await;
    for _ in 0..3 {
        node.put("key", "x").await;
    }
    let revision = history(&node, "revision").await;
    wait_for_history(&node, "oldest_revision", revision).await;

    restart_with(&mut cluster, 1, "--keep-history=8h").await;
    let node = cluster.client(1);
    let path = "/history?max_changes=2";
    node.send(Method::PUT, path, "").await.expect(200);
    wait_for_history(&node, "max_changes", 1 << 40).await;
    for _ in 0..10 {
        node.put("key", "y").await;
    }
    assert_eq!(history(&node, "oldest_revision").await, revision);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_value_of_the_largest_size_passes_through_a_follower_and_reaches_a_node_that_lags() {
    let flags = ["--max-request-bytes=40000000", "--request-timeout-ms=60000"];
    let mut cluster = Cluster::start_with(3, &flags).await;
    cluster.node(1).wait_for_log("limited to 33554432").await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let lagging = 6 - leader - follower;
    cluster.node_mut(lagging).kill9();

    let client = KvClient::new(crate::endpoint(cluster.http_addr(follower)).connect_lazy());
    let mut client = client.max_decoding_message_size(usize::MAX);
    let value = vec![b'v'; 32 << 20];
    let put = PutRequest {
        key: b"key".to_vec(),
        value: value.clone(),
        ..PutRequest::default()
    };
    client.put(put).await.expect("it fits");
    let range = RangeRequest {
        key: b"key".to_vec(),
        ..RangeRequest::default()
    };
    let found = client.range(range).await.expect("a value").into_inner();
    assert!(found.kvs[0].value == value);

    let node = cluster.client(follower);
    let encoded = BASE64_STANDARD.encode(&value[..10 << 20]);
    let put = json!({ "key": "anNvbg==", "value": encoded });
    call(&node, "", "kv/put", &put).await.expect(200);
    node.get("/backup").await.expect(200);

    cluster.restart(lagging).await;
    let copy = cluster.client(lagging).value("key").await;
    assert!(copy.expect("replicated") == value);
}

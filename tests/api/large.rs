//! Any amount of data that a client can create can also be deleted or expire, and its space is reclaimed.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, stream};
use reqwest::Method;
use rkv_tests::command_line::said;
use rkv_tests::wait::{TIMEOUT, check, until};
use rkv_tests::{Client, Cluster, assert_contains};
use serde_json::{Value, json};

/// More keys of 4,000 bytes than one revision may delete.
const KEYS: usize = 4_500;

/// On a busy host, a debug build needs more than the default 5 s to flush or list this many long keys.
async fn start_for_long_keys(nodes: u64) -> Cluster {
    Cluster::start_with(nodes, &["--request-timeout-ms", "25000"]).await
}

/// Writes long keys with the prefix `k`.
async fn fill(client: &Client, keys: usize, lease: Option<&str>) {
    let put = |number: &usize| {
        let key = format!("k{number:05}") + &"x".repeat(3_994);
        json!({ "put": { "key": key, "value": "", "lease": lease } })
    };
    for numbers in (0..keys).collect::<Vec<_>>().chunks(125) {
        let txn = json!({ "then": numbers.iter().map(put).collect::<Vec<_>>() });
        client.post("/txn", txn.to_string()).await.expect(200);
    }
}

async fn history(client: &Client) -> Value {
    client.get_json("/history").await
}

fn delete_all() -> String {
    json!({ "then": [{ "delete": { "prefix": "k" } }] }).to_string()
}

async fn activate_with(client: &Client, limits: &str) {
    let module = client.active_module().await;
    let path = format!("/fsm/activate?module={module}&{limits}");
    client.post(&path, "").await.expect(200);
}

async fn until_emptied(client: &Client) {
    until("the space is free", 4 * TIMEOUT, async || {
        let stats: Value = client.get_json("/stats").await;
        let used = &stats["fsm"]["map"]["used_bytes"];
        check(used.as_u64().is_some_and(|bytes| bytes < 1_000), || {
            used.to_string()
        })
    })
    .await;
}

/// The events for these keys exceed what one call may return. That must not pause the clock, or no lease would expire
/// again.
#[tokio::test]
#[ignore = "needs much time"]
async fn a_lease_with_many_keys_expires_and_does_not_block_later_expirations() {
    let cluster = start_for_long_keys(1).await;
    let client = cluster.client(1);
    client.post("/leases?ttl=5s&id=7", "").await.expect(200);
    // A renewal does not wait for the previous one, whose answer can take longer than the TTL during a flush.
    let renew = stream::repeat(())
        .then(|()| tokio::time::sleep(Duration::from_millis(200)))
        .for_each_concurrent(None, |()| async {
            client.send(Method::PUT, "/leases/7", "").await.expect(200);
        });
    tokio::select! {
        () = fill(&client, 17_000, Some("7")) => {}
        () = renew => {}
    }
    let lock = client.send(Method::PUT, "/keys/lock?ttl=6s", "x");
    lock.await.expect(200);
    until("all leases have expired", 6 * TIMEOUT, async || {
        let history = history(&client).await;
        check(history["keys"] == 0 && history["leases"] == 0, || {
            history.to_string()
        })
    })
    .await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn revoking_a_lease_with_many_keys_sends_every_delete_to_a_watch() {
    let cluster = start_for_long_keys(1).await;
    let client = cluster.client(1);
    client.post("/leases?ttl=600s&id=7", "").await.expect(200);
    fill(&client, KEYS, Some("7")).await;
    let after = &history(&client).await["revision"];
    let path = format!("/keys?prefix=k&watch=true&after={after}");
    let mut watch = client.stream(&path).await;
    client.delete("/leases/7").await.expect(200);
    assert_eq!(history(&client).await["keys"], 0);
    let mut deleted = BTreeSet::new();
    while deleted.len() < KEYS {
        let event: Value = serde_json::from_str(&watch.next().await.data).expect("JSON");
        for change in event["changes"].as_array().expect("changes") {
            let key = change["key"].as_str().expect("a key");
            assert!(deleted.insert(key[..6].to_owned()));
        }
    }
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_prefix_delete_over_the_size_limit_works_only_in_a_transaction_without_conditions() {
    let mut cluster = start_for_long_keys(3).await;
    let follower = cluster.follower().await;
    let client = cluster.client(follower);
    fill(&client, KEYS, None).await;
    let guarded = json!({
        "if": [{ "key": "other", "exists": false }],
        "then": [{ "delete": { "prefix": "k" } }],
    });
    let refused = client.post("/txn", guarded.to_string()).await;
    assert_contains!(refused.problem(422).detail, "16 MiB");

    let headers = [("idempotency-key", "once")];
    let delete = || client.send_with(Method::POST, "/txn", &headers, delete_all());
    let done: Value = delete().await.expect(200).json();
    assert_eq!(done["results"][0]["deleted"], KEYS, "{done}");
    client.put("kept", "x").await;
    delete().await.expect(200);
    assert_eq!(client.keys().await, ["kept"]);
    cluster.assert_same_state().await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn large_deletes_and_lease_revocations_succeed_with_little_module_memory() {
    let cluster = start_for_long_keys(1).await;
    let client = cluster.client(1);
    activate_with(&client, "memory_mb=6").await;
    client.post("/leases?ttl=600s&id=7", "").await.expect(200);
    fill(&client, 2_000, Some("7")).await;
    client.post("/txn", delete_all()).await.expect(200);
    assert_eq!(history(&client).await["keys"], 0);
    fill(&client, 2_000, Some("7")).await;
    client.delete("/leases/7").await.expect(200);
    assert_eq!(history(&client).await["keys"], 0);
}

#[tokio::test]
async fn old_revisions_are_evicted_at_the_storage_quota_and_rkv_compact_removes_the_remaining_ones()
{
    let (cluster, client) = Cluster::single(&[]).await;
    activate_with(&client, "quota_mb=2").await;
    for _ in 0..40 {
        let put = client.post("/keys/key", vec![b'x'; 200_000]);
        put.await.expect(200);
    }
    said(&cluster, "compact 1000", 1).await;
    assert_eq!(said(&cluster, "compact 41", 0).await, "42\n");
    client.post("/txn", delete_all()).await.expect(200);
    for _ in 0..2 {
        assert_eq!(said(&cluster, "compact", 0).await, "44\n");
    }
    until_emptied(&client).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_delete_and_a_compaction_make_a_nearly_full_disk_writable_again() {
    let (cluster, _disk) = Cluster::start_on_disk(64, &[]).await;
    let client = cluster.client(1);
    activate_with(&client, "quota_mb=1000&force=true").await;
    client.delete("/fsm/previous").await;
    for key in 0.. {
        let path = format!("/keys/k{key}");
        let answer = client.post(&path, vec![b'x'; 20_000]).await;
        if answer.status != 200 {
            // Either the disk counts as short already, or this put would make it short.
            assert_contains!(answer.problem(507).detail, "free some space");
            break;
        }
    }
    client.post("/txn", delete_all()).await.expect(200);
    said(&cluster, "compact", 0).await;
    until_emptied(&client).await;
    until("puts are accepted again", 4 * TIMEOUT, async || {
        client.post("/keys/again", "x").await.has_status(200)
    })
    .await;
}

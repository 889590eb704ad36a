//! Disks that other programs use too, and may fill at any moment.

use std::fs;

use reqwest::Method;
use rkv_tests::Cluster;
use rkv_tests::wait::{TIMEOUT, check, until};

use super::beyond_budget::wait_until_a_put_is_accepted;
use super::budget::{Writer, leave_free, wait_for_warning};

/// An eighth of this disk is more than its free space.
#[tokio::test]
#[ignore = "needs root"]
async fn a_small_store_works_on_a_shared_disk_with_little_free_space() {
    let (mut cluster, _disk) = Cluster::start_on_disk(512, &[]).await;
    cluster.node_mut(1).kill9();
    leave_free(&cluster, 1, 60);
    cluster.restart(1).await;
    let (client, value) = (cluster.client(1), "x".repeat(400_000));
    let short_history = client.send(Method::PUT, "/history?max_changes=5", "");
    short_history.await.expect(200);
    // More than the free space passes through the log.
    for _ in 0..200 {
        assert!(Writer::send(&client, Method::PUT, "key", &value).await);
    }
    assert!(client.post("/leases?ttl=1h&id=7", "").await.status < 300);
    client.get("/backup").await.expect(200);
    let metrics = client.get("/metrics").await.expect(200);
    assert!(metrics.text().contains("\nrkv_disk_room_bytes "));
    assert!(!cluster.node(1).log().contains("the disk is full"));
}

#[tokio::test]
#[ignore = "needs root"]
async fn an_idle_node_on_a_full_disk_postpones_its_snapshot_and_serves_reads() {
    let (cluster, disk) = Cluster::start_on_disk(64, &[]).await;
    let client = cluster.client(1);
    client.put("key", "x").await;
    let before = client.stats().await.last_log_index;
    let filler = disk.fill();
    cluster
        .node(1)
        .wait_for_log("a snapshot is postponed")
        .await;
    wait_for_warning(&client, "less than its reserve").await;
    client.assert_value("key", "x").await;

    fs::remove_file(filler).expect("the filler exists");
    until("the snapshot is taken", 2 * TIMEOUT, async || {
        let stats = client.stats().await;
        check(stats.snapshot_index > before, || format!("{stats:?}"))
    })
    .await;
    wait_until_a_put_is_accepted(&client).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_node_restarts_on_a_full_disk_and_serves_reads() {
    let (mut cluster, disk) = Cluster::start_on_disk(64, &[]).await;
    let client = cluster.client(1);
    client.put("key", "x").await;
    cluster.node_mut(1).kill9();
    let filler = disk.fill();
    cluster.node_mut(1).start();
    client.wait_for("/keys/key").await;
    fs::remove_file(filler).expect("the filler exists");
    wait_until_a_put_is_accepted(&client).await;
}

//! Snapshots: when they are taken, that they purge the log, and that they are sent to nodes which
//! need purged entries.

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster};

const FLAGS: [&str; 4] = ["--snapshot-entries", "100", "--keep-entries", "10"];

pub(crate) async fn fill(node: &Client, name: &str, count: usize) {
    for n in 0..count {
        node.put(&format!("{name}-{n}"), format!("value {n}")).await;
    }
}

#[tokio::test]
async fn a_snapshot_is_taken_after_a_number_of_entries_purges_the_log_and_reaches_a_new_node() {
    let (mut cluster, node) = Cluster::single(&FLAGS).await;
    fill(&node, "counted", 350).await;
    node.wait_for_snapshot(100).await;
    node.wait_for_purge_beyond(Some(49)).await;
    let stats = node.stats().await;
    assert!(
        stats.purged_index < stats.snapshot_index,
        "some entries before the snapshot are kept: {stats:?}"
    );

    cluster.grow_to(2).await;
    cluster.assert_same_state().await;
    assert_eq!(cluster.client(2).stale_keys().await.len(), 350);
}

#[tokio::test]
async fn a_snapshot_is_taken_after_a_number_of_bytes() {
    let flags = ["--snapshot-entries=1000000", "--snapshot-bytes=1000000"];
    let (_cluster, node) = Cluster::single(&flags).await;
    for n in 0..20 {
        node.put(&format!("big-{n}"), vec![b'x'; 100_000]).await;
    }
    node.wait_for_snapshot(10).await;
}

#[tokio::test]
async fn a_restarted_node_has_its_snapshot_and_later_entries() {
    let (mut cluster, node) = Cluster::single(&FLAGS).await;
    fill(&node, "both", 250).await;
    node.remove("both-0").await;
    cluster.kill_and_restart(1).await;
    assert_eq!(node.keys().await.len(), 249);
    assert_eq!(node.value("both-0").await, None);
    node.assert_value("both-249", "value 249").await;
}

#[tokio::test]
async fn a_follower_that_needs_purged_entries_gets_a_snapshot() {
    let mut cluster = Cluster::start_with(3, &FLAGS).await;
    let lagging = cluster.follower().await;
    let last = cluster.client(lagging).stats().await.last_log_index;
    cluster.node_mut(lagging).kill9();
    let node = cluster.leader_client().await;
    fill(&node, "missed", 400).await;
    node.wait_for_purge_beyond(last).await;
    cluster.restart(lagging).await;
    cluster.assert_same_state().await;
    let snapshot = cluster.client(lagging).stats().await.snapshot_index;
    assert!(
        snapshot > last,
        "snapshot {snapshot:?} is newer than what it had, {last:?}"
    );

    // The received snapshot must also survive a restart.
    cluster.kill_and_restart(lagging).await;
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn a_new_node_receives_a_snapshot_while_the_leader_still_writes_it() {
    let (mut cluster, node) = Cluster::single(&FLAGS).await;
    cluster.node_mut(1).kill9();
    // The leader never completes a temporary file.
    cluster
        .node_mut(1)
        .start_with(Some("backup-before-download=pause"));
    cluster.ready().await;
    node.put("large", vec![b'x'; 500_000]).await;
    fill(&node, "small", 250).await;
    node.wait_for_purge_beyond(Some(49)).await;
    let joiner = cluster.prepare();
    cluster.node_mut(joiner).start();
    let has_value =
        |stats: &serde_json::Value| stats["receiving"]["bytes"].as_u64() > Some(500_000);
    cluster.client(joiner).wait_for("/stats").await;
    cluster
        .client(joiner)
        .wait_for_json("/stats", has_value)
        .await;

    cluster.node_mut(1).kill9();
    cluster.node_mut(1).start_with(None);
    cluster.ready().await;
    cluster.assert_same_state().await;
}

/// The entries that are written during the installation would make several snapshots due.
#[tokio::test]
async fn a_follower_catches_up_from_the_log_after_a_slow_snapshot_install() {
    let flags = ["--snapshot-entries", "20", "--keep-entries", "2"];
    let mut cluster = Cluster::start_with(3, &flags).await;
    let slow = cluster.follower().await;
    let last = cluster.client(slow).stats().await.last_log_index;
    cluster.node_mut(slow).kill9();
    let node = cluster.leader_client().await;
    eventually("the log is purged", async || {
        fill(&node, "missed", 30).await;
        let purged = node.stats().await.purged_index;
        check(purged > last.map(|last| last + 10), || {
            format!("{purged:?}")
        })
    })
    .await;

    cluster
        .node_mut(slow)
        .start_with(Some("snapshot-received=sleep(2000)"));
    let follower = cluster.client(slow);
    let writes = async {
        loop {
            node.put("busy", "x").await;
        }
    };
    // Each read needs later entries. Without the log, each would take another snapshot.
    let caught_up = async {
        for _ in 0..5 {
            follower.wait_for("/keys/busy").await;
        }
    };
    tokio::select! {
        () = writes => {}
        () = caught_up => {}
    }
    let metrics = follower.get("/metrics").await;
    let mut lines = metrics.text().lines();
    let received = lines.find_map(|line| line.strip_prefix("rkv_snapshots_received_total "));
    // A snapshot that the leader had already begun can outdate the first transfer.
    assert!(matches!(received, Some("1" | "2")), "{received:?}");
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_snapshot_can_be_larger_than_a_message() {
    let (mut cluster, node) = Cluster::single(&FLAGS).await;
    for n in 0..24 {
        node.put(&format!("large-{n}"), vec![n; 1 << 20]).await;
    }
    fill(&node, "small", 250).await;
    node.wait_for_purge_beyond(Some(49)).await;
    cluster.grow_to(2).await;
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn snapshots_do_not_flush_the_storage_of_an_unchanged_state_machine_again() {
    let mut cluster = Cluster::start_with(2, &["--snapshot-entries", "20"]).await;
    let client = cluster.client(1);
    let module = rkv_tests::guest("rkv-rows-stored");
    client.add_machine("idle", module, "").await;
    let note = async || {
        let summary = client.command("idle", r#""note""#).await;
        let summary = serde_json::from_str::<serde_json::Value>(&summary);
        summary.expect("a summary")["count"].clone()
    };
    let flushes_after_snapshots = async || {
        for _ in 0..2 {
            let written = client.stats().await.last_log_index;
            eventually("there is a newer snapshot", async || {
                client.put("busy", "x").await;
                let stats = client.stats().await;
                check(stats.snapshot_index > written, || format!("{stats:?}"))
            })
            .await;
        }
        let stats: serde_json::Value = client.get_json("/stats").await;
        stats["machines"]["idle"]["map"]["flushes"].as_u64()
    };
    assert_eq!(note().await, 1);
    let flushes = flushes_after_snapshots().await;
    assert!(flushes > Some(0));
    assert_eq!(flushes_after_snapshots().await, flushes);

    // The head in the file is now older than the head in the snapshots.
    cluster.kill_and_restart(2).await;
    assert_eq!(note().await, 2);
    cluster.assert_equal_digests().await;
}

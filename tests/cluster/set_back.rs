//! A node whose data directory was set back has forgotten votes and entries, so it must not take part any more.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rkv_tests::command_line::{addresses, said};
use rkv_tests::wait::{TIMEOUT, check, eventually, until};
use rkv_tests::{Cluster, assert_contains, assert_exit, run_program};

async fn copy_folder(from: &Path, to: &Path) {
    let mut cp = Command::new("cp");
    cp.arg("-a").arg(from).arg(to);
    run_program(cp).await;
}

/// Stops a node, copies its data directory, and starts it again.
async fn copy_of(cluster: &mut Cluster, id: u64) -> PathBuf {
    cluster.node_mut(id).kill9();
    let copy = cluster.folder().join(format!("copy-{id}"));
    copy_folder(&cluster.data_dir(id), &copy).await;
    cluster.restart(id).await;
    copy
}

/// Returns when all running nodes have the keys.
async fn write(cluster: &mut Cluster, prefix: &str) {
    let leader = cluster.leader_client().await;
    for n in 0..20 {
        leader.put(&format!("{prefix}-{n}"), "x").await;
    }
    cluster.assert_same_state().await;
}

async fn put_back(cluster: &mut Cluster, id: u64, copy: &Path) {
    cluster.node_mut(id).kill9();
    fs::remove_dir_all(cluster.data_dir(id)).expect("the data directory is there");
    copy_folder(copy, &cluster.data_dir(id)).await;
}

/// Stops node 1 last and cleanly. After a kill, it might not know that its last entries are committed.
async fn stop_all(cluster: &mut Cluster) {
    cluster.kill_together(&[2, 3]);
    cluster.node_mut(1).stop().await;
}

async fn expect_end(cluster: &mut Cluster, id: u64) {
    let exit = cluster.node_mut(id).exit(TIMEOUT).await;
    let remedy = format!("rkv node rm {id}");
    assert_exit(&exit, 1, &["was set back", &remedy, "new --id"]);
}

async fn expect_refusal(cluster: &mut Cluster, id: u64) {
    cluster.node_mut(id).start();
    expect_end(cluster, id).await;
}

async fn recover(cluster: &mut Cluster, id: u64) {
    cluster.recover(id).await;
    cluster.restart(id).await;
}

#[tokio::test]
async fn a_follower_with_a_rolled_back_data_directory_is_refused_until_replaced() {
    let mut cluster = Cluster::start(3).await;
    let (leader, id) = (cluster.leader().await, cluster.follower().await);
    let copy = copy_of(&mut cluster, id).await;
    write(&mut cluster, "key").await;
    put_back(&mut cluster, id, &copy).await;
    expect_refusal(&mut cluster, id).await;
    let problem = format!("node {id} was set back");
    cluster.node(leader).wait_for_log(&problem).await;
    let status = said(&cluster, "status", 0).await;
    assert_eq!(status.matches(&problem).count(), 1, "{status}");

    // No other process remembers it now.
    let others = cluster.running();
    cluster.kill_together(&others);
    expect_refusal(&mut cluster, id).await;
    cluster.start_each(&others);
    cluster.ready().await;
    expect_refusal(&mut cluster, id).await;
    let status = said(&cluster, "status", 0).await;
    assert_contains!(status, &problem);

    cluster.forget(id);
    let nodes = addresses(&cluster);
    said(&nodes, &["node", "rm", &id.to_string(), "--yes"], 0).await;
    cluster.grow_to(3).await;
    assert_eq!(cluster.client(4).keys().await.len(), 20);
    let status = said(&nodes, "status", 0).await;
    assert!(!status.contains("set back"), "{status}");
}

/// The new leader does not know what the node had acknowledged, and would simply send it the entries again.
#[tokio::test]
async fn a_rolled_back_data_directory_is_detected_after_a_leader_change() {
    let mut cluster = Cluster::start(3).await;
    let (leader, id) = (cluster.leader().await, cluster.follower().await);
    let copy = copy_of(&mut cluster, id).await;
    write(&mut cluster, "key").await;
    put_back(&mut cluster, id, &copy).await;
    let client = cluster.client(leader);
    eventually("the leader misses the node", async || {
        let servers = client.servers().await;
        check(servers.iter().any(|server| !server.reachable), || {
            format!("{servers:?}")
        })
    })
    .await;
    let transfer = format!("/leader?id={}", cluster.follower().await);
    client.post_ok(&transfer, "").await;
    expect_refusal(&mut cluster, id).await;
}

#[tokio::test]
async fn a_rolled_back_data_directory_is_detected_even_if_no_peer_answers_at_startup() {
    let steady = [
        "--election-timeout-min-ms=20000",
        "--election-timeout-max-ms=21000",
    ];
    let mut cluster = Cluster::start_electing(2, &steady).await;
    let copy = copy_of(&mut cluster, 2).await;
    write(&mut cluster, "key").await;
    put_back(&mut cluster, 2, &copy).await;
    cluster.node(1).pause();
    cluster.node_mut(2).start();
    let client = cluster.client(2);
    client.wait_for("/livez").await;
    cluster.node(1).resume();
    expect_end(&mut cluster, 2).await;

    // Node 1 alone is not a majority.
    recover(&mut cluster, 1).await;
    assert_eq!(cluster.client(1).keys().await.len(), 20);
    // If nothing else is left, the old copy can begin a new cluster.
    cluster.forget(1);
    recover(&mut cluster, 2).await;
    assert_eq!(cluster.client(2).keys().await.len(), 0);
}

/// openraft would take the entries of the new leader for those that the node has committed, and skip them.
#[tokio::test]
async fn a_node_refuses_to_follow_a_majority_with_rolled_back_data_directories() {
    let mut cluster = Cluster::start(3).await;
    let copies = [
        copy_of(&mut cluster, 2).await,
        copy_of(&mut cluster, 3).await,
    ];
    for prefix in ["a", "b", "c"] {
        write(&mut cluster, prefix).await;
    }
    stop_all(&mut cluster).await;
    for (id, copy) in (2..).zip(&copies) {
        put_back(&mut cluster, id, copy).await;
        cluster.node_mut(id).start();
    }
    cluster.ready().await;
    let problem = "node 1 has committed log entries that the leader lacks";
    for _ in 0..2 {
        let exit = cluster.node_mut(1).run_to_exit().await;
        assert_exit(&exit, 1, &[problem, "rkvd recover"]);
    }
    let status = said(&cluster, "status", 0).await;
    assert_contains!(status, problem);

    cluster.kill_together(&[2, 3]);
    recover(&mut cluster, 1).await;
    assert_eq!(cluster.client(1).keys().await.len(), 60);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_node_refuses_a_snapshot_from_a_majority_with_rolled_back_data_directories() {
    snapshot_of_another_history_is_refused("30").await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_node_refuses_a_snapshot_from_a_majority_with_older_data_even_after_log_compaction() {
    snapshot_of_another_history_is_refused("1").await;
}

/// The new history is longer than the node's own, and its beginning is purged.
async fn snapshot_of_another_history_is_refused(interval: &str) {
    let flags = ["--snapshot-entries", interval, "--keep-entries", "0"];
    let mut cluster = Cluster::start_with(3, &flags).await;
    let copies = [
        copy_of(&mut cluster, 2).await,
        copy_of(&mut cluster, 3).await,
    ];
    write(&mut cluster, "kept").await;
    let reached = cluster.client(1).stats().await.last_log_index;
    stop_all(&mut cluster).await;
    for (id, copy) in (2..).zip(&copies) {
        put_back(&mut cluster, id, copy).await;
        cluster.node_mut(id).start();
    }
    cluster.ready().await;
    for id in [2, 3] {
        let client = cluster.client(id);
        until("the log is purged", 4 * TIMEOUT, async || {
            client.put("other", "x").await;
            let stats = client.stats().await;
            check(stats.purged_index > reached, || format!("{stats:?}"))
        })
        .await;
    }
    // The next leader knows only from its disk where the terms have changed.
    cluster.kill_together(&[2, 3]);
    cluster.start_each(&[2, 3]);
    cluster.ready().await;

    let exit = cluster.node_mut(1).run_to_exit().await;
    assert_exit(&exit, 1, &["committed log entries that the leader lacks"]);
    cluster.kill_together(&[2, 3]);
    recover(&mut cluster, 1).await;
    assert_eq!(cluster.client(1).keys().await.len(), 20);
}

#[tokio::test]
async fn a_cluster_starts_if_all_data_directories_are_rolled_back_to_the_same_time() {
    let mut cluster = Cluster::start(3).await;
    write(&mut cluster, "before").await;
    let copy = cluster.folder().to_owned();
    let copy = |id| copy.join(format!("copy-{id}"));
    cluster.kill_together(&[1, 2, 3]);
    for id in cluster.ids() {
        copy_folder(&cluster.data_dir(id), &copy(id)).await;
        cluster.node_mut(id).start();
    }
    write(&mut cluster, "after").await;
    cluster.kill_together(&[1, 2, 3]);
    for id in cluster.ids() {
        put_back(&mut cluster, id, &copy(id)).await;
        cluster.node_mut(id).start();
    }
    write(&mut cluster, "again").await;
    assert_eq!(cluster.running(), [1, 2, 3]);
    assert_eq!(cluster.client(1).keys().await.len(), 40);
}

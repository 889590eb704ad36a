//! `kill -9` under load: acknowledged writes survive, refused ones do not appear.

use std::time::{Duration, Instant};

use rkv_tests::{Cluster, Workload};

/// Concurrent writers.
const WRITERS: usize = 4;

/// Enough writers that some entry is always being written to a disk.
const MANY_WRITERS: usize = 16;

#[tokio::test]
async fn each_node_killed_in_turn_loses_no_acknowledged_write() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let workload = Workload::start(&cluster, "in-turn", WRITERS);
    for id in cluster.ids() {
        workload.progress(50).await;
        cluster.node_mut(id).kill9();
        // The other two go on, with a new leader if it was this one.
        workload.progress(50).await;
        cluster.restart(id).await;
    }
    let history = workload.stop().await;
    history.verify_everywhere(&mut cluster).await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_leader_killed_again_and_again_loses_no_acknowledged_write() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let workload = Workload::start(&cluster, "leaders", WRITERS);
    for _ in 0..5 {
        workload.progress(30).await;
        let leader = cluster.leader().await;
        cluster.node_mut(leader).kill9();
        workload.progress(30).await;
        cluster.restart(leader).await;
    }
    let history = workload.stop().await;
    history.verify_everywhere(&mut cluster).await;
}

/// A leader sends entries to its followers while it writes them itself, so an entry can be
/// committed without being on the leader's disk. If such a leader is killed together with the
/// others and continues its old term, it assigns the lost log ids to other commands.
#[tokio::test]
async fn all_nodes_killed_at_once_lose_no_acknowledged_write() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let workload = Workload::start(&cluster, "at-once", MANY_WRITERS);
    for _ in 0..4 {
        workload.progress(200).await;
        cluster.kill_together(&cluster.ids());
        let started = Instant::now();
        cluster.start_each(&cluster.ids());
        // One more than the answers that may have been in flight when the nodes were killed.
        workload.progress(MANY_WRITERS + 1).await;
        let serving = started.elapsed();
        eprintln!("serving again {serving:?} after the restart of all three nodes");
        // The goal is 5 s, but other tests may use the machine at the same time.
        assert!(
            serving < Duration::from_secs(30),
            "serving again only after {serving:?}"
        );
    }
    let history = workload.stop().await;
    cluster.ready().await;
    history.verify_everywhere(&mut cluster).await;
}

#[tokio::test]
async fn a_single_node_killed_under_load_loses_no_acknowledged_write() {
    let mut cluster = Cluster::start(1).await;
    let workload = Workload::start(&cluster, "single", WRITERS);
    for _ in 0..3 {
        workload.progress(100).await;
        cluster.kill_and_restart(1).await;
    }
    workload.progress(10).await;
    let history = workload.stop().await;
    history.verify_everywhere(&mut cluster).await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn crashes_while_snapshots_are_written_lose_no_acknowledged_write() {
    let flags = ["--snapshot-entries", "50", "--keep-entries", "10"];
    let mut cluster = Cluster::start_electing(3, &flags).await;
    let workload = Workload::start(&cluster, "snapshotting", WRITERS);
    for id in cluster.ids() {
        workload.progress(150).await;
        cluster.node_mut(id).kill9();
        workload.progress(150).await;
        cluster.restart(id).await;
    }
    let history = workload.stop().await;
    history.verify_everywhere(&mut cluster).await;
}

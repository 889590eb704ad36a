//! `rkvd recover`: a new cluster from one node after the loss of a majority.

use std::path::Path;

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Cluster, Workload, assert_contains, assert_exit};
use tempfile::TempDir;

use crate::tools::{contents, destroy_others, fill, recover, recover_with, verify};

/// Runs `rkvd recover --yes`, and checks its exit code and output.
async fn assert_recover(data_dir: &Path, code: i32, words: &[&str]) {
    assert_exit(&recover(data_dir, true, None).await, code, words);
}

#[tokio::test]
async fn a_recovered_node_serves_its_state_and_new_nodes_can_join() {
    let mut cluster = Cluster::start(3).await;
    let workload = Workload::start(&cluster, "w", 8);
    workload.progress(500).await;
    let history = workload.stop().await;
    cluster.assert_same_state().await;
    let survivor = cluster.follower().await;
    let term = cluster.client(survivor).stats().await.term;
    destroy_others(&mut cluster, survivor);
    let data_dir = cluster.data_dir(survivor);

    let before = contents(&data_dir);
    let asked = recover(&data_dir, false, None).await;
    assert_exit(
        &asked,
        2,
        &["[1, 2, 3]", "a voter", "keeps", "loses", "--yes"],
    );
    assert!(contents(&data_dir) == before, "it changed something");

    assert_recover(&data_dir, 0, &["is alone", "next"]).await;
    assert_exit(&verify(&data_dir).await, 0, &[]);
    cluster.restart(survivor).await;
    history.verify(&cluster.client(survivor)).await;
    assert!(cluster.client(survivor).stats().await.term > term);
    cluster.grow_to(3).await;
    assert_eq!(cluster.ids(), [survivor, 4, 5]);
    cluster.client(survivor).put("later", "x").await;
    history.verify_everywhere(&mut cluster).await;
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn a_recovery_keeps_the_whole_log_without_gaps() {
    let mut cluster = Cluster::start(3).await;
    let workload = Workload::start(&cluster, "w", 8);
    workload.progress(500).await;
    let survivor = cluster.follower().await;
    destroy_others(&mut cluster, survivor);
    workload.stop().await;
    let data_dir = cluster.data_dir(survivor);
    assert_recover(&data_dir, 0, &["last entry"]).await;
    cluster.restart(survivor).await;
    let keys = cluster.client(survivor).keys().await;
    for task in 0..8 {
        let prefix = format!("w-{task}-");
        let here = keys.iter().filter_map(|key| key.strip_prefix(&prefix));
        let mut numbers: Vec<usize> = here
            .map(|number| number.parse().expect("a number"))
            .collect();
        numbers.sort_unstable();
        let gap = numbers
            .iter()
            .enumerate()
            .find(|(place, number)| place != *number);
        assert_eq!(gap, None, "writer {task}");
    }
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_recovery_that_is_killed_can_be_run_again() {
    for failpoint in [
        "recover-before-log",
        "snapshot-before-publish",
        "snapshot-after-publish",
        "recover-before-purge",
        "recover-after-log",
    ] {
        let (mut cluster, leader) = only_survivor_of(3).await;
        let data_dir = cluster.data_dir(leader);
        let exit = recover(&data_dir, true, Some(&format!("{failpoint}=return"))).await;
        assert_eq!(exit.status.code(), None, "{failpoint}: {}", exit.log);
        assert_recover(&data_dir, 0, &["done"]).await;
        cluster.restart(leader).await;
        assert_eq!(
            cluster.client(leader).keys().await.len(),
            300,
            "{failpoint}"
        );
        cluster.grow_to(2).await;
        cluster.assert_same_state().await;
    }
}

/// Its snapshot already has the new membership, but the old log is still there.
#[tokio::test]
async fn a_node_whose_recovery_was_killed_near_the_end_can_start() {
    let (mut cluster, leader) = only_survivor_of(2).await;
    let data_dir = cluster.data_dir(leader);
    let exit = recover(&data_dir, true, Some("recover-before-purge=return")).await;
    assert_eq!(exit.status.code(), None, "{}", exit.log);
    assert_exit(&verify(&data_dir).await, 0, &[]);
    cluster.restart(leader).await;
    assert_eq!(cluster.client(leader).keys().await.len(), 300);
    cluster.grow_to(2).await;
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn recover_needs_the_keep_log_flag_if_it_cannot_rebuild_the_state_from_the_log() {
    let (mut cluster, leader) = only_survivor_of(2).await;
    let data_dir = cluster.data_dir(leader);
    let last = cluster_id(&data_dir).await;
    // Simulates an engine whose results differ.
    let engine = Some("other-results=return");
    let refused = recover(&data_dir, true, engine).await;
    assert_exit(&refused, 2, &["nothing was changed", "--keep-log"]);
    assert_eq!(cluster_id(&data_dir).await, last);
    let flags = ["--yes", "--keep-log"];
    assert_exit(&recover_with(&data_dir, &flags, engine).await, 0, &["next"]);
    assert_ne!(cluster_id(&data_dir).await, last);
    cluster.restart(leader).await;
    assert_eq!(cluster.client(leader).keys().await.len(), 300);
    cluster.grow_to(2).await;
    cluster.assert_same_state().await;
}

/// A cluster of `voters` nodes with 300 keys, of which only the leader's data is left.
async fn only_survivor_of(voters: u64) -> (Cluster, u64) {
    let mut cluster = Cluster::start(voters).await;
    let leader = cluster.leader().await;
    fill(&cluster.client(leader), "key", 300).await;
    cluster.assert_same_state().await;
    destroy_others(&mut cluster, leader);
    (cluster, leader)
}

/// The cluster id in the output of `rkvd verify`.
async fn cluster_id(data_dir: &Path) -> String {
    let verified = verify(data_dir).await;
    assert_exit(&verified, 0, &["of cluster"]);
    let words = verified.log.split("of cluster ").nth(1);
    let id = words.and_then(|words| words.split(',').next());
    id.expect("a cluster").to_owned()
}

/// The other two nodes were not really lost. They still form a majority of the old cluster and
/// continue it, but the new cluster must refuse them.
#[tokio::test]
async fn old_peers_that_return_do_not_affect_the_recovered_cluster() {
    let mut cluster = Cluster::start(3).await;
    cluster.leader_client().await.put("shared", "x").await;
    cluster.assert_same_state().await;
    let survivor = cluster.follower().await;
    let all = cluster.ids();
    cluster.kill_together(&all);
    assert_recover(&cluster.data_dir(survivor), 0, &["done"]).await;
    let old: Vec<u64> = all.into_iter().filter(|id| *id != survivor).collect();
    cluster.start_each(&old);
    cluster.node_mut(survivor).start();
    let client = cluster.client(survivor);
    eventually("the survivor leads", async || {
        let state = client.try_send(reqwest::Method::GET, "/state", "").await?;
        check(state.body == "Leader", || state.to_string())
    })
    .await;
    client.put("new", "x").await;
    let term = client.stats().await.term;
    eventually("the old peers continue their cluster", async || {
        let answer = cluster
            .client(old[0])
            .try_follow(reqwest::Method::POST, "/keys/old?val=x", "")
            .await?;
        answer.has_status(200)
    })
    .await;
    cluster
        .node(survivor)
        .wait_for_log("it belongs to cluster")
        .await;
    client.put("more", "x").await;
    let stats = client.stats().await;
    assert_eq!((stats.term, stats.voters), (term, vec![survivor]));
    client.get("/keys/old").await.problem(404);
    cluster.client(old[0]).get("/keys/new").await.problem(404);
    // They cannot be added either.
    let spec = cluster.node(old[0]).spec();
    let path = format!("/nodes/{}?addr={}", old[0], spec.raft_addr);
    let refused = client.post(&path, "").await.problem(409);
    assert_contains!(refused.detail, "removed from this cluster");
}

#[tokio::test]
async fn recover_refuses_a_data_directory_that_is_in_use_or_has_no_cluster_data() {
    let mut cluster = Cluster::start(1).await;
    let data_dir = cluster.data_dir(1);
    assert_recover(&data_dir, 2, &["used by another rkvd"]).await;
    assert_exit(&verify(&data_dir).await, 2, &["used by another rkvd"]);
    cluster.client(1).put("still", "here").await;
    let folder = TempDir::new().expect("a folder");
    assert_recover(folder.path(), 2, &["not the data directory of a node"]).await;
    assert!(contents(folder.path()).is_empty());
    // A node that has not joined yet has no data of a cluster.
    cluster.node_mut(1).kill9();
    let waiting = cluster.start_new_node();
    cluster.node(waiting).wait_for_log("not admitted yet").await;
    cluster.node_mut(waiting).kill9();
    let refused = recover(&cluster.data_dir(waiting), true, None).await;
    assert_exit(&refused, 2, &["nothing to recover"]);
}

//! A data directory belongs to one process, one node and one cluster.

use std::fs;

use rkv_tests::wait::TIMEOUT;
use rkv_tests::{Cluster, NodeProcess, assert_contains, copy_folder};

/// Starts a node that must not start, and returns the reason that it reports.
async fn refusal(node: &mut NodeProcess) -> String {
    node.run_to_exit().await.refusal().to_owned()
}

#[tokio::test]
async fn a_directory_in_use_is_refused_and_its_owner_is_not_affected() {
    let mut cluster = Cluster::start(1).await;
    let second = cluster.prepare();
    let spec = cluster.node_mut(second).spec_mut();
    (spec.id, spec.join) = (1, Vec::new());
    let directory = cluster.data_dir(1);
    cluster.node_mut(second).spec_mut().data_dir = directory.clone();
    let line = refusal(cluster.node_mut(second)).await;
    assert_contains!(line, &directory.display().to_string());
    cluster.client(1).put("undisturbed", "x").await;
    cluster.client(1).assert_value("undisturbed", "x").await;
}

#[tokio::test]
async fn a_directory_of_another_node_is_refused_with_both_ids() {
    let mut cluster = Cluster::start(1).await;
    cluster.node_mut(1).kill9();
    cluster.node_mut(1).spec_mut().id = 77;
    let line = refusal(cluster.node_mut(1)).await;
    assert_contains!(line, "77", "node 1");
    assert_contains!(line, &cluster.data_dir(1).display().to_string());

    cluster.node_mut(1).spec_mut().id = 1;
    cluster.restart(1).await;
    cluster.client(1).put("unharmed", "x").await;
}

#[tokio::test]
async fn a_member_with_the_directory_of_another_cluster_is_refused() {
    let mut ours = Cluster::start(3).await;
    let mut theirs = Cluster::start(3).await;
    ours.client(1).put("owner", "ours").await;
    theirs.client(1).put("owner", "theirs").await;
    let swapped = ours.follower().await;
    ours.node_mut(swapped).kill9();
    theirs.node_mut(swapped).kill9();

    let directory = ours.data_dir(swapped);
    fs::remove_dir_all(&directory).expect("the data directory is there");
    copy_folder(&theirs.data_dir(swapped), &directory);
    let members = ours.ids().into_iter().filter(|&id| id != swapped);
    let members: Vec<_> = members.map(|id| ours.http_addr(id)).collect();
    ours.node_mut(swapped).spec_mut().join = members;
    let line = refusal(ours.node_mut(swapped)).await;
    assert_contains!(line, "cluster");

    ours.leader_client()
        .await
        .assert_value("owner", "ours")
        .await;
    theirs
        .leader_client()
        .await
        .assert_value("owner", "theirs")
        .await;
}

#[tokio::test]
async fn a_directory_that_is_a_file_is_refused() {
    let mut cluster = Cluster::empty(&[]);
    let id = cluster.prepare();
    let path = cluster.data_dir(id);
    fs::write(&path, "not a folder").expect("write");
    let line = refusal(cluster.node_mut(id)).await;
    assert_contains!(line, &path.display().to_string());
}

#[tokio::test]
async fn a_damaged_log_is_refused_and_not_overwritten() {
    let mut cluster = Cluster::start(1).await;
    cluster.node_mut(1).stop().await;
    for name in ["log.wal", "node.redb"] {
        let path = cluster.data_dir(1).join(name);
        let good = fs::read(&path).expect("a file");
        let garbage = vec![0x5a; good.len()];
        fs::write(&path, &garbage).expect("write");
        let line = refusal(cluster.node_mut(1)).await;
        assert_contains!(line, &path.display().to_string());
        assert!(
            fs::read(&path).expect("a file") == garbage,
            "the damaged file was overwritten"
        );
        fs::write(&path, &good).expect("write");
    }
}

#[tokio::test]
async fn a_directory_without_its_log_is_not_treated_as_empty() {
    let (mut cluster, client) = Cluster::single(&["--snapshot-entries", "20"]).await;
    for n in 0..50 {
        client.put(&format!("gone-{n}"), "x").await;
    }
    let stats = async || client.stats().await.snapshot_index;
    rkv_tests::wait::until("a snapshot is there", TIMEOUT, async || {
        stats().await.ok_or_else(|| "none".to_owned())
    })
    .await;
    cluster.node_mut(1).stop().await;
    for name in ["log.wal", "node.redb"] {
        let path = cluster.data_dir(1).join(name);
        let good = fs::read(&path).expect("a file");
        fs::remove_file(&path).expect("a file");
        let line = refusal(cluster.node_mut(1)).await;
        assert_contains!(line, "forgotten its votes");
        fs::write(&path, &good).expect("write");
    }
}

//! `rkvd migrate`, on three nodes of release 0.2.0 that were killed under writers.
//!
//! Node 1 was killed first, and lacks most writes. Node 3 has every acknowledged write. Node 2 was the leader, and has further
//! entries that nobody has acknowledged.

use std::fs;
use std::path::{Path, PathBuf};

use rkv_tests::{Cluster, assert_exit, copy_folder, flip_byte};

use crate::formats::expect_refusal;
use crate::samples::{expect_answers, unpack, unstarted};
use crate::tools::{contents, migrate, recover, recover_with, run};

const SAMPLE: &str = "killed-0.2.0";

/// A cluster that has not started, and the old directories of the nodes 1 to 3.
async fn with_old_nodes() -> (Cluster, [PathBuf; 3]) {
    let cluster = unstarted();
    let old = cluster.folder().join("old");
    unpack(SAMPLE, &old).await;
    (cluster, ["1", "2", "3"].map(|id| old.join(id)))
}

async fn expect_migrated(cluster: &mut Cluster, old: &[&Path], chosen: &str) {
    let exit = migrate(old, &cluster.data_dir(1), None).await;
    assert_exit(&exit, 0, &[chosen, "next"]);
    cluster.restart(1).await;
    expect_answers(&cluster.client(1), SAMPLE).await;
}

#[tokio::test]
async fn an_old_data_directory_is_refused_and_its_migration_keeps_all_acknowledged_writes() {
    let (mut cluster, [behind, leader, follower]) = with_old_nodes().await;
    copy_folder(&behind, &cluster.data_dir(1));
    expect_refusal(&cluster).await;
    fs::remove_dir_all(cluster.data_dir(1)).expect("it is removed");

    let old = cluster.folder().join("old");
    let before = contents(&old);
    expect_migrated(
        &mut cluster,
        &[&behind, &leader, &follower],
        "node 2, whose",
    )
    .await;
    assert!(contents(&old) == before, "an old file has changed");

    cluster.grow_to(3).await;
    cluster.node_mut(1).kill9();
    let leader = cluster.leader_client().await;
    expect_answers(&leader, SAMPLE).await;
    leader.put("written-now", "x").await;
    cluster.restart(1).await;
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn migrating_a_majority_without_the_leader_keeps_all_acknowledged_writes() {
    let (mut cluster, [behind, _, follower]) = with_old_nodes().await;
    expect_migrated(&mut cluster, &[&follower, &behind], "node 3, whose").await;
}

#[tokio::test]
async fn directories_that_may_lack_acknowledged_writes_are_refused() {
    let (cluster, [behind, leader, follower]) = with_old_nodes().await;
    let (new, foreign) = (cluster.data_dir(1), cluster.folder().join("foreign"));
    unpack("2", &foreign).await;
    flip_byte(&follower.join("log.wal"), 10_000);
    let cases: [(&[&Path], &str); 5] = [
        (&[&leader], "not a majority"),
        (&[&leader, &leader], "each directory once"),
        (&[&behind, &foreign], "of one cluster"),
        (&[&behind, &follower], "without this one"),
        (&[&behind, cluster.folder()], "not the data directory"),
    ];
    for (old, cause) in cases {
        assert_exit(&migrate(old, &new, None).await, 2, &[cause]);
        assert!(!new.exists(), "{cause}");
    }
    let before = contents(&leader);
    let in_place = migrate(&[&behind, &leader], &leader, None).await;
    assert_exit(&in_place, 2, &["not empty"]);
    assert!(contents(&leader) == before, "an old file has changed");
}

#[tokio::test]
async fn a_single_node_with_an_old_log_version_can_be_recovered_but_not_with_keep_log() {
    let (mut cluster, [_, leader, _]) = with_old_nodes().await;
    let keeping = recover_with(&leader, &["--yes", "--keep-log"], None).await;
    assert_exit(&keeping, 2, &["log version 10", "0.4.0"]);
    assert_exit(&recover(&leader, true, None).await, 0, &["next"]);
    cluster.prepare();
    copy_folder(&leader, &cluster.data_dir(2));
    cluster.node_mut(2).spec_mut().join.clear();
    cluster.restart(2).await;
    expect_answers(&cluster.client(2), SAMPLE).await;
}

#[tokio::test]
async fn a_migration_that_is_killed_at_any_step_loses_nothing() {
    let (mut cluster, [behind, _, follower]) = with_old_nodes().await;
    let (new, old) = (cluster.data_dir(1), cluster.folder().join("old"));
    let before = contents(&old);
    let arguments = cluster.node(1).spec().arguments();
    let start: Vec<_> = arguments.iter().map(AsRef::as_ref).collect();
    for failpoint in [
        "migrate-before-replay",
        "migrate-after-replay",
        "restore-before-snapshot",
        "snapshot-before-publish",
        "restore-before-log",
        "restore-before-name",
    ] {
        let armed = format!("{failpoint}=return");
        let exit = migrate(&[&behind, &follower], &new, Some(&armed)).await;
        assert_eq!(exit.status.code(), None, "{failpoint}: {}", exit.log);
        assert_exit(&run(&start).await, 1, &["not finished", "rkvd migrate"]);
    }
    expect_migrated(&mut cluster, &[&behind, &follower], "node 3, whose").await;
    assert!(contents(&old) == before, "an old file has changed");
    assert!(!new.join("migration.tmp").exists());
}

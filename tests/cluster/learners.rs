//! A node that joins becomes a voter only once it has stored the state, and has room left.

use std::fs;

use rkv_tests::command_line::{addresses, said};
use rkv_tests::{Cluster, SmallDisk, assert_contains};

#[tokio::test]
async fn a_new_voter_has_applied_the_log() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    client.put("key", "x").await;
    let written = client.stats().await.applied_index;
    cluster.set_failpoints(Some("apply-before=sleep(500)".to_owned()));
    let id = cluster.start_new_node();
    client
        .wait_for_stats("the node votes", |stats| stats.voters.contains(&id))
        .await;
    assert!(cluster.client(id).stats().await.applied_index >= written);
}

/// As a voter it would make the healthy node refuse all puts.
#[tokio::test]
#[ignore = "needs root"]
async fn a_node_low_on_disk_space_stays_a_learner_until_space_is_freed() {
    let mut cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let id = cluster.prepare();
    let volume = cluster.folder().join("volume");
    let _disk = SmallDisk::mount(&volume, 256);
    fs::write(volume.join("filler"), vec![1; 236 << 20]).expect("room for the filler");
    cluster.node_mut(id).spec_mut().data_dir = volume.join("data");
    cluster.node_mut(id).start();

    let reason = "node 2 stays a learner for now, because the disk of node 2";
    cluster.node(id).wait_for_log(reason).await;
    let status = said(&nodes, "status", 0).await;
    assert_contains!(status, reason);
    assert_eq!(cluster.client(1).stats().await.learners, [id]);
    cluster.client(1).put("key", "x").await;

    fs::remove_file(volume.join("filler")).expect("the filler is there");
    cluster.ready().await;
}

//! A node whose disk is full waits, and continues when there is space again. The other nodes
//! continue.
//!
//! Mounts a tmpfs, which needs root.

mod beyond_budget;
mod budget;
mod shared;

use std::path::{Path, PathBuf};

use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, SmallDisk};

/// Enough for an idle node and some megabytes of log.
const DISK_MIB: u32 = 64;

/// Size of each write. A few dozen fill the space that the storage engine has reserved.
const VALUE_BYTES: usize = 256 << 10;

async fn is_waiting(node: &Client) -> bool {
    let warnings = budget::stats(node).await["warnings"].to_string();
    warnings.contains("cannot write to its full disk")
}

/// Starts three nodes, fills the disk of `node`, and waits until it is out of service. Returns the
/// cluster and the file that fills the disk.
async fn with_a_full_disk(disk: &SmallDisk, mut cluster: Cluster, node: u64) -> (Cluster, PathBuf) {
    cluster.grow_to(3).await;
    cluster.client(1).put("before", "x").await;
    cluster.assert_same_state().await;
    let filler = disk.fill();
    let others = cluster.others(node);
    let victim = cluster.client(node);
    let mut number = 0;
    eventually("the node on the full disk is out of service", async || {
        // Try all other nodes: while the node with the full disk leads, writes fail.
        let through = cluster.client(others[number % others.len()]);
        number += 1;
        let path = format!("/keys/filling-{number}");
        let _ = through
            .try_follow(Method::POST, &path, vec![b'x'; VALUE_BYTES])
            .await;
        check(is_waiting(&victim).await, || {
            format!("in service after {number} writes")
        })
    })
    .await;
    eventually("the others serve on", async || {
        let through = cluster.client(others[0]);
        let stats = through.stats().await;
        let is_replaced = stats.leader.is_some_and(|leader| others.contains(&leader));
        check(is_replaced, || format!("{stats:?}"))?;
        let answer = through
            .try_follow(Method::POST, "/keys/during?val=x", "")
            .await
            .map_err(|error| error.to_string())?;
        answer.has_status(200)
    })
    .await;
    (cluster, filler)
}

async fn recovers(mut cluster: Cluster, node: u64, filler: &Path) {
    std::fs::remove_file(filler).expect("the filler is there");
    cluster.ready().await;
    cluster.client(node).assert_value("during", "x").await;
    cluster.assert_same_state().await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_follower_with_a_full_disk_does_not_stop_the_cluster() {
    let cluster = Cluster::empty(&[]);
    let disk = SmallDisk::mount(&cluster.data_dir(3), DISK_MIB);
    let (cluster, filler) = with_a_full_disk(&disk, cluster, 3).await;
    recovers(cluster, 3, &filler).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_leader_with_a_full_disk_is_replaced() {
    let cluster = Cluster::empty(&[]);
    // The first node is the leader.
    let disk = SmallDisk::mount(&cluster.data_dir(1), DISK_MIB);
    let (cluster, filler) = with_a_full_disk(&disk, cluster, 1).await;
    recovers(cluster, 1, &filler).await;
}

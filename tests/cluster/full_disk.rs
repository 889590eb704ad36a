//! A node whose disk is full stops, and recovers when there is space again. The other nodes
//! continue.
//!
//! Mounts a tmpfs, which needs root.

mod beyond_budget;
mod budget;

use std::path::{Path, PathBuf};

use reqwest::Method;
use rkv_tests::wait::{TIMEOUT, check, until};
use rkv_tests::{Client, Cluster, SmallDisk};

/// Enough for an idle node and some megabytes of log.
const DISK_MIB: u32 = 64;

/// Size of each write. A few dozen fill the space that the storage engine has reserved.
const VALUE_BYTES: usize = 256 << 10;

async fn is_healthy(node: &Client) -> bool {
    node.try_send(Method::GET, "/health", "")
        .await
        .is_ok_and(|answer| answer.status == 200)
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
    until(
        "the node on the full disk is out of service",
        TIMEOUT,
        async || {
            // Try all other nodes: while the node with the full disk leads, writes fail.
            let through = cluster.client(others[number % others.len()]);
            number += 1;
            let path = format!("/keys/filling-{number}");
            let _ = through
                .try_follow(Method::POST, &path, vec![b'x'; VALUE_BYTES])
                .await;
            check(!is_healthy(&victim).await, || {
                format!("healthy after {number} writes")
            })
        },
    )
    .await;
    until("the others serve on", TIMEOUT, async || {
        let through = cluster.client(others[0]);
        let answer = through
            .try_follow(Method::POST, "/keys/during?val=x", "")
            .await?;
        answer.has_status(200)
    })
    .await;
    let stats = cluster.client(others[0]).stats().await;
    assert!(
        stats.leader.is_some_and(|leader| others.contains(&leader)),
        "{stats:?}"
    );
    // It must not acknowledge a write.
    if let Ok(answer) = victim
        .try_send(Method::POST, "/keys/on-full-disk?val=x", "")
        .await
    {
        assert_ne!(answer.status, 200, "{answer}");
    }
    (cluster, filler)
}

async fn recovers(mut cluster: Cluster, node: u64, filler: &Path) {
    // Its supervisor starts it again.
    let exit = cluster.node_mut(node).exit(TIMEOUT).await;
    assert_eq!(exit.status.code(), Some(1), "{}", exit.log);
    std::fs::remove_file(filler).expect("the filler is there");
    cluster.restart(node).await;
    let during = cluster.client(node).value("during").await;
    assert_eq!(during.expect("caught up"), "x");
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

//! Damaged snapshots are detected, and the node recovers.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};

use std::path::{Path, PathBuf};

use rkv_tests::{Client, Cluster, assert_contains, flip_byte};

const FLAGS: [&str; 4] = ["--snapshot-entries", "50", "--keep-entries", "10"];

/// Two are kept, and the log after the older one.
const ENOUGH_SNAPSHOTS: usize = 4;

/// Limits [`fill`]. Far more writes than that many snapshots need.
const MAX_WRITES: usize = 20_000;

/// The snapshots in a data directory, newest first.
fn snapshots(data_dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(data_dir.join("snapshots")).expect("a folder of snapshots");
    let mut files: Vec<_> = entries
        .map(|entry| entry.expect("a readable entry"))
        .filter(|entry| entry.file_name().to_string_lossy().ends_with(".snap"))
        // The node may have deleted one in the meantime.
        .filter_map(|entry| Some((entry.metadata().ok()?.modified().ok()?, entry.path())))
        .collect();
    files.sort_unstable();
    files.into_iter().rev().map(|(_, path)| path).collect()
}

fn truncate(snapshot: &Path) {
    let file = OpenOptions::new().write(true).open(snapshot).expect("open");
    let length = file.metadata().expect("metadata").len();
    file.set_len(length / 2).expect("truncate");
}

fn flip_a_byte(snapshot: &Path) {
    let length = fs::metadata(snapshot).expect("metadata").len();
    flip_byte(snapshot, length / 2);
}

/// Writes until the node has purged the beginning of its log, so that it needs its snapshots.
async fn fill(node: &Client, data_dir: &Path) {
    let mut seen = BTreeSet::new();
    for n in 0..MAX_WRITES {
        if seen.len() >= ENOUGH_SNAPSHOTS && snapshots(data_dir).len() >= 2 {
            return;
        }
        node.put(&format!("rot-{n:04}"), format!("value {n}")).await;
        seen.extend(snapshots(data_dir));
    }
    panic!("only the snapshots {seen:?} after {MAX_WRITES} writes");
}

async fn recovers_alone(damage: fn(&Path)) {
    let (mut cluster, client) = Cluster::single(&FLAGS).await;
    fill(&client, &cluster.data_dir(1)).await;
    let before = client.keys().await;
    cluster.node_mut(1).stop().await;
    damage(&snapshots(&cluster.data_dir(1))[0]);
    cluster.restart(1).await;
    assert_eq!(client.keys().await, before);
    client.assert_value("rot-0007", "value 7").await;
}

async fn recovers_in_a_cluster(damage: fn(&Path)) {
    let mut cluster = Cluster::start_with(3, &FLAGS).await;
    let victim = cluster.follower().await;
    fill(&cluster.client(victim), &cluster.data_dir(victim)).await;
    cluster.node_mut(victim).kill9();
    damage(&snapshots(&cluster.data_dir(victim))[0]);
    cluster.leader_client().await.put("meanwhile", "x").await;
    cluster.restart(victim).await;
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn a_single_node_recovers_from_a_truncated_snapshot() {
    recovers_alone(truncate).await;
}

#[tokio::test]
async fn a_single_node_recovers_from_a_flipped_byte_in_a_snapshot() {
    recovers_alone(flip_a_byte).await;
}

#[tokio::test]
async fn a_follower_recovers_from_a_truncated_snapshot() {
    recovers_in_a_cluster(truncate).await;
}

#[tokio::test]
async fn a_follower_recovers_from_a_flipped_byte_in_a_snapshot() {
    recovers_in_a_cluster(flip_a_byte).await;
}

#[tokio::test]
async fn a_single_node_does_not_start_if_all_snapshots_are_damaged() {
    let mut cluster = Cluster::start_with(1, &FLAGS).await;
    fill(&cluster.client(1), &cluster.data_dir(1)).await;
    cluster.node_mut(1).stop().await;
    for snapshot in snapshots(&cluster.data_dir(1)) {
        flip_a_byte(&snapshot);
    }
    let exit = cluster.node_mut(1).run_to_exit().await;
    assert_contains!(exit.refusal(), "snapshot");
}

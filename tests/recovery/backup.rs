//! `GET /backup`: a consistent copy of the state from any node, also under load.

use std::collections::BTreeMap;

use futures::stream::{FuturesUnordered, StreamExt};
use reqwest::Method;
use rkv_tests::{Cluster, Workload};
use tempfile::TempDir;

use crate::tools::{download, fill, restored};

#[tokio::test]
async fn every_node_returns_a_complete_backup() {
    let mut cluster = Cluster::start(3).await;
    let folder = TempDir::new().expect("a folder");
    let leader = cluster.leader_client().await;
    fill(&leader, "rest", 2_000).await;
    leader.remove("rest-000007").await;
    cluster.assert_same_state().await;
    let keys = leader.keys().await;
    let value = leader.value("rest-001234").await;
    for id in cluster.ids() {
        let file = folder.path().join(format!("{id}.rkv"));
        let index = download(&cluster.client(id), &file).await;
        let last = leader.stats().await.last_log_index;
        assert!(Some(index) <= last, "{index} of {last:?}");
        let copy = restored(&file).await;
        assert_eq!(copy.client(1).keys().await, keys, "of node {id}");
        assert_eq!(copy.client(1).value("rest-001234").await, value);
        copy.client(1).get("/keys/rest-000007").await.problem(404);
    }
}

/// Each writer waits for an answer before it writes the next key. So a consistent backup contains
/// the first keys of each writer without a gap, and all that were acknowledged before it.
#[tokio::test]
async fn a_backup_under_load_is_consistent_and_has_all_acknowledged_writes() {
    let mut cluster = Cluster::start(3).await;
    let folder = TempDir::new().expect("a folder");
    let leader = cluster.leader().await;
    fill(&cluster.client(leader), "base", 5_000).await;
    let follower = cluster.follower().await;
    let workload = Workload::start(&cluster, "load", 8);
    for (n, id) in [leader, follower].into_iter().enumerate() {
        workload.progress(200).await;
        let marker = format!("before-{n}");
        cluster.client(leader).put(&marker, "x").await;
        let file = folder.path().join(format!("{n}.rkv"));
        download(&cluster.client(id), &file).await;
        let copy = restored(&file).await;
        let keys = copy.client(1).keys().await;
        assert!(keys.contains(&marker), "no {marker}");
        let base = keys.iter().filter(|key| key.starts_with("base-")).count();
        assert_eq!(base, 5_000);
        let mut writers: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for key in keys.iter().filter_map(|key| key.strip_prefix("load-")) {
            let (task, number) = key.split_once('-').expect("a task and a number");
            let numbers = writers.entry(task.parse().expect("a task")).or_default();
            numbers.push(number.parse().expect("a number"));
        }
        assert_eq!(writers.len(), 8);
        for (task, mut numbers) in writers {
            numbers.sort_unstable();
            let gap = numbers
                .iter()
                .enumerate()
                .find(|(place, number)| place != *number);
            assert_eq!(gap, None, "writer {task} of backup {n}");
        }
    }
    workload.stop().await.verify_everywhere(&mut cluster).await;
}

#[tokio::test]
async fn overlapping_backups_wait_for_each_other_in_a_bounded_queue() {
    let (cluster, client) = Cluster::single(&[]).await;
    // More than the socket buffers hold.
    let value = vec![7; 1 << 20];
    for n in 0..24 {
        client.put(&format!("large-{n}"), value.clone()).await;
    }
    let address = cluster.http_addr(1);
    // Its headers have arrived, and nobody reads its body.
    let http = rkv_tests::http_builder().build().expect("a client");
    let slow = http.get(format!("http://{address}/backup")).send().await;
    let slow = slow.expect("an answer");
    assert_eq!(slow.status(), 200);
    let backup = |_| client.send(Method::GET, "/backup", "");
    let mut others: FuturesUnordered<_> = (0..17).map(backup).collect();
    let refused = others.next().await.expect("an answer");
    let problem = refused.problem(429);
    assert!(
        problem.retryable && problem.limit == Some(16),
        "{problem:?}"
    );
    assert_eq!(refused.header("retry-after"), "1");
    // Writes are not blocked.
    client.put("meanwhile", "x").await;
    drop(slow);
    for _ in 0..2 {
        assert_eq!(others.next().await.expect("an answer").status, 200);
    }
}

#[tokio::test]
async fn without_a_quorum_only_a_stale_backup_is_possible() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    fill(&cluster.client(leader), "left", 100).await;
    cluster.assert_same_state().await;
    let others = cluster.others(leader);
    cluster.kill_together(&others);
    let client = cluster.client(leader);
    assert!(client.get("/backup").await.problem(503).retryable);
    client.get("/backup?consistency=stale").await.expect(200);
    client.get("/backup?consistency=no").await.problem(400);
}

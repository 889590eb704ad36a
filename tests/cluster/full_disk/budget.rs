//! Nodes on small disks: what fits the default quota works, and what does not fit is refused before it starts.
//!
//! Mounts a tmpfs for each node, which needs root.

use std::collections::BTreeMap;
use std::fs;

use futures::future::join_all;
use reqwest::Method;
use rkv_tests::wait::{TIMEOUT, check, eventually, until};
use rkv_tests::{Client, Cluster, SmallDisk, command_line};
use serde_json::Value;

pub(super) const DISK_MIB: u32 = 128;
const WRITERS: usize = 4;

const VALUE_BYTES: usize = 17_000;

/// A client with keys of its own, which knows the value of each.
pub(super) struct Writer {
    number: usize,
    writes: usize,
    pub(super) keys: BTreeMap<String, String>,
}

impl Writer {
    pub(super) fn all() -> Vec<Self> {
        let new = |number| Self {
            number,
            writes: 0,
            keys: BTreeMap::new(),
        };
        (0..WRITERS).map(new).collect()
    }

    /// Repeats a request until its outcome is known. Returns whether it was carried out, and not refused as too large.
    pub(super) async fn send(client: &Client, method: Method, key: &str, body: &str) -> bool {
        let path = format!("/keys/{key}");
        eventually("the outcome of a write is known", async || {
            let sent = client.try_follow(method.clone(), &path, body.to_owned());
            let answer = sent.await.map_err(|error| error.to_string())?;
            check([200, 507].contains(&answer.status), || answer.to_string())?;
            Ok(answer.status == 200)
        })
        .await
    }

    pub(super) async fn add(&mut self, client: &Client) -> bool {
        self.writes += 1;
        let key = format!("data/{}/{:06}", self.number, self.writes);
        let value = key.repeat(VALUE_BYTES / key.len());
        let is_added = Self::send(client, Method::PUT, &key, &value).await;
        self.keys.extend(is_added.then_some((key, value)));
        is_added
    }

    async fn fill(&mut self, client: &Client) {
        while self.add(client).await {}
    }

    /// Replaces the oldest keys by new ones. The store stays full, and the log grows.
    async fn churn(&mut self, client: &Client) {
        for _ in 0..20 {
            let Some((key, _)) = self.keys.pop_first() else {
                break;
            };
            assert!(Self::send(client, Method::DELETE, &key, "").await);
        }
        self.fill(client).await;
    }
}

pub(super) async fn stats(client: &Client) -> Value {
    client.get_json("/stats").await
}

pub(super) async fn fill(writers: &mut [Writer], client: &Client) {
    join_all(writers.iter_mut().map(|writer| writer.fill(client))).await;
}

/// Writes until the log of `client` no longer has the entry after `index`.
pub(super) async fn churn_past(writers: &mut [Writer], client: &Client, index: Option<u64>) {
    until("the log is purged", 8 * TIMEOUT, async || {
        join_all(writers.iter_mut().map(|writer| writer.churn(client))).await;
        let stats = client.stats().await;
        check(stats.purged_index > index, || format!("{stats:?}"))
    })
    .await;
}

pub(super) async fn expect_keys(writers: &[Writer], client: &Client) {
    let expected: BTreeMap<_, _> = writers.iter().flat_map(|writer| &writer.keys).collect();
    assert!(client.keys().await.iter().eq(expected.keys().copied()));
    for (key, value) in expected {
        assert!(client.value(key).await.expect("a value") == *value, "{key}");
    }
}

pub(super) async fn wait_for_warning(client: &Client, text: &str) {
    until("the status has the warning", 4 * TIMEOUT, async || {
        let warnings = stats(client).await["warnings"].to_string();
        check(warnings.contains(text), || warnings)
    })
    .await;
}

/// Takes so much of a node's disk that `free_mib` are left.
pub(super) fn leave_free(cluster: &Cluster, id: u64, free_mib: u64) -> std::path::PathBuf {
    let dir = cluster.data_dir(id);
    let disk = rustix::fs::statvfs(&dir).expect("a file system");
    let bytes = disk.f_bavail * disk.f_frsize - (free_mib << 20);
    let filler = dir.join("filler");
    fs::write(&filler, vec![1; bytes as usize]).expect("it fits");
    filler
}

#[tokio::test]
#[ignore = "needs root"]
async fn nodes_at_their_quota_can_catch_up_join_and_delete_data_without_filling_the_disk() {
    let mut cluster = Cluster::empty(&[]);
    let _disks = [1, 2, 3, 4].map(|id| SmallDisk::mount(&cluster.data_dir(id), DISK_MIB));
    cluster.grow_to(3).await;
    let leader = cluster.leader().await;
    let (client, mut writers) = (cluster.client(leader), Writer::all());
    fill(&mut writers, &client).await;
    let map = stats(&client).await["fsm"]["map"].clone();
    let [used, quota] =
        ["used_bytes", "quota_bytes"].map(|field| map[field].as_u64().expect("a size"));
    assert!(used > quota / 10 * 8, "the quota is what refuses: {map}");

    // Twice, since the first snapshot is still on the follower's disk when the second one arrives.
    let away = cluster.follower().await;
    for _ in 0..2 {
        cluster.node_mut(away).kill9();
        let reached = client.stats().await.last_log_index;
        churn_past(&mut writers, &client, reached).await;
        let churn = join_all(writers.iter_mut().map(|writer| writer.churn(&client)));
        futures::join!(cluster.restart(away), churn);
        expect_keys(&writers, &cluster.client(away)).await;
    }
    let log = fs::read_to_string(cluster.node(away).log_path()).expect("a log");
    let received = log.matches("receiving a snapshot").count();
    assert!(received >= 2, "{received} snapshots were received");

    let churn = join_all(writers.iter_mut().map(|writer| writer.churn(&client)));
    futures::join!(cluster.grow_to(4), churn);
    for id in cluster.ids() {
        expect_keys(&writers, &cluster.client(id)).await;
    }
    // The copy for the new node stays on the leader's disk for some seconds, and a backup may not fit beside it.
    until("a backup fits", 2 * TIMEOUT, async || {
        let status = client.get("/backup").await.status;
        check(status == 200, || format!("it is answered {status}"))
    })
    .await;

    command_line::said(&cluster, "del --prefix data/ --yes", 0).await;
    writers.iter_mut().for_each(|writer| writer.keys.clear());
    fill(&mut writers, &client).await;
    let written: usize = writers
        .iter()
        .map(|writer| writer.keys.len() * VALUE_BYTES)
        .sum();
    assert!(written as u64 > quota / 10 * 7, "{written} bytes fit again");
    for id in cluster.ids() {
        expect_keys(&writers, &cluster.client(id)).await;
        let log = cluster.node(id).log();
        assert!(!log.contains("the disk is full"), "node {id}");
    }
    assert_eq!(cluster.running().len(), 4);
    cluster.assert_equal_digests().await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn overwrites_at_full_speed_keep_the_log_within_its_budget() {
    let (cluster, _disk) = Cluster::start_on_disk(DISK_MIB, &[]).await;
    let (client, value) = (cluster.client(1), "x".repeat(400_000));
    let overwrite = async |key: usize| {
        for _ in 0..100 {
            assert!(Writer::send(&client, Method::PUT, &key.to_string(), &value).await);
        }
    };
    join_all((0..WRITERS).map(overwrite)).await;
    let log = fs::metadata(cluster.data_dir(1).join("log.wal")).expect("a log");
    // A quarter of the disk, and the extents at both ends.
    assert!(log.len() >> 20 <= u64::from(DISK_MIB) / 4 + 12, "{log:?}");
    assert!(client.stats().await.purged_index > Some(100));
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_backup_is_refused_up_front_if_the_disk_lacks_space() {
    let (cluster, _disk) = Cluster::start_on_disk(DISK_MIB, &[]).await;
    let (client, mut writer) = (cluster.client(1), Writer::all().remove(0));
    for _ in 0..600 {
        assert!(writer.add(&client).await);
    }
    client.get("/backup").await.expect(200);
    let is_flushed = |stats: &Value| stats["fsm"]["map"]["file_bytes"].as_u64() > Some(9 << 20);
    client.wait_for_json("/stats", is_flushed).await;

    // More than the reserve of 16 MiB, and too little for 10 MB more.
    let filler = leave_free(&cluster, 1, 24);
    let refusal = client.get("/backup").await.problem(507);
    assert!(
        !refusal.retryable && refusal.detail.contains("a backup needs 2"),
        "{refusal:?}"
    );
    assert!(writer.add(&client).await, "puts do not suffer");
    fs::remove_file(filler).expect("it is there");
    client.get("/backup").await.expect(200);
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_follower_without_space_for_a_snapshot_warns_and_catches_up_once_space_is_freed() {
    let mut cluster = Cluster::empty(&[]);
    let _disks = [1, 2, 3].map(|id| SmallDisk::mount(&cluster.data_dir(id), DISK_MIB));
    cluster.grow_to(3).await;
    let (leader, away) = (cluster.leader().await, cluster.follower().await);
    let (client, mut writers) = (cluster.client(leader), Writer::all());
    cluster.node_mut(away).kill9();
    let reached = client.stats().await.last_log_index;
    fill(&mut writers, &client).await;
    churn_past(&mut writers, &client, reached).await;

    let filler = leave_free(&cluster, away, 30);
    cluster.node_mut(away).start();
    wait_for_warning(
        &client,
        &format!("node {away} cannot catch up, because receiving a snapshot needs"),
    )
    .await;
    let folder = cluster.data_dir(away).join("snapshots");
    let files = fs::read_dir(folder).expect("a folder").flatten();
    let mut partial = files.filter(|file| file.path().extension() == Some("partial".as_ref()));
    assert!(partial.all(|file| file.metadata().expect("a file").len() == 0));
    assert!(
        !cluster
            .node(leader)
            .log()
            .contains("wrote a snapshot for another node")
    );
    join_all(writers.iter_mut().map(|writer| writer.churn(&client))).await;

    fs::remove_file(filler).expect("it is there");
    cluster.ready().await;
    expect_keys(&writers, &cluster.client(away)).await;
}

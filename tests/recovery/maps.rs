//! The files of stored machines in a node's life: restarts, joins, damage, and the tools.

use std::fs;
use std::path::{Path, PathBuf};

use rkv_tests::wait::{TIMEOUT, check, eventually, until};
use rkv_tests::{Cluster, SmallDisk, Workload, assert_contains, assert_exit};

use crate::tools::{contents, files, fill, restore, run, verify};

pub(crate) const FLAGS: [&str; 6] = [
    "--snapshot-entries",
    "50",
    "--keep-entries",
    "5",
    "--checkpoint-interval-ms",
    "200",
];

/// Writes until a node has purged its log, so that only its map has the keys that were written before.
pub(crate) async fn write_until_purged(cluster: &Cluster, id: u64) {
    let (client, mut number) = (cluster.client(id), 0);
    // Twice, because a node may take its first snapshot between two flush points. That snapshot contains the newest
    // entries as a log suffix.
    for _ in 0..2 {
        let written = client.stats().await.last_log_index;
        until("the log is purged", 4 * TIMEOUT, async || {
            for _ in 0..30 {
                number += 1;
                client.put("filler", number.to_string()).await;
            }
            let stats = client.stats().await;
            check(
                stats.purged_index > written && stats.snapshot_index > stats.purged_index,
                || format!("{stats:?}"),
            )
        })
        .await;
    }
}

pub(crate) fn map_of(cluster: &Cluster, id: u64) -> PathBuf {
    let mut all = files(&cluster.data_dir(id).join("maps"), "redb");
    assert_eq!(all.len(), 1, "{all:?}");
    all.remove(0)
}

/// Changes a byte of each place in a file that has `text`.
pub(crate) fn damage(path: &Path, text: &[u8]) {
    let mut bytes = fs::read(path).expect("the file");
    let places: Vec<usize> = (0..bytes.len())
        .filter(|at| bytes[*at..].starts_with(text))
        .collect();
    assert!(!places.is_empty());
    places.into_iter().for_each(|at| bytes[at] ^= 1);
    fs::write(path, bytes).expect("it is written");
}

#[tokio::test]
#[ignore = "needs much time"]
async fn snapshots_exclude_stored_values_and_verify_and_dump_read_the_map_file() {
    let (mut cluster, client) = Cluster::single(&FLAGS).await;
    for number in 0..8 {
        client
            .put(&format!("large-{number}"), vec![b'x'; 1 << 20])
            .await;
    }
    client.put("needle", "in\tthe map").await;
    write_until_purged(&cluster, 1).await;
    cluster.node_mut(1).kill9();
    let (dir, map) = (cluster.data_dir(1), map_of(&cluster, 1));
    let snapshot = files(&dir.join("snapshots"), "snap")
        .pop()
        .expect("a snapshot");
    assert!(fs::metadata(&snapshot).expect("it is there").len() < 1 << 20);

    let before = contents(&dir);
    assert_exit(&verify(&dir).await, 0, &["pairs of kv"]);
    let exit = run(&["dump".as_ref(), map.as_ref()]).await;
    assert_exit(&exit, 0, &["needle\t", "in\\tthe map"]);
    assert!(before == contents(&dir), "the tools change nothing");
    let restored = restore(&snapshot, &cluster.folder().join("restored"), 1).await;
    assert_exit(&restored, 2, &["a node's own snapshot", "rkv backup"]);

    cluster.restart(1).await;
    client.assert_value("needle", "in\tthe map").await;
    assert_eq!(map_of(&cluster, 1), map, "the map was not filled anew");
    cluster.node_mut(1).kill9();
    damage(&map, b"the map");
    assert_exit(&verify(&dir).await, 1, &["DAMAGED maps/", "checksum"]);
}

#[tokio::test]
async fn a_damaged_or_missing_map_file_is_repaired_and_no_wrong_value_is_served() {
    let mut cluster = Cluster::start_with(3, &FLAGS).await;
    cluster.client(1).put("needle", "a value to damage").await;
    for is_lost in [false, true] {
        let victim = cluster.follower().await;
        write_until_purged(&cluster, victim).await;
        // Once the snapshot of the repair has gone, too.
        write_until_purged(&cluster, victim).await;
        cluster.node_mut(victim).kill9();
        if is_lost {
            fs::remove_file(map_of(&cluster, victim)).expect("it is removed")
        } else {
            damage(&map_of(&cluster, victim), b"a value to damage")
        }
        cluster.node_mut(victim).start();
        let client = cluster.client(victim);
        until("the node is repaired", 4 * TIMEOUT, async || {
            let read = client
                .try_send(reqwest::Method::GET, "/keys/needle?consistency=stale", "")
                .await?;
            check(read.status != 503, || read.to_string())?;
            assert_eq!(read.expect(200).text(), "a value to damage");
            Ok(())
        })
        .await;
        assert_eq!(client.stats().await.fsm.repairs, 1);
        cluster.ready().await;
    }
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn a_crash_during_a_flush_or_a_join_neither_loses_nor_duplicates_writes() {
    let mut cluster = Cluster::start_with(2, &FLAGS).await;
    fill(&cluster.client(1), "before", 1_000).await;
    for number in 0..4 {
        cluster
            .client(1)
            .put(&format!("large-{number}"), vec![b'x'; 1 << 20])
            .await;
    }
    write_until_purged(&cluster, 1).await;
    let workload = Workload::start(&cluster, "meanwhile", 2);
    let joiner = cluster.prepare();
    for failpoints in [
        "snapshot-receive=2*off->return",
        "install-after=return",
        "map-flush=3*off->return",
    ] {
        cluster.node_mut(joiner).start_with(Some(failpoints));
        let exit = cluster.node_mut(joiner).exit(4 * TIMEOUT).await;
        assert!(!exit.status.success(), "{failpoints}");
    }
    cluster.node_mut(joiner).spec_mut().failpoints = None;
    cluster.restart(joiner).await;
    workload.stop().await.verify_everywhere(&mut cluster).await;
    cluster.assert_same_state().await;
    cluster.assert_equal_digests().await;
    assert_eq!(cluster.client(joiner).stats().await.fsm.repairs, 0);
}

/// `--keep-entries` alone would keep all of them.
#[tokio::test]
async fn large_entries_do_not_stay_in_the_log() {
    let flags = ["--snapshot-bytes", "1000000", "--keep-entries", "10000"];
    let (_cluster, client) = Cluster::single(&flags).await;
    eventually("the log is purged", async || {
        client.post("/keys/one", vec![1; 200_000]).await.expect(200);
        let purged = client.stats().await.purged_index;
        check(purged > Some(0), || format!("{purged:?}"))
    })
    .await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn when_all_disks_fill_up_puts_are_refused_and_no_node_stops() {
    let mut cluster = Cluster::empty(&[
        "--checkpoint-interval-ms",
        "200",
        "--snapshot-bytes",
        "8000000",
    ]);
    let _disks = [1, 2, 3].map(|id| SmallDisk::mount(&cluster.data_dir(id), 256));
    cluster.grow_to(3).await;
    // Something else takes most of each disk, so that the quota does not come first.
    let fillers = [1, 2, 3].map(|id| cluster.data_dir(id).join("filler"));
    for filler in &fillers {
        fs::write(filler, vec![1; 200 << 20]).expect("it fits");
    }
    let client = cluster.leader_client().await;
    let mut written = 0;
    let refusal = loop {
        let answer = client
            .post(&format!("/keys/{written}"), vec![b'x'; 100_000])
            .await;
        if answer.status != 200 {
            break answer.problem(507);
        }
        written += 1;
    };
    assert_contains!(refusal.detail, "the disk of node");
    for id in cluster.ids() {
        assert_eq!(cluster.client(id).keys().await.len(), written, "node {id}");
    }
    for key in 0..written {
        client.remove(&key.to_string()).await;
    }
    fillers
        .iter()
        .for_each(|filler| fs::remove_file(filler).expect("it is there"));
    eventually("puts are accepted again", async || {
        client.post("/keys/again", "x").await.has_status(200)
    })
    .await;
    assert_eq!(cluster.running().len(), 3);
    cluster.assert_same_state().await;
    cluster.assert_equal_digests().await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_disk_filled_by_stored_keys_accepts_puts_again_after_deletes_and_compaction() {
    let (cluster, _disk) = Cluster::start_on_disk(64, &[]).await;
    let client = cluster.client(1);
    let module = client.active_module().await;
    let path = format!("/fsm/activate?module={module}&quota_mb=1000");
    client.post(&path, "").await.expect(200);
    for key in 0.. {
        let path = format!("/keys/k{key}");
        let answer = client.post(&path, vec![b'x'; 20_000]).await;
        if answer.status != 200 {
            assert_contains!(answer.problem(507).detail, "free some space");
            break;
        }
    }
    for key in client.keys().await {
        client.remove(&key).await;
    }
    let history: serde_json::Value = client.get_json("/history").await;
    let path = format!("/history/compact?revision={}", history["revision"]);
    client.post(&path, "").await.expect(200);
    let dropped = client.delete("/fsm/previous").await;
    dropped.expect(200);
    until("puts are accepted again", 4 * TIMEOUT, async || {
        client.post("/keys/again", "x").await.has_status(200)
    })
    .await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn the_map_file_of_a_removed_machine_is_deleted_even_in_an_idle_cluster() {
    // With the usual interval of checkpoints, whose task uses the machine until after both snapshots.
    let mut cluster = Cluster::start_with(3, &FLAGS[..4]).await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    client.add_guest("rows", "rkv-rows-stored").await;
    write_until_purged(&cluster, leader).await;
    let away = cluster.follower().await;
    let maps = |cluster: &Cluster, id| files(&cluster.data_dir(id).join("maps"), "redb").len();
    assert_eq!(maps(&cluster, leader), 2);
    cluster.node_mut(away).kill9();
    client.delete("/machines/rows").await.expect(200);
    client.delete("/kept/rows").await.expect(200);
    for id in cluster.ids().into_iter().filter(|id| *id != away) {
        eventually("the map is deleted", async || {
            check(maps(&cluster, id) == 1, || format!("not on node {id}"))
        })
        .await;
    }
    cluster.node_mut(away).start();
    eventually("the node that was away deletes it", async || {
        client.put("any", "entry").await;
        check(maps(&cluster, away) == 1, String::new)
    })
    .await;
    cluster.restart_with(leader, None).await;
    assert_eq!(cluster.client(away).keys().await, ["any", "filler"]);
    cluster.assert_equal_digests().await;
}

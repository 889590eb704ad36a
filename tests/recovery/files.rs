//! Data directories whose files do not belong together, have flipped bits, or vanish while the node runs.

use std::fs;
use std::path::{Path, PathBuf};

use fastrand::Rng;
use reqwest::Method;
use rkv_tests::wait::{TIMEOUT, check, eventually, until};
use rkv_tests::{Cluster, Exit, assert_exit, copy_folder};

use crate::maps::{FLAGS, damage, map_of, write_until_purged};
use crate::tools::{download, files, fill, recover, recover_with, restore, run, verify};

/// A single node with a snapshot that names its map. It takes no further snapshots, so the map gets ahead.
async fn with_named_map() -> Cluster {
    let mut cluster = Cluster::start_with(1, &FLAGS).await;
    write_until_purged(&cluster, 1).await;
    let flags = &mut cluster.node_mut(1).spec_mut().flags;
    let at = flags.iter().position(|flag| flag == "--snapshot-entries");
    flags[at.expect("the flag") + 1] = "1000000".to_owned();
    cluster.restart_with(1, None).await;
    cluster
}

/// Waits until the map has all writes so far.
async fn wait_for_flush(cluster: &Cluster) {
    let client = cluster.client(1);
    let flushes = async || {
        let stats = client.get("/stats").await.json::<serde_json::Value>();
        stats["fsm"]["map"]["flushes"].as_u64().expect("a number")
    };
    let before = flushes().await;
    eventually("the map is flushed", async || {
        client.put("filler", "x").await;
        check(flushes().await > before + 2, String::new)
    })
    .await;
}

async fn assert_refused(cluster: &mut Cluster, id: u64, words: &[&str]) {
    assert_exit(&verify(&cluster.data_dir(id)).await, 1, words);
    assert_exit(&cluster.node_mut(id).run_to_exit().await, 1, words);
}

async fn verify_backup(file: &Path) -> Exit {
    run(&["verify".as_ref(), "--backup".as_ref(), file.as_ref()]).await
}

fn newest_snapshot(dir: &Path) -> PathBuf {
    let newest = files(&dir.join("snapshots"), "snap").pop();
    newest.expect("a snapshot")
}

/// Such a node used to skip new commands as if its map had them, and answer 200.
#[tokio::test]
async fn a_log_older_than_the_map_files_prevents_startup_until_recover_is_run() {
    let mut cluster = with_named_map().await;
    cluster.node_mut(1).kill9();
    let (dir, log) = (cluster.data_dir(1), cluster.data_dir(1).join("log.wal"));
    let early = fs::read(&log).expect("the log");
    cluster.restart(1).await;
    for number in 0..30 {
        cluster.client(1).put(&format!("late-{number}"), "x").await;
    }
    wait_for_flush(&cluster).await;
    let pairs = cluster.client(1).pairs().await;
    cluster.node_mut(1).kill9();
    fs::write(&log, early).expect("write");
    let words = ["log.wal is older than maps/", "rkvd recover"];
    assert_refused(&mut cluster, 1, &words).await;

    assert_exit(&recover(&dir, true, None).await, 0, &["gap", "done"]);
    cluster.restart(1).await;
    assert_eq!(cluster.client(1).pairs().await, pairs);
    cluster.client(1).put("new", "y").await;
    cluster.restart_with(1, None).await;
    cluster.client(1).assert_value("new", "y").await;
}

#[tokio::test]
async fn a_single_node_is_recovered_without_its_damaged_last_write() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    client.put("earlier", "stays").await;
    let (dir, log) = (cluster.data_dir(1), cluster.data_dir(1).join("log.wal"));
    client.put("last", "may be lost").await;
    cluster.node_mut(1).stop().await;
    let mut bytes = fs::read(&log).expect("the log");
    // Only zeros follow the last frame, which may have the last command or only the committed index.
    let at = bytes.iter().rposition(|byte| *byte != 0).expect("a frame");
    bytes[at] ^= 0x80;
    fs::write(&log, &bytes).expect("write");
    assert_refused(&mut cluster, 1, &["its last write", "rkvd recover"]).await;

    let loss = "the last write to the log, which is damaged";
    assert_exit(&recover(&dir, false, None).await, 2, &[loss]);
    assert!(fs::read(&log).expect("the log") == bytes);
    let exit = recover_with(&dir, &["--yes", "--keep-log"], None).await;
    assert_exit(&exit, 2, &["--keep-log needs a complete log"]);
    let killed = recover(&dir, true, Some("recover-before-vote=return")).await;
    assert_eq!(killed.status.code(), None, "{}", killed.log);
    assert_refused(&mut cluster, 1, &["rkvd recover"]).await;
    let exit = recover(&dir, true, None).await;
    assert_exit(&exit, 0, &[loss, "continues after entry"]);
    assert_exit(&verify(&dir).await, 0, &[]);
    cluster.restart(1).await;
    client.put("new", "y").await;
    client.assert_value("earlier", "stays").await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn each_file_of_another_cluster_is_refused() {
    let mut clusters = Vec::new();
    for _ in 0..2 {
        let mut cluster = with_named_map().await;
        cluster.node_mut(1).kill9();
        clusters.push(cluster);
    }
    let (theirs, mut ours) = (clusters.remove(0), clusters.remove(0));
    let (dir, other) = (ours.data_dir(1), theirs.data_dir(1));
    let good = ours.folder().join("good");
    copy_folder(&dir, &good);
    let put_back = || {
        fs::remove_dir_all(&dir).expect("remove");
        copy_folder(&good, &dir);
    };
    for name in ["log.wal", "node.redb"] {
        fs::copy(other.join(name), dir.join(name)).expect("copy");
        assert_refused(&mut ours, 1, &["log.wal does not belong to this node"]).await;
        put_back();
    }
    for folder in ["snapshots", "maps"] {
        fs::remove_dir_all(dir.join(folder)).expect("remove");
        copy_folder(&other.join(folder), &dir.join(folder));
    }
    assert_refused(&mut ours, 1, &["of another cluster"]).await;
    put_back();

    fs::write(dir.join("SECOND_CLUSTER"), "its old cluster has called").expect("write");
    assert_refused(&mut ours, 1, &["its old cluster has called"]).await;
    put_back();

    fs::copy(map_of(&theirs, 1), map_of(&ours, 1)).expect("copy");
    assert_exit(&verify(&dir).await, 1, &["another machine or node"]);
    assert_eq!(start_and_list(&mut ours).await, Started::Quarantined);
}

#[tokio::test]
async fn unknown_files_in_the_data_directory_are_ignored_and_not_deleted() {
    let (mut cluster, client) = Cluster::single(&FLAGS).await;
    client.put("kept", "x").await;
    let file = cluster.folder().join("backup.rkv");
    download(&client, &file).await;
    cluster.node_mut(1).kill9();
    let dir = cluster.data_dir(1);
    fs::remove_dir_all(&dir).expect("remove");
    let foreign = [
        "lost+found/1",
        "maps/00000000000000ab.redb.bak",
        "maps/old/notes",
        "snapshots/copy.snap",
        "snapshots/upload.tmp",
        "modules/mine.tmp",
        "cache/mine.tmp",
    ];
    for path in foreign.map(|name| dir.join(name)) {
        fs::create_dir_all(path.parent().expect("a folder")).expect("create");
        fs::write(path, "mine").expect("write");
    }
    assert_exit(&restore(&file, &dir, 1).await, 0, &["next"]);
    cluster.restart(1).await;
    write_until_purged(&cluster, 1).await;
    cluster.restart_with(1, None).await;
    client.assert_value("kept", "x").await;
    cluster.node_mut(1).kill9();
    fs::remove_file(dir.join("LOCK")).expect("remove");
    assert_exit(&verify(&dir).await, 0, &["lost+found", "is ignored"]);
    assert!(foreign.iter().all(|name| dir.join(name).exists()));
}

#[tokio::test]
async fn a_running_node_recreates_a_deleted_map_file_and_warns_of_a_deleted_log() {
    let (mut cluster, client) = Cluster::single(&FLAGS).await;
    client.put("kept", "x").await;
    write_until_purged(&cluster, 1).await;
    let map = map_of(&cluster, 1);
    fs::remove_file(&map).expect("remove");
    eventually("the map is back", async || check(map.exists(), String::new)).await;
    cluster
        .node(1)
        .wait_for_log("was deleted or replaced")
        .await;
    cluster.restart_with(1, None).await;
    client.assert_value("kept", "x").await;

    fs::remove_file(cluster.data_dir(1).join("log.wal")).expect("remove");
    eventually("it warns", async || {
        let ready = client.get("/readyz").await;
        let has_warning = ready.text().contains("log.wal was deleted");
        check(has_warning, || ready.to_string())
    })
    .await;
    let file = cluster.folder().join("backup.rkv");
    download(&client, &file).await;
    assert_exit(&verify_backup(&file).await, 0, &["up to entry"]);
}

/// The lock used to look free, and got a second owner.
#[tokio::test]
async fn a_key_whose_name_is_corrupted_on_disk_cannot_be_created_a_second_time() {
    let mut cluster = Cluster::start_with(1, &FLAGS).await;
    cluster.client(1).put("the-lock", "first").await;
    write_until_purged(&cluster, 1).await;
    cluster.node_mut(1).kill9();
    damage(&map_of(&cluster, 1), b"he-lock");
    for _ in 0..2 {
        assert_eq!(start_and_list(&mut cluster).await, Started::Quarantined);
        let client = cluster.client(1);
        client.get("/keys/the-lock").await.problem(503);
        let only_new = [("if-none-match", "*")];
        let put = client.send_with(Method::PUT, "/keys/the-lock", &only_new, "second");
        put.await.problem(503);
        cluster.node_mut(1).kill9();
        assert_eq!(files(&cluster.data_dir(1), "damaged").len(), 1);
    }
}

#[derive(Debug, PartialEq)]
enum Started {
    Refused,
    Quarantined,
    /// With these keys and values.
    Serves(String),
}

async fn start_and_list(cluster: &mut Cluster) -> Started {
    cluster.node_mut(1).start();
    let client = cluster.client(1);
    until("the node answers or ends", 4 * TIMEOUT, async || {
        if !cluster.node_mut(1).is_running() {
            cluster.node_mut(1).exit(TIMEOUT).await.refusal();
            return Ok(Started::Refused);
        }
        let path = "/keys?values=true&prefix=key-&limit=10000";
        let list = client.try_send(Method::GET, path, "").await?;
        match list.status {
            200 => Ok(Started::Serves(list.text().to_owned())),
            _ => list.has_text("quarantined").map(|()| Started::Quarantined),
        }
    })
    .await
}

/// Flips a bit in a byte that is not zero, since most of a log and of a map is unused.
fn flip_a_bit(path: &Path, rng: &mut Rng) {
    let mut bytes = fs::read(path).expect("a file");
    let used: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
    let (at, bit) = (used[rng.usize(..used.len())], rng.u8(..8));
    println!("bit {bit} of byte {at} of {}", path.display());
    bytes[at] ^= 1 << bit;
    fs::write(path, bytes).expect("write");
}

/// `RKV_FLIPS` sets the number of flips. The crates of maps and of the log have many more, without processes.
#[tokio::test]
#[ignore = "needs much time"]
async fn verify_startup_and_restore_agree_on_whether_a_bit_flip_is_corruption() {
    let flips = std::env::var("RKV_FLIPS").map_or(12, |text| text.parse().expect("a number"));
    let mut cluster = with_named_map().await;
    fill(&cluster.client(1), "key", 1_000).await;
    // The last commit of the log then has none of those keys. If the kill costs its receipt, damage there looks like a crash.
    wait_for_flush(&cluster).await;
    let backup = cluster.folder().join("backup.rkv");
    download(&cluster.client(1), &backup).await;
    let whole = fs::read(&backup).expect("the backup");
    cluster.node_mut(1).kill9();
    let right = start_and_list(&mut cluster).await;
    assert!(matches!(&right, Started::Serves(list) if list.contains("key-000999")));
    cluster.node_mut(1).kill9();
    let (dir, good) = (cluster.data_dir(1), cluster.folder().join("good"));
    copy_folder(&dir, &good);
    let (log, map) = (dir.join("log.wal"), map_of(&cluster, 1));
    let targets = [&log, &map, &backup, &newest_snapshot(&dir)];
    let (rng, mut served) = (&mut Rng::with_seed(60), 0);
    for target in targets.into_iter().cycle().take(flips) {
        flip_a_bit(target, rng);
        if *target == backup {
            let exit = restore(&backup, &dir.join("new"), 1).await;
            assert_exit(&exit, 2, &["backup.rkv"]);
            assert!(!verify_backup(&backup).await.status.success());
            fs::write(&backup, &whole).expect("write");
            continue;
        }
        let verified = verify(&dir).await;
        assert!(!verified.log.contains("panicked"), "{}", verified.log);
        let started = start_and_list(&mut cluster).await;
        if matches!(started, Started::Serves(_)) || verified.status.success() {
            assert!(started == right, "{started:?} after {}", verified.log);
            served += 1;
        }
        if started != Started::Refused {
            cluster.node_mut(1).kill9();
        }
        fs::remove_dir_all(&dir).expect("remove");
        copy_folder(&good, &dir);
    }
    println!("{served} of {flips} flips were followed by right answers");
}

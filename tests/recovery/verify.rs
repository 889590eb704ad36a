//! `rkvd verify`: it reports every kind of damage, and none in an intact directory.

use std::fs;
use std::path::{Path, PathBuf};

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Cluster, assert_exit, copy_folder, flip_byte};
use tempfile::TempDir;

use crate::tools::{contents, files, fill, verify};

const FLAGS: [&str; 4] = ["--snapshot-entries", "60", "--keep-entries", "10"];

/// The data directory of a killed node that has snapshots, a module and a purged log.
async fn data_dir(folder: &TempDir) -> PathBuf {
    let (mut cluster, client) = Cluster::single(&FLAGS).await;
    eventually("there are two snapshots and later entries", async || {
        fill(&client, "key", 2_000).await;
        let stats = client.stats().await;
        // By then the beginning of the log has been purged.
        let later = stats.fsm.snapshots.first() > Some(&200);
        let enough = later && stats.fsm.snapshots.len() == 2;
        check(enough, || format!("{stats:?}"))
    })
    .await;
    cluster.node_mut(1).kill9();
    let kept = folder.path().join("good");
    copy_folder(&cluster.data_dir(1), &kept);
    kept
}

fn middle(path: &Path) -> u64 {
    fs::metadata(path).expect("a file").len() / 2
}

/// Positions in the log file: the first extent, and a byte within its first commit.
const FIRST_EXTENT: u64 = 4096;
const FIRST_FRAME: u64 = FIRST_EXTENT + 512 + 40;

#[tokio::test]
#[ignore = "needs much time"]
async fn each_kind_of_damage_is_reported() {
    let folder = TempDir::new().expect("a folder");
    let good = data_dir(&folder).await;
    let before = contents(&good);
    let exit = verify(&good).await;
    assert_exit(
        &exit,
        0,
        &[
            "node.redb: node 1",
            "log.wal: entries",
            "snapshots/",
            "modules/",
        ],
    );
    assert!(!exit.log.contains("DAMAGED"), "{}", exit.log);
    assert!(
        !exit.log.contains('\u{1b}'),
        "a progress bar in a file: {}",
        exit.log
    );
    assert!(contents(&good) == before, "it changed something");

    let snapshot = files(&good.join("snapshots"), "snap")
        .pop()
        .expect("a snapshot");
    let module = files(&good.join("modules"), "wasm")
        .pop()
        .expect("a module");
    let log = good.join("log.wal");
    let database = good.join("node.redb");
    let cases = [
        (&snapshot, middle(&snapshot), "DAMAGED snapshots/"),
        (&snapshot, 4, "DAMAGED snapshots/"),
        (&module, middle(&module), "DAMAGED modules/"),
        (&log, 20, "DAMAGED log.wal"),
        (&log, FIRST_FRAME, "DAMAGED log.wal"),
    ];
    for (path, at, expected) in cases {
        let bad = folder.path().join("bad");
        copy_folder(&good, &bad);
        flip_byte(&bad.join(path.strip_prefix(&good).expect("below it")), at);
        assert_exit(&verify(&bad).await, 1, &[expected]);
        fs::remove_dir_all(&bad).expect("remove");
    }
    for path in [&snapshot, &module, &log, &database] {
        let bad = folder.path().join("bad");
        copy_folder(&good, &bad);
        let cut = bad.join(path.strip_prefix(&good).expect("below it"));
        let file = fs::OpenOptions::new().write(true).open(&cut).expect("open");
        file.set_len(middle(path)).expect("cut");
        assert_exit(&verify(&bad).await, 1, &["DAMAGED"]);
        fs::remove_dir_all(&bad).expect("remove");
    }
    let bad = folder.path().join("bad");
    copy_folder(&good, &bad);
    let file = fs::OpenOptions::new().write(true).open(bad.join("log.wal"));
    file.expect("open").set_len(FIRST_EXTENT).expect("cut");
    assert_exit(&verify(&bad).await, 1, &["DAMAGED log.wal", "empty"]);
    fs::remove_dir_all(&bad).expect("remove");
    for path in [&log, &database] {
        let bad = folder.path().join("bad");
        copy_folder(&good, &bad);
        fs::remove_file(bad.join(path.strip_prefix(&good).expect("below it"))).expect("remove");
        assert_exit(&verify(&bad).await, 1, &["DAMAGED", "it is gone"]);
        fs::remove_dir_all(&bad).expect("remove");
    }
    for path in files(&good.join("snapshots"), "snap") {
        fs::remove_file(path).expect("remove");
    }
    let exit = verify(&good).await;
    assert_exit(&exit, 1, &["DAMAGED snapshots", "no valid snapshot covers"]);
}

#[tokio::test]
async fn a_folder_that_is_not_a_data_directory_is_refused() {
    let folder = TempDir::new().expect("a folder");
    assert_exit(&verify(folder.path()).await, 2, &["not the data directory"]);
    let exit = verify(&folder.path().join("missing")).await;
    assert_exit(&exit, 2, &["not the data directory"]);
    assert!(contents(folder.path()).is_empty());
}

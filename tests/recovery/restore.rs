//! `rkvd restore`: a new cluster from a backup.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use rkv_tests::{Client, Cluster, assert_exit, flip_byte};
use tempfile::TempDir;

use crate::tools::{contents, download, fill, restore, restore_with, restored, run};

/// Writes a backup to a file. Returns the file and the log index of the backup.
async fn backup(folder: &Path, keys: usize) -> (PathBuf, u64) {
    let (_cluster, client) = Cluster::single(&[]).await;
    fill(&client, "key", keys).await;
    let file = folder.join("backup.rkv");
    let index = download(&client, &file).await;
    (file, index)
}

async fn cluster_id(client: &Client) -> String {
    let backup = client.get("/backup").await.expect(200);
    let name = backup.header("content-disposition");
    let id = name.split('-').nth(1).map(str::to_owned);
    id.unwrap_or_else(|| panic!("no cluster in '{name}'"))
}

#[tokio::test]
#[ignore = "needs much time"]
async fn nodes_can_join_a_restored_cluster() {
    let folder = TempDir::new().expect("a folder");
    let mut old = Cluster::start(3).await;
    let leader = old.leader().await;
    fill(&old.client(leader), "key", 1_000).await;
    let file = folder.path().join("backup.rkv");
    let index = download(&old.client(leader), &file).await;
    let keys = old.client(leader).keys().await;

    let mut new = restored(&file).await;
    new.grow_to(3).await;
    new.assert_same_state().await;
    new.assert_equal_digests().await;
    let leader = new.leader().await;
    assert_eq!(new.client(leader).keys().await, keys);
    let stats = new.client(leader).stats().await;
    assert!(
        stats.applied_index > Some(index),
        "{stats:?} behind {index}"
    );
    new.client(leader).put("later", "x").await;
    for id in new.ids() {
        new.kill_and_restart(id).await;
    }
    new.assert_same_state().await;
    let ids = [
        cluster_id(&old.client(1)).await,
        cluster_id(&new.client(1)).await,
    ];
    assert_ne!(ids[0], ids[1]);
}

#[tokio::test]
async fn a_restored_node_is_ready_only_with_its_own_addresses_in_the_member_list() {
    let folder = TempDir::new().expect("a folder");
    let (file, _) = backup(folder.path(), 1).await;
    let mut cluster = Cluster::empty(&[]);
    let id = cluster.prepare();
    assert_exit(&restore(&file, &cluster.data_dir(id), id).await, 0, &[]);
    // Slow commits widen the gap between the election and the new member list.
    cluster
        .node_mut(id)
        .start_with(Some("log-before-commit=sleep(300)"));
    cluster.client(id).wait_for("/readyz/voter").await;
    let listed = cluster.client(id).servers().await.remove(0).addr;
    assert_eq!(listed, cluster.raft_addr(id).to_string());
}

#[tokio::test]
async fn a_damaged_backup_is_refused_and_nothing_is_written() {
    let folder = TempDir::new().expect("a folder");
    let (file, _) = backup(folder.path(), 2_000).await;
    let good = fs::read(&file).expect("read");
    let length = good.len() as u64;
    let data_dir = folder.path().join("new");
    for cut in [0, 10, length / 2, length - 1] {
        fs::write(&file, &good[..cut as usize]).expect("write");
        let exit = restore(&file, &data_dir, 1).await;
        assert_exit(&exit, 2, &["nothing was written"]);
    }
    for place in [3, 30, length / 3, length / 2, length - 50, length - 3] {
        fs::write(&file, &good).expect("write");
        flip_byte(&file, place);
        let exit = restore(&file, &data_dir, 1).await;
        assert_exit(&exit, 2, &["nothing was written"]);
    }
    assert!(!data_dir.exists());
    let missing = folder.path().join("missing.rkv");
    assert_exit(&restore(&missing, &data_dir, 1).await, 2, &["missing.rkv"]);
    assert!(!data_dir.exists());
    fs::write(&file, &good).expect("write");
    assert_exit(&restore(&file, &data_dir, 1).await, 0, &["up to entry"]);
}

#[tokio::test]
async fn a_directory_that_is_not_empty_is_refused_and_not_changed() {
    let folder = TempDir::new().expect("a folder");
    let (file, _) = backup(folder.path(), 10).await;
    let mut cluster = Cluster::start(1).await;
    let data_dir = cluster.data_dir(1);
    assert_exit(&restore(&file, &data_dir, 2).await, 2, &["not empty"]);
    cluster.client(1).put("still", "here").await;
    cluster.node_mut(1).kill9();
    let before = contents(&data_dir);
    assert_exit(&restore(&file, &data_dir, 1).await, 2, &["not empty"]);
    assert!(contents(&data_dir) == before, "it was changed");
    cluster.restart(1).await;
}

#[tokio::test]
async fn an_interrupted_restore_can_be_repeated() {
    let folder = TempDir::new().expect("a folder");
    let (file, _) = backup(folder.path(), 500).await;
    for failpoint in [
        "restore-before-check",
        "restore-before-snapshot",
        "snapshot-before-publish",
        "snapshot-after-publish",
        "restore-before-log",
        "restore-before-name",
    ] {
        let mut cluster = Cluster::empty(&[]);
        let id = cluster.prepare();
        let data_dir = cluster.data_dir(id);
        let failpoints = format!("{failpoint}=return");
        let exit = restore_with(&file, &data_dir, id, Some(&failpoints)).await;
        assert_eq!(exit.status.code(), None, "{failpoint}: {}", exit.log);
        let spec = cluster.node(id).spec().arguments();
        let arguments: Vec<_> = spec.iter().map(AsRef::as_ref).collect();
        assert_exit(&run(&arguments).await, 1, &["not finished", "once more"]);
        assert_exit(&restore(&file, &data_dir, id).await, 0, &["next"]);
        cluster.restart(id).await;
        assert_eq!(cluster.client(id).keys().await.len(), 500, "{failpoint}");
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn files_restored_by_root_are_owned_by_the_owner_of_the_parent_directory() {
    let cluster = Cluster::start(1).await;
    let file = PathBuf::from(cluster.save_backup(1, "backup").await);
    let service = cluster.folder().join("service");
    fs::create_dir(&service).expect("a folder");
    chown(&service, Some(4711), Some(4712)).expect("this needs root");
    let exit = restore(&file, &service.join("nodes/1"), 1).await;
    assert_exit(&exit, 0, &["user 4711"]);
    let mut paths = vec![service];
    while let Some(path) = paths.pop() {
        let found = path.metadata().expect("it is there");
        assert_eq!(
            (found.uid(), found.gid()),
            (4711, 4712),
            "{}",
            path.display()
        );
        paths.extend(
            fs::read_dir(path)
                .into_iter()
                .flatten()
                .flatten()
                .map(|entry| entry.path()),
        );
    }
}

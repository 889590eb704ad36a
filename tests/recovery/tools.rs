//! Runs the daemon's tools and inspects data directories.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;

use std::path::{Path, PathBuf};

use rkv_tests::{Answer, Client, Cluster, Exit, NodeSpec, assert_exit, run_to_exit};

/// Runs `rkvd` with these arguments until it exits.
pub(crate) async fn run(arguments: &[&OsStr]) -> Exit {
    run_with(arguments, None).await
}

/// Like [`run`], with failpoints.
pub(crate) async fn run_with(arguments: &[&OsStr], failpoints: Option<&str>) -> Exit {
    let mut command = NodeSpec::bare_command_with(failpoints);
    command.args(arguments);
    run_to_exit(command).await
}

pub(crate) async fn restore(file: &Path, data_dir: &Path, id: u64) -> Exit {
    restore_with(file, data_dir, id, None).await
}

pub(crate) async fn restore_with(
    file: &Path,
    data_dir: &Path,
    id: u64,
    failpoints: Option<&str>,
) -> Exit {
    let id = id.to_string();
    let arguments: [&OsStr; 6] = [
        "restore".as_ref(),
        file.as_ref(),
        "--data-dir".as_ref(),
        data_dir.as_ref(),
        "--id".as_ref(),
        id.as_ref(),
    ];
    run_with(&arguments, failpoints).await
}

pub(crate) async fn migrate(old: &[&Path], data_dir: &Path, failpoints: Option<&str>) -> Exit {
    let mut arguments: Vec<&OsStr> =
        vec!["migrate".as_ref(), "--data-dir".as_ref(), data_dir.as_ref()];
    arguments.extend(old.iter().map(|dir| dir.as_os_str()));
    run_with(&arguments, failpoints).await
}

pub(crate) async fn recover(data_dir: &Path, yes: bool, failpoints: Option<&str>) -> Exit {
    let flags: &[&str] = if yes { &["--yes"] } else { &[] };
    recover_with(data_dir, flags, failpoints).await
}

pub(crate) async fn recover_with(
    data_dir: &Path,
    flags: &[&str],
    failpoints: Option<&str>,
) -> Exit {
    let mut arguments: Vec<&OsStr> = vec!["recover".as_ref(), "--data-dir".as_ref()];
    arguments.push(data_dir.as_ref());
    arguments.extend(flags.iter().map(AsRef::<OsStr>::as_ref));
    run_with(&arguments, failpoints).await
}

pub(crate) async fn verify(data_dir: &Path) -> Exit {
    run(&["verify".as_ref(), "--data-dir".as_ref(), data_dir.as_ref()]).await
}

/// The log index in the file name of a backup.
pub(crate) fn index_of(backup: &Answer) -> u64 {
    let name = backup.header("content-disposition");
    let stem = name.strip_suffix(".rkv\"");
    let index = stem.and_then(|stem| stem.rsplit('-').next()?.parse().ok());
    index.unwrap_or_else(|| panic!("no index in '{name}'"))
}

/// Downloads a backup to a file and returns its log index.
pub(crate) async fn download(client: &Client, path: &Path) -> u64 {
    let backup = client.get("/backup").await.expect(200);
    assert_eq!(
        backup.header("content-length"),
        backup.body.len().to_string()
    );
    fs::write(path, &backup.body).expect("write");
    index_of(&backup)
}

/// Restores a backup and starts a single node with it.
pub(crate) async fn restored(file: &Path) -> Cluster {
    let mut cluster = Cluster::empty(&[]);
    let id = cluster.prepare();
    let exit = restore(file, &cluster.data_dir(id), id).await;
    assert_exit(&exit, 0, &["next", "--data-dir"]);
    cluster.restart(id).await;
    cluster
}

/// Kills all nodes at the same time and deletes the data of all but `survivor`.
pub(crate) fn destroy_others(cluster: &mut Cluster, survivor: u64) {
    let all = cluster.ids();
    cluster.kill_together(&all);
    for id in all.into_iter().filter(|id| *id != survivor) {
        fs::remove_dir_all(cluster.data_dir(id)).expect("its data");
        cluster.forget(id);
    }
}

/// Writes `keys` keys in batches.
pub(crate) async fn fill(client: &Client, name: &str, keys: usize) {
    for batch in (0..keys).collect::<Vec<_>>().chunks(100) {
        let pairs: BTreeMap<String, String> = batch
            .iter()
            .map(|n| (format!("{name}-{n:06}"), format!("value {n}")))
            .collect();
        let body = serde_json::to_vec(&pairs).expect("plain data");
        client.post_ok("/keys", body).await;
    }
}

/// All files below a folder, with their contents.
pub(crate) fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(contents(&path));
        } else {
            found.insert(path.clone(), fs::read(&path).expect("a file"));
        }
    }
    found
}

/// The files below a folder with this extension.
pub(crate) fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = contents(folder).into_keys().collect();
    found.retain(|path| path.extension() == Some(OsStr::new(extension)));
    found
}

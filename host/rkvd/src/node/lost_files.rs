//! Notices files that are deleted, replaced or damaged under a running node.
//!
//! The node keeps its files open, so it would keep working until its next start. By then it would
//! be too late for a backup.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rkv_raft::Consensus;

const INTERVAL: Duration = Duration::from_secs(1);

fn inode(path: &Path) -> Option<u64> {
    path.metadata().ok().map(|file| file.ino())
}

/// Returns a task that watches the files at `paths` and the newest snapshot. It also acts on the failures that
/// background work has met, so that a repair or a stop need not wait for a request. Maps notice their own deletion.
pub(super) fn watch(consensus: Arc<Consensus>, paths: [PathBuf; 2]) -> impl Future<Output = ()> {
    let opened = paths.map(|path| (inode(&path), path));
    async move {
        let (node, mut suspects) = (&consensus.node, Vec::new());
        loop {
            tokio::time::sleep(INTERVAL).await;
            let (opened, snapshot) = (opened.clone(), node.snapshots.unverified().pop());
            let missing = tokio::task::spawn_blocking(move || {
                let replaced = opened.into_iter().filter(|(was, path)| inode(path) != *was);
                let snapshot = snapshot.map(|file| file.path().to_owned());
                let snapshot = snapshot.filter(|path| !path.exists());
                replaced.map(|(_, path)| path).chain(snapshot).collect()
            });
            let missing: Vec<PathBuf> = missing.await.unwrap_or_default();
            // Warn only if a file is missing twice in a row, because the node may just have
            // replaced its snapshot.
            let lost = missing.iter().filter(|path| suspects.contains(*path));
            let warnings: Vec<String> = lost.map(|path| warning(path)).collect();
            let known = std::mem::replace(&mut *node.local.lost_files.lock(), warnings.clone());
            for warning in warnings.iter().filter(|warning| !known.contains(warning)) {
                tracing::warn!("{warning}");
            }
            suspects = missing;
            node.machines.check_files().await;
        }
    }
}

fn warning(path: &Path) -> String {
    format!(
        "disk: {} was deleted or replaced while in use, so this node may not start again. Take a backup now, and replace \
         the node if this warning stays",
        path.file_name().unwrap_or_default().display()
    )
}

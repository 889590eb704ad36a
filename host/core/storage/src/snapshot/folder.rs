//! The names of the files in the snapshot folder, and the list of those that are kept.

use std::ffi::OsStr;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::file::{SNAPSHOT_EXTENSION, SnapshotFile, stem};
use crate::files::{Files, publish, remove, sync_dir};
use crate::own_files::Place;
use crate::{DataDir, StorageError};
use rkv_wire::LogId;

/// A snapshot that is being written. Deleted at the next start.
pub(super) const TEMP_EXTENSION: &str = "tmp";
/// A snapshot that is being received. A later transfer continues with it.
pub(super) const PARTIAL_EXTENSION: &str = "partial";
/// A complete received snapshot that openraft has not installed yet. Deleted at the next start.
pub(super) const RECEIVED_EXTENSION: &str = "received";
/// A rollback state. Formats 1 and 2 stored it in a separate file as well as in the snapshots.
/// Deleted at startup.
pub(crate) const PREVIOUS_EXTENSION: &str = "previous";
/// A damaged snapshot, kept for an analysis.
const BAD_EXTENSION: &str = "bad";

/// The number of snapshots to keep. The older one is used if the newest is damaged.
pub(super) const KEPT: usize = 2;

/// The folder, shared with writers and receivers.
#[derive(Debug)]
pub(super) struct Folder {
    pub(super) path: PathBuf,
    pub(super) files: Arc<dyn Files>,
    /// The snapshots, oldest first.
    pub(super) kept: Mutex<Vec<SnapshotFile>>,
    /// Makes the temporary names of concurrent writers unique.
    writes: AtomicU64,
    /// Incremented when a peer's snapshot replaces the state. Locked while a finished file is
    /// renamed, so that no snapshot of the replaced state is added.
    pub(super) generation: Mutex<u64>,
    /// The number of the latest transfer, the only one that may write to the partial file.
    pub(super) transfer: Mutex<u64>,
}

impl Folder {
    pub(super) fn open(dir: &DataDir) -> Result<Self, StorageError> {
        let folder = Self {
            path: dir.snapshots(),
            files: dir.files.clone(),
            kept: Mutex::default(),
            writes: AtomicU64::new(0),
            generation: Mutex::new(0),
            transfer: Mutex::new(0),
        };
        // The log may be purged because of these snapshots. An earlier process may have been killed
        // between a rename and this sync.
        sync_dir(&*folder.files, &folder.path)?;
        let mut kept = Vec::new();
        for path in Place::Snapshots.list(&folder.path)? {
            match path.extension().and_then(OsStr::to_str) {
                Some(TEMP_EXTENSION | RECEIVED_EXTENSION | PREVIOUS_EXTENSION) => {
                    remove(&*folder.files, &path)?;
                }
                Some(SNAPSHOT_EXTENSION) => match SnapshotFile::open(&path) {
                    Ok(snapshot) => kept.push(snapshot),
                    Err(error @ StorageError::Damaged { .. }) => {
                        folder.rename_damaged(&path, &error)?
                    }
                    Err(error) => return Err(error),
                },
                _ => {}
            }
        }
        kept.sort_by_key(|snapshot| snapshot.meta().last_log_id);
        *folder.kept.lock() = kept;
        folder.delete_surplus();
        Ok(folder)
    }

    pub(super) fn path(&self, stem: &str, extension: &str) -> PathBuf {
        self.path.join(format!("{stem}.{extension}"))
    }

    /// The path of the snapshot whose last entry is `last_log_id`.
    pub(super) fn snapshot_path(&self, last_log_id: Option<LogId>) -> PathBuf {
        self.path(&stem(last_log_id), SNAPSHOT_EXTENSION)
    }

    pub(super) fn next_write(&self) -> u64 {
        self.writes.fetch_add(1, Ordering::Relaxed)
    }

    /// Renames a received snapshot to its final name, durably.
    pub(super) fn rename_received(
        &self,
        snapshot: &SnapshotFile,
    ) -> Result<SnapshotFile, StorageError> {
        let received = snapshot.path();
        let dest = self.snapshot_path(snapshot.meta().last_log_id);
        if received.exists() {
            let file = File::open(received).map_err(StorageError::io("open", received))?;
            publish(&*self.files, &file, received, &dest)?;
        } else {
            // An earlier call has renamed it, and failed afterwards.
            sync_dir(&*self.files, &self.path)?;
        }
        let added = SnapshotFile::open_verified(&dest)?;
        if added.id() != snapshot.id() {
            return Err(StorageError::Refused(format!(
                "snapshot {} was replaced by another one of the same index",
                snapshot.id()
            )));
        }
        Ok(added)
    }

    /// Adds a renamed snapshot. Replaces one with the same last log id.
    pub(super) fn add(&self, snapshot: SnapshotFile) {
        let last_log_id = snapshot.meta().last_log_id;
        let mut kept = self.kept.lock();
        kept.retain(|other| other.meta().last_log_id != last_log_id);
        kept.push(snapshot);
        kept.sort_by_key(|snapshot| snapshot.meta().last_log_id);
        drop(kept);
        self.delete_surplus();
    }

    pub(super) fn remove_partials_except(&self, partial: &Path) -> Result<(), StorageError> {
        for path in self.with_extension(PARTIAL_EXTENSION)? {
            if path != partial {
                remove(&*self.files, &path)?;
            }
        }
        Ok(())
    }

    /// Deletes the oldest snapshots if there are too many.
    fn delete_surplus(&self) {
        // Not locked while the files are deleted, because the status reads the list.
        let surplus: Vec<_> = {
            let mut kept = self.kept.lock();
            let surplus = kept.len().saturating_sub(KEPT);
            kept.drain(..surplus).collect()
        };
        for snapshot in surplus {
            if let Err(error) = remove(&*self.files, snapshot.path()) {
                tracing::warn!(%error, "cannot delete an old snapshot");
            }
        }
    }

    /// Renames a damaged snapshot. Deletes an earlier damaged one.
    pub(super) fn rename_damaged(
        &self,
        path: &Path,
        error: &StorageError,
    ) -> Result<(), StorageError> {
        tracing::error!(%error, "a snapshot is damaged, check the disk of this node");
        for older in self.with_extension(BAD_EXTENSION)? {
            remove(&*self.files, &older)?;
        }
        let bad = path.with_extension(BAD_EXTENSION);
        self.files
            .rename(path, &bad)
            .map_err(StorageError::io("rename", path))
    }

    pub(super) fn with_extension(&self, extension: &str) -> Result<Vec<PathBuf>, StorageError> {
        Place::Snapshots.list_with(&self.path, extension)
    }
}

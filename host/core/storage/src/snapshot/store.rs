use std::path::Path;
use std::sync::Arc;

use super::file::SNAPSHOT_EXTENSION;
use super::folder::{Folder, KEPT, PARTIAL_EXTENSION, RECEIVED_EXTENSION};
use super::writer::Kind;
use super::{IncomingSnapshot, SnapshotFile, SnapshotId, SnapshotWriter};
use crate::files::{remove, sync_dir};
use crate::{DataDir, PurgeFloor, StorageError};
use rkv_types::LogIndex;
use rkv_wire::{LogId, SnapshotMeta};

/// The snapshots of this node. Clones share them. Blocks on the disk.
///
/// ```text
/// snapshots/
///   <index>-<term>.snap                      a snapshot, with the id of the last entry it covers
///   <index>-<term>.<n>.tmp                   being written
///   <index>-<term>-<size>-<sha256>.partial   being received, at most one
///   <index>-<term>-<size>-<sha256>.received  received, not installed yet
///   <index>-<term>.bad                       damaged, at most one
/// ```
#[derive(Debug, Clone)]
pub struct SnapshotStore {
    pub(super) folder: Arc<Folder>,
}

impl SnapshotStore {
    /// Opens the store. Deletes unfinished files of an earlier process, and renames damaged ones.
    pub fn open(dir: &DataDir) -> Result<Self, StorageError> {
        let folder = Arc::new(Folder::open(dir)?);
        Ok(Self { folder })
    }

    /// Starts a snapshot. `head` is the header of the state machine, at most some MiB.
    pub fn begin(&self, meta: SnapshotMeta, head: Vec<u8>) -> Result<SnapshotWriter, StorageError> {
        SnapshotWriter::begin(&self.folder, Kind::Snapshot, meta, head)
    }

    /// Starts a snapshot that does not become part of the store. Its file is deleted once it is
    /// closed.
    pub fn begin_temporary(
        &self,
        meta: SnapshotMeta,
        head: Vec<u8>,
    ) -> Result<SnapshotWriter, StorageError> {
        SnapshotWriter::begin(&self.folder, Kind::Temporary, meta, head)
    }

    /// Starts or resumes receiving the snapshot `id` from a peer. Stops an earlier transfer, and
    /// deletes partial files of other snapshots.
    pub fn incoming(&self, id: SnapshotId) -> Result<IncomingSnapshot, StorageError> {
        IncomingSnapshot::begin(self.folder.clone(), id)
    }

    /// The newest undamaged snapshot. Damaged ones are logged and renamed. Reads the whole file at
    /// the first call.
    ///
    /// # Errors
    /// An I/O error. The file may be undamaged then, and is not renamed.
    pub fn newest_good(&self) -> Result<Option<SnapshotFile>, StorageError> {
        loop {
            // Not locked while reading, which takes seconds. New snapshots may be finished
            // meanwhile.
            let Some(newest) = self.folder.kept.lock().last().cloned() else {
                return Ok(None);
            };
            match newest.verify() {
                Ok(()) => return Ok(Some(newest)),
                Err(error @ StorageError::Damaged { .. }) => {
                    // Take the lock, so that no new file gets this name before the damaged one is
                    // renamed.
                    let _naming = self.folder.generation.lock();
                    let mut kept = self.folder.kept.lock();
                    let before = kept.len();
                    kept.retain(|kept| kept.id() != newest.id());
                    // If it is not in the list, it was replaced while it was read.
                    let is_listed = kept.len() < before;
                    drop(kept);
                    if is_listed {
                        self.folder.rename_damaged(newest.path(), &error)?;
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Adds a received snapshot to the store, durably, and deletes the oldest one if there are too
    /// many. Does nothing if the snapshot is already in the store.
    pub fn keep(&self, snapshot: SnapshotFile) -> Result<SnapshotFile, StorageError> {
        if !is_received(&snapshot) {
            return Ok(snapshot);
        }
        let _naming = self.folder.generation.lock();
        let kept = self.folder.rename_received(&snapshot)?;
        self.folder.add(kept.clone());
        Ok(kept)
    }

    /// Replaces the state of this node, up to the entry `applied`, with a received snapshot.
    /// Deletes all snapshots of the replaced state. Snapshots that are being written will fail with
    /// [`StorageError::Superseded`]. Durable on return.
    ///
    /// Snapshots that cover more than `applied` came from the leader and will be installed next.
    /// They stay, because the log may already be purged up to them.
    ///
    /// # Errors
    /// An I/O error. The call can be repeated.
    pub fn replace_by(
        &self,
        snapshot: &SnapshotFile,
        applied: Option<LogId>,
    ) -> Result<SnapshotFile, StorageError> {
        let mut generation = self.folder.generation.lock();
        *generation += 1;
        // Add the new snapshot before deleting the old ones, so that there is always one.
        let added = self.folder.rename_received(snapshot)?;
        let staying = {
            let mut kept = self.folder.kept.lock();
            kept.retain(|other| other.meta().last_log_id > applied && other.path() != added.path());
            kept.push(added.clone());
            kept.sort_by_key(|snapshot| snapshot.meta().last_log_id);
            kept.clone()
        };
        // Lists the folder, because an earlier failed call may have left files that `kept` does not
        // have.
        for path in self.folder.with_extension(SNAPSHOT_EXTENSION)? {
            if staying.iter().all(|file| file.path() != path) {
                remove(&*self.folder.files, &path)?;
            }
        }
        // After a power failure the deleted files could otherwise be back, and the newest of them
        // would be used.
        sync_dir(&*self.folder.files, &self.folder.path)?;
        Ok(added)
    }

    /// Deletes the snapshots that cover less than the entry `covered`. A snapshot of that entry must be durable.
    pub fn delete_before(&self, covered: LogId) -> Result<(), StorageError> {
        let is_older = |file: &mut SnapshotFile| file.meta().last_log_id < Some(covered);
        let older: Vec<_> = self.folder.kept.lock().extract_if(.., is_older).collect();
        for file in &older {
            remove(&*self.folder.files, file.path())?;
        }
        // The caller deletes the maps of these snapshots next. A snapshot must not reappear without
        // its maps after a power failure.
        if older.is_empty() {
            Ok(())
        } else {
            sync_dir(&*self.folder.files, &self.folder.path)
        }
    }

    /// The last entry that each snapshot covers, oldest first.
    pub fn indexes(&self) -> Vec<LogIndex> {
        let kept = self.folder.kept.lock();
        let covered = |file: &SnapshotFile| file.meta().last_log_id.map(|id| id.index);
        kept.iter().filter_map(covered).collect()
    }

    /// The snapshots, oldest first. They may be damaged.
    pub fn unverified(&self) -> Vec<SnapshotFile> {
        self.folder.kept.lock().clone()
    }

    /// The snapshot folder. Anonymous temporary files are created there too.
    pub fn path(&self) -> &Path {
        &self.folder.path
    }

    /// The sizes of the snapshot files in bytes, oldest first.
    pub fn sizes(&self) -> Vec<u64> {
        let kept = self.folder.kept.lock();
        kept.iter().map(|file| file.id().size).collect()
    }

    /// The size of the partial file of an unfinished transfer, in bytes. The next transfer resumes
    /// or deletes that file.
    pub fn partial_bytes(&self) -> u64 {
        let partial = self.folder.with_extension(PARTIAL_EXTENSION);
        let files = partial.into_iter().flatten().flat_map(std::fs::metadata);
        rkv_map::blocking(|| files.map(|file| file.len()).sum())
    }

    /// The snapshot whose last entry is `index`, after checking it.
    pub fn at(&self, index: LogIndex) -> Result<Option<SnapshotFile>, StorageError> {
        let covers =
            |file: &&SnapshotFile| file.meta().last_log_id.is_some_and(|id| id.index == index);
        let found = self.folder.kept.lock().iter().find(covers).cloned();
        found.map(|file| file.verify().map(|()| file)).transpose()
    }

    /// Deletes a received snapshot that is not in the store.
    pub fn discard(&self, snapshot: &SnapshotFile) -> Result<(), StorageError> {
        if is_received(snapshot) {
            remove(&*self.folder.files, snapshot.path())
        } else {
            Ok(())
        }
    }

    /// Which log entries may be purged. The others are needed if the newest snapshot is damaged.
    /// Pass it to `LogStore::set_purge_floor` after each snapshot.
    pub fn purge_floor(&self) -> PurgeFloor {
        let kept = self.folder.kept.lock();
        match kept.first().and_then(|oldest| oldest.meta().last_log_id) {
            Some(covered) if kept.len() >= KEPT => PurgeFloor::Upto(covered),
            _ => PurgeFloor::Nothing,
        }
    }
}

fn is_received(snapshot: &SnapshotFile) -> bool {
    snapshot.path().extension() == Some(RECEIVED_EXTENSION.as_ref())
}

#[cfg(test)]
mod tests;

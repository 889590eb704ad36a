use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

use super::folder::{Folder, PARTIAL_EXTENSION, RECEIVED_EXTENSION};
use super::writer::SYNC_BYTES;
use super::{SnapshotFile, SnapshotId};
use crate::StorageError;
use crate::files::{create, publish, remove};

/// Receives a snapshot file from a peer. Received bytes stay on disk when the value is dropped or
/// the process dies, and the next transfer of the same file continues after them.
#[derive(Debug)]
pub struct IncomingSnapshot {
    folder: Arc<Folder>,
    id: SnapshotId,
    partial: PathBuf,
    file: File,
    offset: u64,
    unsynced: u64,
    /// The number of this transfer. A later transfer takes over the file, and this one fails.
    transfer: u64,
}

impl IncomingSnapshot {
    pub(super) fn begin(folder: Arc<Folder>, id: SnapshotId) -> Result<Self, StorageError> {
        let partial = folder.path(&id.to_string(), PARTIAL_EXTENSION);
        let mut current = folder.transfer.lock();
        folder.remove_partials_except(&partial)?;
        let file = create(&*folder.files, &partial)?;
        let mut offset = file
            .metadata()
            .map_err(StorageError::io("inspect", &partial))?
            .len();
        if offset > id.size {
            folder
                .files
                .truncate(&file, 0)
                .map_err(StorageError::io("truncate", &partial))?;
            offset = 0;
        }
        *current += 1;
        let transfer = *current;
        drop(current);
        Ok(Self {
            folder,
            id,
            partial,
            file,
            offset,
            unsynced: 0,
            transfer,
        })
    }

    /// The number of bytes received. The sender continues from this offset of its file.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Appends the next bytes of the file.
    ///
    /// # Errors
    /// [`StorageError::Refused`] if the file would become too long or a later transfer took over,
    /// or an I/O error, for example when the disk is full.
    pub fn write_at_end(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
        let end = self.offset.saturating_add(bytes.len() as u64);
        if end > self.id.size {
            return Err(StorageError::Refused(format!(
                "the snapshot has {} bytes and the sender sent {end}",
                self.id.size
            )));
        }
        // Keep the lock while writing, so that two transfers never append to one file.
        let current = self.folder.transfer.lock();
        self.check_current(*current)?;
        if let Err(error) = self.folder.files.write(&self.file, bytes) {
            // Some bytes may have been written. Remove them, so that the offset stays correct.
            self.folder
                .files
                .truncate(&self.file, self.offset)
                .map_err(StorageError::io("truncate", &self.partial))?;
            return Err(StorageError::io("write", &self.partial)(error));
        }
        self.offset = end;
        self.unsynced += bytes.len() as u64;
        if self.unsynced >= SYNC_BYTES {
            if let Err(error) = self.folder.files.sync(&self.file) {
                self.delete_unsynced();
                return Err(StorageError::io("sync", &self.partial)(error));
            }
            self.unsynced = 0;
        }
        Ok(())
    }

    /// Checks the complete file. It is not used as a snapshot yet: openraft first decides whether
    /// to install it, and removes log entries that conflict with it. A crash in between must not
    /// leave a log that does not fit the snapshot.
    ///
    /// Call [`SnapshotStore::keep`](super::SnapshotStore::keep) or
    /// [`SnapshotStore::discard`](super::SnapshotStore::discard) next.
    ///
    /// # Errors
    /// [`StorageError::Refused`] if bytes are missing or a later transfer took over.
    /// [`StorageError::Damaged`] or [`StorageError::NewerFormat`] if it is not the announced file.
    /// It is deleted then, and the next transfer starts from the beginning.
    pub fn finish(self) -> Result<SnapshotFile, StorageError> {
        if self.offset < self.id.size {
            return Err(StorageError::Refused(format!(
                "the snapshot has {} bytes and only {} arrived",
                self.id.size, self.offset
            )));
        }
        let current = self.folder.transfer.lock();
        self.check_current(*current)?;
        if let Err(error) = self.verify() {
            if !matches!(error, StorageError::Io { .. }) {
                remove(&*self.folder.files, &self.partial)?;
            }
            return Err(error);
        }
        // Renamed, because the next transfer deletes partial files.
        let received = self.folder.path(&self.id.to_string(), RECEIVED_EXTENSION);
        publish(&*self.folder.files, &self.file, &self.partial, &received)
            .inspect_err(|_| self.delete_unsynced())?;
        SnapshotFile::open_verified(&received)
    }

    fn verify(&self) -> Result<(), StorageError> {
        let received = SnapshotFile::open(&self.partial)?;
        if received.id() != self.id {
            let what = self.partial.display();
            return Err(StorageError::damaged(
                what,
                "it is not the announced snapshot",
            ));
        }
        received.verify_checksum(|_| ())?;
        received.verify()
    }

    /// Deletes the file after a failed sync. The system may have dropped data that it could not
    /// write, and a later sync would succeed without it.
    fn delete_unsynced(&self) {
        if let Err(error) = remove(&*self.folder.files, &self.partial) {
            tracing::error!(%error, "delete this partial snapshot by hand, it may be damaged");
        }
    }

    fn check_current(&self, current: u64) -> Result<(), StorageError> {
        if current == self.transfer {
            return Ok(());
        }
        Err(StorageError::Refused(
            "a later transfer of a snapshot has taken over".into(),
        ))
    }
}

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

use sha2::{Digest, Sha256};

use super::file::hash;
use super::folder::{Folder, PARTIAL_EXTENSION, RECEIVED_EXTENSION};
use super::format::TRAILER_BYTES;
use super::writer::SYNC_BYTES;
use super::{SnapshotFile, SnapshotId};
use crate::StorageError;
use crate::files::{create, publish, remove};

/// Receives a snapshot file from a peer. Received bytes stay on disk when the value is dropped or
/// the process dies, and the next transfer of the same file continues after them.
///
/// The id may be [provisional](super::OutgoingSnapshot), so the caller limits the size, and the
/// file is compared with the checksums in it.
#[derive(Debug)]
pub struct IncomingSnapshot {
    folder: Arc<Folder>,
    id: SnapshotId,
    partial: PathBuf,
    file: File,
    offset: u64,
    unsynced: u64,
    /// The hash of the first `hashed` bytes.
    sha256: Sha256,
    hashed: u64,
    /// The number of this transfer. A later transfer takes over the file, and this one fails.
    transfer: u64,
}

impl IncomingSnapshot {
    pub(super) fn begin(folder: Arc<Folder>, id: SnapshotId) -> Result<Self, StorageError> {
        let partial = folder.path(&id.to_string(), PARTIAL_EXTENSION);
        let mut current = folder.transfer.lock();
        folder.remove_partials_except(&partial)?;
        let file = create(&*folder.files, &partial)?;
        let offset = file
            .metadata()
            .map_err(StorageError::io("inspect", &partial))?
            .len();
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
            sha256: Sha256::new(),
            hashed: 0,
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
    /// [`StorageError::Refused`] if a later transfer took over, or an I/O error, for example when
    /// the disk is full.
    pub fn write_at_end(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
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
        self.offset += bytes.len() as u64;
        self.unsynced += bytes.len() as u64;
        if self.unsynced >= SYNC_BYTES {
            if let Err(error) = self.folder.files.sync(&self.file) {
                self.delete_unsynced();
                return Err(StorageError::io("sync", &self.partial)(error));
            }
            self.unsynced = 0;
        }
        drop(current);
        // Twice as many, so that a resumed transfer catches up on the bytes of earlier ones.
        self.hash_more(2 * bytes.len() as u64)
    }

    /// Hashes up to `max_bytes` more of the file, but none that may belong to the trailer.
    fn hash_more(&mut self, max_bytes: u64) -> Result<(), StorageError> {
        let end = self.offset.saturating_sub(TRAILER_BYTES as u64);
        let range = self.hashed..end.min(self.hashed.saturating_add(max_bytes));
        let on_read = |bytes| self.hashed += bytes;
        hash(&mut self.sha256, &self.file, &self.partial, range, on_read)
    }

    /// Checks the complete file. It is not used as a snapshot yet: openraft first decides whether
    /// to install it, and removes log entries that conflict with it. A crash in between must not
    /// leave a log that does not fit the snapshot.
    ///
    /// Call [`SnapshotStore::keep`](super::SnapshotStore::keep) or
    /// [`SnapshotStore::discard`](super::SnapshotStore::discard) next.
    ///
    /// # Errors
    /// [`StorageError::Refused`] if a later transfer took over.
    /// [`StorageError::Damaged`] or [`StorageError::NewerFormat`] if it is not the announced file.
    /// It is deleted then, and the next transfer starts from the beginning.
    pub fn finish(mut self) -> Result<SnapshotFile, StorageError> {
        let folder = Arc::clone(&self.folder);
        let current = folder.transfer.lock();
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

    fn verify(&mut self) -> Result<(), StorageError> {
        let received = SnapshotFile::open(&self.partial)?;
        if received.meta().last_log_id != self.id.last_log_id {
            let what = self.partial.display();
            return Err(StorageError::damaged(
                what,
                "it is not the announced snapshot",
            ));
        }
        self.hash_more(u64::MAX)?;
        received.expect_checksum(self.sha256.clone())?;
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

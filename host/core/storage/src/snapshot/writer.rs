use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

use sha2::{Digest, Sha256};

use super::folder::{Folder, TEMP_EXTENSION};
use super::format::{Header, Trailer, encode_chunk};
use super::outgoing::Draft;
use super::{SnapshotFeed, SnapshotFile};
use crate::StorageError;
use crate::files::{create, publish, remove};
use rkv_types::failpoint;
use rkv_wire::{LogId, SnapshotMeta};

/// Bytes between two syncs. Otherwise the system would write the whole snapshot at the end, and
/// commits of the log would wait for it. Small in tests, so that they reach such a sync.
pub(super) const SYNC_BYTES: u64 = if cfg!(test) { 1 << 10 } else { 1 << 20 };

/// The use of a finished file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A snapshot of the store.
    Snapshot,
    /// A file that is deleted when it is closed, such as a backup.
    Temporary,
}

impl Kind {
    fn before_publish(self) -> &'static str {
        match self {
            Self::Snapshot => "snapshot-before-publish",
            Self::Temporary => "backup-before-download",
        }
    }
}

/// A position between two chunks of a file that is being written.
#[derive(Debug, Clone, Default)]
pub struct WriterPosition {
    sha256: Sha256,
    chunks: u64,
    /// The total size of the chunks, without their framing.
    bytes: u64,
    /// The length of the file.
    length: u64,
}

/// Writes a snapshot file. If it is dropped before [`SnapshotWriter::finish`], the file is deleted.
#[derive(Debug)]
pub struct SnapshotWriter {
    folder: Arc<Folder>,
    temp: PathBuf,
    dest: PathBuf,
    kind: Kind,
    file: Arc<File>,
    last_log_id: Option<LogId>,
    /// Set if senders read the file while it is written.
    draft: Option<Draft>,
    position: WriterPosition,
    unsynced: u64,
    /// The encoded chunk. Reused for every chunk.
    buffer: Vec<u8>,
    /// The value of [`Folder::generation`] when the snapshot was started.
    generation: u64,
}

impl SnapshotWriter {
    /// Starts the file, under a temporary name.
    pub(super) fn begin(
        folder: &Arc<Folder>,
        kind: Kind,
        meta: SnapshotMeta,
        head: Vec<u8>,
    ) -> Result<Self, StorageError> {
        let (dest, folder) = (folder.snapshot_path(meta.last_log_id), Arc::clone(folder));
        let temp = dest.with_extension(format!("{}.{TEMP_EXTENSION}", folder.next_write()));
        let (head, last_log_id) = (head.into(), meta.last_log_id);
        let header = Header { meta, head }.encode()?;
        let generation = *folder.generation.lock();
        let file = Arc::new(create(&*folder.files, &temp)?);
        let mut writer = Self {
            folder,
            temp,
            dest,
            kind,
            file,
            last_log_id,
            draft: None,
            position: WriterPosition::default(),
            unsynced: 0,
            buffer: header,
            generation,
        };
        writer.write_buffer()?;
        Ok(writer)
    }

    /// Lets the readers of `feed` follow this temporary file. Writes fail once these readers are gone.
    ///
    /// # Errors
    /// [`StorageError::Refused`] if they are gone already.
    pub fn share(&mut self, feed: SnapshotFeed, estimated_size: u64) -> Result<(), StorageError> {
        let file = Arc::clone(&self.file);
        let draft = Draft::new(feed, file, self.last_log_id, estimated_size)?;
        self.draft.insert(draft).show(self.position.length)
    }

    /// Appends a chunk of 1 to [`MAX_CHUNK_BYTES`](super::MAX_CHUNK_BYTES) bytes.
    ///
    /// # Errors
    /// [`StorageError::Refused`] for another size, or an I/O error, after which the writer cannot
    /// be used.
    pub fn write_chunk(&mut self, content: &[u8]) -> Result<(), StorageError> {
        encode_chunk(self.position.chunks, content, &mut self.buffer)?;
        self.write_buffer()?;
        self.position.chunks += 1;
        self.position.bytes += content.len() as u64;
        Ok(())
    }

    /// The size of all chunks so far in bytes.
    pub fn content_bytes(&self) -> u64 {
        self.position.bytes
    }

    /// The present end of the file.
    pub fn position(&self) -> WriterPosition {
        self.position.clone()
    }

    /// Discards the chunks that were written after `position`.
    ///
    /// # Errors
    /// An I/O error, after which the writer cannot be used.
    pub fn rewind(&mut self, position: WriterPosition) -> Result<(), StorageError> {
        if let Some(draft) = &mut self.draft {
            draft.rewind(position.length)?;
        }
        let truncated = self.folder.files.truncate(&self.file, position.length);
        truncated.map_err(StorageError::io("truncate", &self.temp))?;
        self.position = position;
        Ok(())
    }

    fn write_trailer(&mut self) -> Result<(), StorageError> {
        let sha256 = std::mem::take(&mut self.position.sha256).finalize().into();
        let trailer = Trailer {
            chunks: self.position.chunks,
            bytes: self.position.bytes,
            sha256,
        };
        self.folder
            .files
            .write(&self.file, &trailer.encode())
            .map_err(StorageError::io("write", &self.temp))
    }

    /// Completes the file and renames it, durably. Replaces a file with the same last log id, and
    /// deletes the oldest one if there are too many.
    ///
    /// # Errors
    /// [`StorageError::Superseded`] or an I/O error. The other snapshots are not changed then.
    pub fn finish(mut self) -> Result<SnapshotFile, StorageError> {
        self.write_trailer()?;
        failpoint::crash_at(self.kind.before_publish());
        let folder = Arc::clone(&self.folder);
        let generation = folder.generation.lock();
        if *generation != self.generation {
            return Err(StorageError::Superseded);
        }
        if self.kind == Kind::Temporary {
            let file = SnapshotFile::open_verified(&self.temp)?;
            if let Some(draft) = &self.draft {
                draft.complete(file.clone())?;
            }
            return Ok(file);
        }
        publish(&*self.folder.files, &self.file, &self.temp, &self.dest)?;
        failpoint::crash_at("snapshot-after-publish");
        let snapshot = SnapshotFile::open_verified(&self.dest)?;
        self.folder.add(snapshot.clone());
        Ok(snapshot)
    }

    fn write_buffer(&mut self) -> Result<(), StorageError> {
        self.folder
            .files
            .write(&self.file, &self.buffer)
            .map_err(StorageError::io("write", &self.temp))?;
        self.position.sha256.update(&self.buffer);
        self.position.length += self.buffer.len() as u64;
        if let Some(draft) = &self.draft {
            draft.show(self.position.length)?;
        }
        self.unsynced += self.buffer.len() as u64;
        if self.unsynced >= SYNC_BYTES {
            self.folder
                .files
                .sync(&self.file)
                .map_err(StorageError::io("sync", &self.temp))?;
            self.unsynced = 0;
        }
        Ok(())
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        // The file is already renamed if the writer was finished. If it cannot be deleted now, it
        // is deleted at the next start.
        let _ = remove(&*self.folder.files, &self.temp);
    }
}

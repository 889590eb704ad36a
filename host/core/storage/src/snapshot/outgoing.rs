//! Lets a sender read a snapshot file while the file is still being written.
//!
//! The size and the sha256 of such a *draft* are not known yet. It goes by a provisional id, with an estimated size and a
//! random checksum. Equal ids still mean equal bytes, because a writer that discards bytes takes a new id.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use tokio::sync::watch;

use super::{SnapshotFile, SnapshotId};
use crate::{StorageError, random_secret};
use rkv_wire::LogId;

/// The bytes that can be sent.
#[derive(Debug, Clone)]
struct Written {
    /// Stays provisional when a draft is completed, so that its transfer can still be resumed.
    id: SnapshotId,
    content: Content,
}

#[derive(Debug, Clone)]
enum Content {
    Draft { file: Arc<File>, length: u64 },
    Complete(SnapshotFile),
}

impl Written {
    fn file_id(&self) -> Option<SnapshotId> {
        match &self.content {
            Content::Draft { .. } => None,
            Content::Complete(file) => Some(file.id()),
        }
    }

    fn has_id(&self, id: SnapshotId) -> bool {
        self.id == id || self.file_id() == Some(id)
    }

    fn length(&self) -> u64 {
        match &self.content {
            Content::Draft { length, .. } => *length,
            Content::Complete(file) => file.size(),
        }
    }

    fn read(&self, offset: u64, max_bytes: usize) -> io::Result<Vec<u8>> {
        let wanted = self.length().saturating_sub(offset).min(max_bytes as u64);
        let mut bytes = vec![0; wanted as usize];
        match &self.content {
            Content::Draft { file, .. } => file.read_exact_at(&mut bytes, offset)?,
            Content::Complete(file) => {
                if file.read_at(offset, &mut bytes)? < bytes.len() {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
        }
        Ok(bytes)
    }
}

/// The writing end of an [`OutgoingSnapshot`], for [`SnapshotWriter::share`](super::SnapshotWriter::share). If a writer
/// gives up, another one may take its place. The snapshot fails if all clones are dropped before it is complete.
#[derive(Debug, Clone)]
pub struct SnapshotFeed(watch::Sender<Option<Written>>);

/// The file of one writer, as the readers of a feed see it.
#[derive(Debug)]
pub(super) struct Draft {
    feed: SnapshotFeed,
    id: SnapshotId,
    file: Arc<File>,
}

impl Draft {
    pub(super) fn new(
        feed: SnapshotFeed,
        file: Arc<File>,
        last_log_id: Option<LogId>,
        estimated_size: u64,
    ) -> Result<Self, StorageError> {
        let id = SnapshotId {
            last_log_id,
            size: estimated_size,
            checksum: random_secret()?.0,
        };
        Ok(Self { feed, id, file })
    }

    /// Shows the first `length` bytes of the file. Fails if all readers are gone.
    pub(super) fn show(&self, length: u64) -> Result<(), StorageError> {
        let file = Arc::clone(&self.file);
        self.publish(Content::Draft { file, length })
    }

    /// Takes a new id. Must be called before the bytes after `length` are discarded.
    pub(super) fn rewind(&mut self, length: u64) -> Result<(), StorageError> {
        self.id.checksum = random_secret()?.0;
        self.show(length)
    }

    pub(super) fn complete(&self, file: SnapshotFile) -> Result<(), StorageError> {
        self.publish(Content::Complete(file))
    }

    fn publish(&self, content: Content) -> Result<(), StorageError> {
        let id = self.id;
        let sent = self.feed.0.send(Some(Written { id, content }));
        sent.map_err(|_| StorageError::Refused("no node waits for the snapshot any more".into()))
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        self.feed.0.send_modify(|written| {
            written.take_if(|written| written.id == self.id && written.file_id().is_none());
        });
    }
}

/// A snapshot file for a peer, which may still be growing. Dropping it makes its writer fail.
#[derive(Debug)]
pub struct OutgoingSnapshot(watch::Receiver<Option<Written>>);

impl OutgoingSnapshot {
    /// A file that is complete.
    pub fn of(file: SnapshotFile) -> Self {
        let (id, content) = (file.id(), Content::Complete(file));
        Self(watch::channel(Some(Written { id, content })).1)
    }

    /// A file that has yet to be written, and the feed for its writer.
    pub fn with_feed() -> (Self, SnapshotFeed) {
        let (feed, written) = watch::channel(None);
        (Self(written), SnapshotFeed(feed))
    }

    /// Whether the file will never be complete.
    pub fn has_failed(&self) -> bool {
        self.0.has_changed().is_err() && self.0.borrow().is_none()
    }

    /// Waits for the first bytes, and returns their id, which may be provisional.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub async fn early_id(&self) -> Result<SnapshotId, StorageError> {
        self.wait(|written| Some(written?.id)).await
    }

    /// Waits until the file is complete, and returns the id with its true size and checksum.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub async fn final_id(&self) -> Result<SnapshotId, StorageError> {
        self.wait(|written| written?.file_id()).await
    }

    /// Waits for bytes at `offset` of the file `id`, and returns up to `max_bytes` of them, or none at the end of the file.
    /// `None` if the writer has discarded bytes: the transfer must start again, with a new id.
    ///
    /// # Errors
    /// If the file cannot be written or read.
    pub async fn read(
        &self,
        id: SnapshotId,
        offset: u64,
        max_bytes: usize,
    ) -> io::Result<Option<Vec<u8>>> {
        let current = |written: Option<&Written>| written.filter(|file| file.has_id(id)).cloned();
        let is_awaited = |file: &Written| file.length() <= offset && file.file_id().is_none();
        let readable = self.wait(|written| {
            Some(current(written)).filter(|current| !current.as_ref().is_some_and(is_awaited))
        });
        let Some(written) = readable.await? else {
            return Ok(None);
        };
        let bytes = tokio::task::spawn_blocking(move || written.read(offset, max_bytes)).await?;
        // The file may have been truncated during the read.
        let is_current = current(self.0.borrow().as_ref()).is_some();
        is_current.then_some(bytes).transpose()
    }

    async fn wait<T>(
        &self,
        find: impl Fn(Option<&Written>) -> Option<T>,
    ) -> Result<T, StorageError> {
        let mut written = self.0.clone();
        loop {
            let found = find(written.borrow_and_update().as_ref());
            if let Some(found) = found {
                return Ok(found);
            }
            written.changed().await.map_err(|_| {
                let reason = "the snapshot was not written: the log of this node has the reason";
                StorageError::Refused(reason.into())
            })?;
        }
    }
}

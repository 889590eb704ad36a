//! Backups: the state of this node in one file.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::node::{CatchUp, RaftNode, ReadError};
use rkv_machine::{MachineError, Provenance, Purpose, Shortage};
use rkv_storage::SnapshotFile;
use rkv_types::clock;
use rkv_types::{ClusterId, LogIndex};

/// Why no backup was written. Nothing was changed, and the request can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The read index could not be confirmed, or this node's state is not usable.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The disk of this node has no room for the file.
    #[error(transparent)]
    NoRoom(Shortage),

    /// This node could not write the file.
    #[error("the backup cannot be written: {0}")]
    Node(MachineError),
}

/// A backup on this node's disk. Clones share the file, which is deleted when the last one is dropped.
#[derive(Debug, Clone)]
pub struct BackupFile {
    file: SnapshotFile,
    cluster: ClusterId,
}

/// Writes backups.
#[derive(Debug, Clone)]
pub struct Backups {
    pub(super) node: Arc<RaftNode>,
    pub(super) catch_up: CatchUp,
}

impl Backups {
    /// Writes a backup of this node's state. Unless `is_stale`, it contains every write acknowledged before this
    /// call.
    ///
    /// # Errors
    /// Why no backup was written.
    pub async fn write(&self, is_stale: bool) -> Result<BackupFile, BackupError> {
        if !is_stale {
            self.catch_up.wait().await?;
        }
        // A node without a cluster has no state either.
        let local = &self.node.local;
        let cluster = local.cluster().ok_or(ReadError::NoModule)?;
        let provenance = Provenance {
            cluster,
            node: local.id,
            time_ms: clock::now_ms(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let file = match self
            .node
            .machines
            .write_snapshot(Purpose::Copy(Some(provenance)))
            .await
        {
            Ok(file) => file,
            Err(MachineError::Quarantined(reason)) => {
                return Err(ReadError::Quarantined(reason).into());
            }
            Err(MachineError::NoRoom(shortage)) => return Err(BackupError::NoRoom(shortage)),
            Err(error) => return Err(BackupError::Node(error)),
        };
        tracing::info!(backup = %file.id(), "wrote a backup");
        Ok(BackupFile { file, cluster })
    }
}

impl BackupFile {
    /// The index of the last entry that the backup covers.
    pub fn index(&self) -> Option<LogIndex> {
        self.file.meta().last_log_id.map(|id| id.index)
    }

    /// The cluster that was backed up.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The size of the file in bytes.
    pub fn size(&self) -> u64 {
        self.file.size()
    }

    /// Reads up to `bytes` bytes at `offset`.
    ///
    /// # Errors
    /// An error of the disk, or [`io::ErrorKind::UnexpectedEof`] at the end of the file.
    pub async fn read_at(&self, offset: u64, bytes: usize) -> io::Result<Bytes> {
        let file = self.file.clone();
        let read = move || {
            let mut buffer = vec![0; bytes];
            let filled = file.read_at(offset, &mut buffer)?;
            buffer.truncate(filled);
            Ok::<_, io::Error>(Bytes::from(buffer))
        };
        let piece = tokio::task::spawn_blocking(read).await??;
        if piece.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(piece)
    }
}

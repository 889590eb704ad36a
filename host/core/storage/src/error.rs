//! Errors of the stores, by what the caller can do about them.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rkv_types::{ClusterId, NodeId};

pub(super) const SYNC_DIRECTORY: &str = "sync directory";

/// Why an operation on the data directory failed.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// Another process uses the data directory.
    #[error(
        "data directory {} is used by another rkvd: stop it, or choose another --data-dir",
        dir.display()
    )]
    Locked {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory is not a data directory.
    #[error(
        "{} is not the data directory of a node: use the --data-dir of the node",
        dir.display()
    )]
    NoNode {
        /// The directory.
        dir: PathBuf,
    },
    /// A new node needs an empty directory.
    #[error("{} is not empty (it contains `{found}`): choose an empty or a new --data-dir, also for every other node of the new cluster", dir.display())]
    NotEmpty {
        /// The directory.
        dir: PathBuf,
        /// A file in it.
        found: String,
    },
    /// A new node needs a directory without a node.
    #[error(
        "{} is not empty: it has the `node.redb` of a node. Start that node if an earlier run of this command has created it. \
         Otherwise choose an empty or a new --data-dir, also for every other node of the new cluster",
        dir.display()
    )]
    HasNode {
        /// The directory.
        dir: PathBuf,
    },
    /// A restore into the directory was interrupted.
    #[error("the restore or migration into {} was not finished: run `rkvd restore` or `rkvd migrate` once more, or choose an empty --data-dir", dir.display())]
    Unfinished {
        /// The directory.
        dir: PathBuf,
    },
    /// A marker file exists, and its content is unknown.
    #[error(
        "cannot read the marker file {}, which may forbid this node to start: {source}. If the user that runs rkvd lacks access to the \
         file, grant access. Otherwise remove this node from its cluster, and start the node with a new --id, an empty --data-dir and \
         --join. If no other member is left, run `rkvd recover` on this node, and then delete the marker file",
        path.display()
    )]
    UnreadableMarker {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The data directory belongs to another node.
    #[error(
        "this data directory belongs to node {found}, not to node {wanted}: \
         start with --id {found}, or give node {wanted} a data directory of its own"
    )]
    OtherNode {
        /// The owner.
        found: NodeId,
        /// The node that was to be started.
        wanted: NodeId,
    },
    /// The data directory belongs to a node of another cluster.
    #[error(
        "this data directory belongs to cluster {found}, not to cluster {wanted}: \
         use an empty data directory and a new node id to join another cluster"
    )]
    OtherCluster {
        /// The cluster that it belongs to.
        found: ClusterId,
        /// The cluster that the node should join.
        wanted: ClusterId,
    },
    /// The arguments do not fit the state of the store. Nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// A peer's snapshot replaced the state while this snapshot of it was written. Start another
    /// one.
    #[error(
        "a peer's snapshot has replaced the state while this snapshot was written, so this snapshot is out of date"
    )]
    Superseded,
    /// A newer release wrote the data. Start that release or a newer one.
    #[error(
        "{what} has format {found}, and this rkvd reads formats up to {known}: \
         start the release that wrote it, or a newer one"
    )]
    NewerFormat {
        /// The file, or a part of it.
        what: String,
        /// Its format.
        found: u32,
        /// The newest format that this release reads.
        known: u32,
    },
    /// A development build from before the first release wrote the data.
    #[error(
        "{what} has format {found}, which no release of rkvd wrote: start with a new --data-dir"
    )]
    BeforeFirstRelease {
        /// The file, or a part of it.
        what: String,
        /// Its format.
        found: u32,
    },
    /// The data differs from what was written.
    #[error("{what} is damaged: {reason}")]
    Damaged {
        /// The file, or a part of it.
        what: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The file system returned an error.
    #[error("cannot {verb} {}: {source}", path.display())]
    Io {
        /// The operation.
        verb: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error.
        source: io::Error,
    },
    /// The database returned an error.
    #[error("cannot {verb}: {source}")]
    Database {
        /// The operation.
        verb: &'static str,
        /// The error.
        source: Box<redb::Error>,
    },
    /// A write to the log failed earlier, and the log accepts no more writes: what is on disk is
    /// only known after a restart.
    #[error("the log is closed since a write failed: {0}: repair the disk and restart the node")]
    Latched(Arc<StorageError>),
    /// The log was closed by a shutdown.
    #[error("the log is closed: this node is shutting down")]
    Closed,
}

impl StorageError {
    /// Whether a new file could not be written for lack of space, so that it can be written again later. Not so after a
    /// failed sync of a directory: the file may or may not be durable then.
    pub fn is_out_of_space(&self) -> bool {
        matches!(self, Self::Io { verb, source, .. } if *verb != SYNC_DIRECTORY && rkv_map::is_out_of_space(source))
    }

    pub(super) fn damaged(what: impl fmt::Display, reason: impl fmt::Display) -> Self {
        Self::Damaged {
            what: what.to_string(),
            reason: reason.to_string(),
        }
    }

    /// For `map_err`: adds the operation and the file to an I/O error.
    pub(super) fn io(verb: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        move |source| Self::Io { verb, path, source }
    }

    /// For `map_err`: adds the operation to an error of redb.
    pub(super) fn database<E: Into<redb::Error>>(verb: &'static str) -> impl FnOnce(E) -> Self {
        move |source| match source.into() {
            redb::Error::Corrupted(reason) => Self::damaged("node.redb", reason),
            source => Self::Database {
                verb,
                source: Box::new(source),
            },
        }
    }
}

impl From<rkv_wal::Error> for StorageError {
    fn from(error: rkv_wal::Error) -> Self {
        match error {
            rkv_wal::Error::Damaged { what, reason } => Self::Damaged { what, reason },
            rkv_wal::Error::LostCommit { path, frame } => {
                let reason = format!(
                    "its last write, frame {frame}, does not read back. Replace this node; if no other member is left, \
                     `rkvd recover` continues without that write"
                );
                Self::damaged(path.display(), reason)
            }
            rkv_wal::Error::NewerFormat { what, found, known } => {
                Self::NewerFormat { what, found, known }
            }
            rkv_wal::Error::Io { verb, path, source } => Self::Io { verb, path, source },
            error @ rkv_wal::Error::TooLarge(_) => Self::Refused(error.to_string()),
        }
    }
}

impl From<StorageError> for io::Error {
    /// openraft expects this type. The kind is preserved, so that a full disk can be recognised.
    fn from(error: StorageError) -> Self {
        let kind = match &error {
            StorageError::Io { source, .. } => source.kind(),
            StorageError::Database { source, .. } => match source.as_ref() {
                redb::Error::Io(source) => source.kind(),
                _ => io::ErrorKind::Other,
            },
            StorageError::Damaged { .. }
            | StorageError::NewerFormat { .. }
            | StorageError::BeforeFirstRelease { .. } => io::ErrorKind::InvalidData,
            _ => io::ErrorKind::Other,
        };
        Self::new(kind, error)
    }
}

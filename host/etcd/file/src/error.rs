//! Why a file cannot be read or written.

use std::io;

/// Why a file cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file is not as it was written.
    #[error("the file is damaged: {0}")]
    Damaged(String),
    /// The file was written by another program, or by a newer etcd.
    #[error("the file is not a database of etcd 3.4 to 3.7: {0}")]
    Foreign(String),
    /// The state that is exported is not a snapshot of the store.
    #[error("the state is not in the format of the key-value store: {0}")]
    NoStore(String),
    /// A file cannot be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The temporary map cannot be used.
    #[error(transparent)]
    Map(#[from] rkv_map::MapError),
}

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// The most bytes of a name that a message shows.
const SHOWN_BYTES: usize = 64;

impl Error {
    pub(crate) fn damaged(reason: impl ToString) -> Self {
        Self::Damaged(reason.to_string())
    }
}

/// A name from a file, quoted and shortened for a message of one line.
pub(crate) fn shown(name: &[u8]) -> String {
    format!("\"{}\"", name[..name.len().min(SHOWN_BYTES)].escape_ascii())
}

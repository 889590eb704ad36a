//! Why a map cannot be used.

use std::io;
use std::sync::Arc;

/// Why a map cannot be used. Specific to this node, so never the result of a command.
#[derive(Debug, Clone, thiserror::Error)]
pub enum MapError {
    /// The map's file is missing, cannot be read, or does not contain what was written.
    #[error("the state on disk is damaged: {0}")]
    Damaged(String),
    /// The map's file cannot be written.
    #[error("cannot write the state to the disk: {0}")]
    Unwritable(Arc<io::Error>),
}

impl MapError {
    pub(crate) fn damaged(reason: impl ToString) -> Self {
        Self::Damaged(reason.to_string())
    }

    pub(crate) fn out_of_order() -> Self {
        Self::damaged("its keys are out of order")
    }

    /// Converts an error that redb returned for a write.
    pub(crate) fn writing(error: impl Into<redb::Error>) -> Self {
        match error.into() {
            redb::Error::Io(error) => Self::from_io(error),
            error @ redb::Error::PreviousIo => io::Error::other(error.to_string()).into(),
            error => Self::damaged(error),
        }
    }

    /// redb reports a truncated file, or one that is not a redb database, as an I/O error.
    fn from_io(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => Self::damaged(error),
            _ => error.into(),
        }
    }
}

impl From<io::Error> for MapError {
    fn from(error: io::Error) -> Self {
        Self::Unwritable(Arc::new(error))
    }
}

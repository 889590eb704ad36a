use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

/// Why the log could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The content differs from what was written.
    #[error("{what} is damaged: {reason}")]
    Damaged {
        /// The file, or a part of it.
        what: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The last commit differs from what was written, and the rest of the log is intact.
    #[error("{} is damaged: frame {frame} does not read back, although it was stored completely", path.display())]
    LostCommit {
        /// The file.
        path: PathBuf,
        /// The number of the commit's frame.
        frame: u64,
    },
    /// A newer release wrote the file.
    #[error(
        "{what} has format {found}, and the newest known format is {known}: a newer release of rkv wrote the file"
    )]
    NewerFormat {
        /// The file, or a part of it.
        what: String,
        /// The format version that the file has.
        found: u32,
        /// The newest format that this version reads.
        known: u32,
    },
    /// A record or frame is larger than the format allows.
    #[error("{0} bytes are too many for one frame of the log")]
    TooLarge(usize),
    /// The file system returned an error.
    #[error("cannot {verb} {}: {source}", path.display())]
    Io {
        /// The operation.
        verb: &'static str,
        /// The file.
        path: PathBuf,
        /// The error.
        source: io::Error,
    },
}

impl Error {
    pub(crate) fn damaged(what: impl fmt::Display, reason: impl fmt::Display) -> Self {
        Self::Damaged {
            what: what.to_string(),
            reason: reason.to_string(),
        }
    }

    /// For `map_err`: adds the operation and the file to an I/O error.
    pub(crate) fn io(verb: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        move |source| Self::Io { verb, path, source }
    }
}

use std::fmt::{Debug, Display};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use super::Error;
use super::layout::Superblock;

/// The file that holds the log. Tests implement it to lose unsynced writes.
pub trait Storage: Debug + Send + Sync {
    /// The length of the file in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Fills `buffer` from `offset` on. Fails if the file ends before that.
    fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;
    /// Writes all of `data` at `offset`.
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()>;
    /// Sets the length of the file. New bytes are zero.
    fn set_len(&self, length: u64) -> io::Result<()>;
    /// Returns once all writes and the length are durable.
    fn sync(&self) -> io::Result<()>;
}

impl Storage for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(buffer, offset)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.write_all_at(data, offset)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        Self::set_len(self, length)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}

/// The file, and its superblock.
#[derive(Debug)]
pub(super) struct LogFile {
    pub(super) storage: Box<dyn Storage>,
    pub(super) superblock: Superblock,
    /// For errors.
    pub(super) path: PathBuf,
}

impl LogFile {
    pub(super) fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<(), Error> {
        let read = self.storage.read(offset, buffer);
        read.map_err(Error::io("read", &self.path))
    }

    pub(super) fn write(&self, offset: u64, data: &[u8]) -> Result<(), Error> {
        let written = self.storage.write(offset, data);
        written.map_err(Error::io("write", &self.path))
    }

    pub(super) fn sync(&self) -> Result<(), Error> {
        let synced = self.storage.sync();
        synced.map_err(Error::io("sync", &self.path))
    }

    pub(super) fn damaged(&self, reason: impl Display) -> Error {
        Error::damaged(self.path.display(), reason)
    }
}

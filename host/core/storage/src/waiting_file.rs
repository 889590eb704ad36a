//! The files of the log and of the database, whose writes wait while the disk is full. Neither could be used again after
//! a failed write.

use std::fs::File;
use std::io;

use rkv_map::{RoomWait, is_out_of_space};
use rkv_wal::Storage;

/// The disk space that the database keeps, in bytes. redb writes new pages whenever it opens a file, so a node could
/// otherwise not start on a full disk.
const DATABASE_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct WaitingFile<S> {
    pub(crate) file: S,
    pub(crate) name: &'static str,
    pub(crate) wait: RoomWait,
}

impl<S: Storage> Storage for WaitingFile<S> {
    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read(offset, buffer)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let write = || self.file.write(offset, data);
        self.wait.retry(self.name, is_out_of_space, write)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let set_len = || self.file.set_len(length);
        self.wait.retry(self.name, is_out_of_space, set_len)
    }

    /// Never repeated: after a failure it is unknown which data is durable.
    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}

/// The file of the database. Needs no file lock, because the data directory is locked.
#[derive(Debug)]
pub(crate) struct DatabaseFile(WaitingFile<File>);

impl DatabaseFile {
    pub(crate) fn new(file: File, wait: RoomWait) -> Self {
        let name = "node.redb";
        let opened = Self(WaitingFile { file, name, wait });
        opened.keep_space();
        opened
    }

    /// May fail on a full disk, and on some file systems. Writes then take their space as they need it.
    fn keep_space(&self) {
        let flags = rustix::fs::FallocateFlags::KEEP_SIZE;
        if let Err(error) = rustix::fs::fallocate(&self.0.file, flags, 0, DATABASE_BYTES) {
            tracing::debug!(%error, "cannot set disk space aside for node.redb");
        }
    }
}

impl redb::StorageBackend for DatabaseFile {
    fn len(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)?;
        // Truncating a file frees the space beyond its end.
        self.keep_space();
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    /// Every other call finds the disk full.
    #[derive(Debug, Default)]
    struct Crowded(AtomicBool);

    impl Crowded {
        fn call(&self) -> io::Result<()> {
            if self.0.fetch_xor(true, Ordering::Relaxed) {
                Ok(())
            } else {
                Err(io::ErrorKind::StorageFull.into())
            }
        }
    }

    impl Storage for Crowded {
        fn size(&self) -> io::Result<u64> {
            Ok(0)
        }

        fn read(&self, _: u64, _: &mut [u8]) -> io::Result<()> {
            Ok(())
        }

        fn write(&self, _: u64, _: &[u8]) -> io::Result<()> {
            self.call()
        }

        fn set_len(&self, _: u64) -> io::Result<()> {
            self.call()
        }

        fn sync(&self) -> io::Result<()> {
            self.call()
        }
    }

    #[test]
    fn on_a_full_disk_a_write_is_retried_but_a_sync_is_not() {
        let file = WaitingFile {
            file: Crowded::default(),
            name: "log.wal",
            wait: RoomWait::default(),
        };
        file.wait.set_enabled(true);
        file.set_len(1).unwrap();
        file.write(0, b"x").unwrap();
        file.sync().unwrap_err();
    }
}

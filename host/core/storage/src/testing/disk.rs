//! All of a node's storage on simulated disks, for the tests of other crates.

use std::sync::Arc;

use fastrand::Rng;

use super::{Fault, TestBackend, TestFiles, TestFolder};
use crate::{DataDir, Database, LogFile, StorageError};

/// The log's file grows by this many bytes. Small, because each simulated power failure copies the whole file.
const EXTENT_BYTES: u64 = 256 << 10;

/// The disk of a node. A power failure loses or tears unsynced writes.
#[derive(Debug)]
pub struct TestDisk {
    files: TestFiles,
    database: TestBackend,
    log: TestBackend,
    maps: TestFolder,
}

impl Default for TestDisk {
    fn default() -> Self {
        Self {
            files: TestFiles::new(),
            database: TestBackend::default(),
            log: TestBackend::holding(rkv_wal::new_file([1; 16], EXTENT_BYTES)),
            maps: TestFolder::default(),
        }
    }
}

impl TestDisk {
    /// Opens the data directory with its database and its log. The handles of the previous process
    /// must have been dropped.
    ///
    /// # Errors
    /// If they are damaged, or still open.
    pub fn open(&self) -> Result<(DataDir, Database, LogFile), StorageError> {
        let dir = self.files.data_dir("node")?;
        let database = Database::with_backend(self.database.clone())?;
        Ok((dir, database, LogFile::with_storage(self.log.clone())))
    }

    /// The folder of maps, for the present process.
    pub fn maps(&self) -> Arc<dyn rkv_map::Folder> {
        Arc::new(self.maps.clone())
    }

    /// Makes the file of each map fail for the current process, partway through the operation that
    /// follows the next `operations`.
    pub fn fail_maps_after(&self, operations: usize) {
        self.maps.arm(operations, Fault::Power);
    }

    /// Makes the disk full for the current process after `operations` operations, counted for each
    /// map and for the other files. The log and the database can still be written, as if they used
    /// the reserve.
    pub fn fill_after(&self, operations: usize) {
        self.maps.arm(operations, Fault::Full);
        self.files.arm(operations, Fault::Full);
    }

    /// Sets the free space that is reported to the current process, in bytes. `None` restores the
    /// default.
    pub fn report_free(&self, bytes: Option<u64>) {
        self.maps.report_free(bytes);
    }

    /// Kills the process, and returns a copy of this disk as a power failure would leave it.
    pub fn copy(&mut self, seed: u64) -> Self {
        let mut copy = Self {
            files: self.files.clone(),
            database: self.database.clone(),
            log: self.log.clone(),
            maps: self.maps.clone(),
        };
        copy.power_failure(seed);
        self.kill();
        copy
    }

    /// This disk with the log of another one.
    #[must_use]
    pub fn with_log_of(self, other: Self) -> Self {
        let log = other.log;
        Self { log, ..self }
    }

    /// Kills the process: its open handles can no longer write. The next process sees all writes,
    /// synced or not.
    pub fn kill(&mut self) {
        self.files = self.files.kill();
        self.database = self.database.kill();
        self.log = self.log.kill();
        self.maps = self.maps.kill();
    }

    /// Kills the process, and keeps a random part of the unsynced writes, chosen by `seed`.
    pub fn power_failure(&mut self, seed: u64) {
        self.kill();
        let rng = &mut Rng::with_seed(seed);
        self.files = self.files.power_failure(rng);
        self.database = TestBackend::holding(self.database.power_failure(rng));
        self.log = TestBackend::holding(self.log.power_failure(rng));
        self.maps = self.maps.power_failure(rng);
    }
}

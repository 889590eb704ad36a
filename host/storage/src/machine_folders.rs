//! What a node stores for each state machine beside the main one: the state from before its last activation, and its
//! crash record.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::data_dir::{CRASHES, create_private};
use super::files::Files;
use super::{CrashRecord, DataDir, SnapshotStore, StorageError};
use rkv_types::LogIndex;

/// The folders of the state machines, named by the log index at which each was added. Names of machines can be used again.
#[derive(Debug, Clone)]
pub struct MachineFolders {
    path: PathBuf,
    files: Arc<dyn Files>,
    /// The last entry in the log when the process started.
    last: Option<LogIndex>,
}

impl MachineFolders {
    /// The folders in a data directory. `last` is the last entry in its log.
    pub fn new(dir: &DataDir, last: Option<LogIndex>) -> Self {
        Self {
            path: dir.machines(),
            files: dir.files.clone(),
            last,
        }
    }

    /// Opens the folder of the machine that was added at `since`, or creates it.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn open(&self, since: LogIndex) -> Result<(SnapshotStore, CrashRecord), StorageError> {
        let path = self.path.join(since.to_string());
        create_private(&*self.files, &path)?;
        let crashes = CrashRecord::open_at(path.join(CRASHES), self.last)?;
        Ok((SnapshotStore::open_at(self.files.clone(), path)?, crashes))
    }

    /// Deletes the folders of machines that were added up to the entry `upto` and are not among `machines`. Later ones
    /// stay, because a node that replays its log needs their crash records.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn retain(
        &self,
        machines: &BTreeSet<LogIndex>,
        upto: LogIndex,
    ) -> Result<(), StorageError> {
        let entries = match fs::read_dir(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries.map_err(StorageError::io("list", &self.path))?,
        };
        for entry in entries {
            let path = entry.map_err(StorageError::io("list", &self.path))?.path();
            let since = path.file_name().and_then(OsStr::to_str);
            let since = since.and_then(|name| name.parse().ok());
            if since.is_some_and(|since: LogIndex| since <= upto && !machines.contains(&since)) {
                fs::remove_dir_all(&path).map_err(StorageError::io("delete", &path))?;
            }
        }
        Ok(())
    }
}

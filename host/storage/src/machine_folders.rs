//! What a node stores for each state machine beside the main one: its crash record.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::data_dir::{CRASHES, create_private};
use super::files::{Files, remove};
use super::snapshot::PREVIOUS_EXTENSION;
use super::{CrashRecord, DataDir, StorageError};
use rkv_types::LogIndex;

/// The folders of the state machines, named by the log index at which each was added. Names of machines can be used again.
#[derive(Debug, Clone)]
pub struct MachineFolders {
    path: PathBuf,
    /// The crash record of the main one, which has no folder.
    of_main: PathBuf,
    files: Arc<dyn Files>,
    /// The last entry in the log when the process started.
    last: Option<LogIndex>,
}

impl MachineFolders {
    /// The folders in a data directory. `last` is the last entry in its log.
    pub fn new(dir: &DataDir, last: Option<LogIndex>) -> Self {
        Self {
            path: dir.machines(),
            of_main: dir.crash_record(),
            files: dir.files.clone(),
            last,
        }
    }

    /// Opens the crash record of the machine that was added at `since`, or creates it. 0 stands for the main one.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn crash_record(&self, since: LogIndex) -> Result<CrashRecord, StorageError> {
        if since == 0 {
            return CrashRecord::open_at(self.of_main.clone(), self.last);
        }
        let folder = self.path.join(since.to_string());
        create_private(&*self.files, &folder)?;
        for entry in fs::read_dir(&folder).map_err(StorageError::io("list", &folder))? {
            let path = entry.map_err(StorageError::io("list", &folder))?.path();
            if path.extension() == Some(OsStr::new(PREVIOUS_EXTENSION)) {
                remove(&*self.files, &path)?;
            }
        }
        CrashRecord::open_at(folder.join(CRASHES), self.last)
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

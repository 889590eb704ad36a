//! The folder of each machine except `main`. It contains the machine's crash record.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::crash_record::{read_note, write_note};
use super::data_dir::{CRASHES, create_private};
use super::files::{Files, remove};
use super::own_files::Place;
use super::snapshot::PREVIOUS_EXTENSION;
use super::{CrashRecord, DataDir, StorageError};
use rkv_map::RoomWait;
use rkv_types::LogIndex;

/// The folders of the machines. Each is named by the log index at which its machine was added,
/// because machine names can be reused.
#[derive(Debug, Clone)]
pub struct MachineFolders {
    path: PathBuf,
    /// The crash record of `main`, which has no folder.
    of_main: PathBuf,
    files: Arc<dyn Files>,
    room_wait: RoomWait,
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
            room_wait: dir.room_wait(),
            last,
        }
    }

    /// Opens or creates the crash record of the machine that was added at index `since`. 0 stands
    /// for `main`.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn crash_record(&self, since: LogIndex) -> Result<CrashRecord, StorageError> {
        let open = || self.open_crash_record(since);
        self.room_wait
            .retry(CRASHES, StorageError::is_out_of_space, open)
    }

    /// Keeps less than 64 KiB in the crash record of a machine, instead of the last note. Durable on return.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn set_note(&self, since: LogIndex, note: &[u8]) -> Result<(), StorageError> {
        write_note(&self.crash_record_path(since), note)
    }

    /// The bytes of [`Self::set_note`].
    pub fn note(&self, since: LogIndex) -> Option<Vec<u8>> {
        read_note(&self.crash_record_path(since))
    }

    fn crash_record_path(&self, since: LogIndex) -> PathBuf {
        match since {
            0 => self.of_main.clone(),
            since => self.path.join(since.to_string()).join(CRASHES),
        }
    }

    fn open_crash_record(&self, since: LogIndex) -> Result<CrashRecord, StorageError> {
        if since == 0 {
            return CrashRecord::open_at(self.of_main.clone(), self.last);
        }
        let folder = self.path.join(since.to_string());
        create_private(&*self.files, &folder)?;
        for path in Place::Machine.list_with(&folder, PREVIOUS_EXTENSION)? {
            remove(&*self.files, &path)?;
        }
        CrashRecord::open_at(folder.join(CRASHES), self.last)
    }

    /// Deletes the folders of machines that were added up to the entry `upto` and are not among
    /// `machines`. Folders of later machines stay, because a node that replays its log needs their
    /// crash records. A folder that contains foreign files stays too.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn retain(
        &self,
        machines: &BTreeSet<LogIndex>,
        upto: LogIndex,
    ) -> Result<(), StorageError> {
        for folder in Place::Machines.list(&self.path)? {
            let name = folder.file_name().and_then(OsStr::to_str);
            let is_removed = |since: LogIndex| {
                name == Some(&since.to_string()) && since <= upto && !machines.contains(&since)
            };
            let since = name.and_then(|name| name.parse().ok());
            if !since.is_some_and(is_removed) {
                continue;
            }
            for path in Place::Machine.list(&folder)? {
                fs::remove_file(&path).map_err(StorageError::io("delete", &path))?;
            }
            match fs::remove_dir(&folder) {
                Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
                removed => removed.map_err(StorageError::io("delete", &folder))?,
            }
        }
        Ok(())
    }
}

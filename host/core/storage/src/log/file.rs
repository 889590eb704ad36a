use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};

use crate::data_dir::LOST_VOTES;
use crate::files::{Files, create, publish, remove, sync_parent};
use crate::waiting_file::WaitingFile;
use crate::{DataDir, Database, StorageError, random_bytes};
use rkv_wal::{Frame, Storage, Wal, new_file};

/// The log's file grows by this many bytes.
const EXTENT_BYTES: u64 = 4 << 20;

/// The file of a log that is not open yet.
#[derive(Debug)]
pub struct LogFile {
    storage: Box<dyn Storage>,
    path: PathBuf,
    may_lose_commit: bool,
}

impl LogFile {
    /// Opens the log file of a data directory, or creates it if the node is new.
    ///
    /// # Errors
    /// [`StorageError::Damaged`] if the file is missing and the node is not new, or an I/O error.
    pub fn open(dir: &DataDir, database: &Database) -> Result<Self, StorageError> {
        let file = WaitingFile {
            file: Self::find(&*dir.files, &dir.log(), database)?,
            name: "log.wal",
            wait: dir.room_wait(),
        };
        Ok(Self::new(file, dir.log()))
    }

    #[cfg(test)]
    pub(crate) fn open_in(
        files: &dyn Files,
        path: &Path,
        database: &Database,
    ) -> Result<Self, StorageError> {
        let file = Self::find(files, path, database)?;
        Ok(Self::new(file, path.to_owned()))
    }

    fn find(files: &dyn Files, path: &Path, database: &Database) -> Result<File, StorageError> {
        if !path.try_exists().map_err(StorageError::io("find", path))? {
            if database.identity()?.is_some() {
                let reason = format!("it is gone, and {LOST_VOTES}");
                return Err(StorageError::damaged(path.display(), reason));
            }
            create_log(files, path, None)?;
        }
        // An earlier process may have been killed between the rename and this sync.
        sync_parent(files, path)?;
        open_file(path)
    }

    pub(crate) fn new(storage: impl Storage + 'static, path: PathBuf) -> Self {
        Self {
            storage: Box::new(storage),
            path,
            may_lose_commit: false,
        }
    }

    /// Accepts the log without its last commit if that commit is damaged. Only a recovery may do so, because the commit may
    /// have been acknowledged.
    #[must_use]
    pub fn salvaging(self) -> Self {
        Self {
            may_lose_commit: true,
            ..self
        }
    }

    pub(crate) fn into_wal(self) -> Result<Wal, StorageError> {
        Ok(if self.may_lose_commit {
            Wal::salvage(self.storage, self.path)?
        } else {
            Wal::open(self.storage, self.path)?
        })
    }

    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn with_storage(storage: impl Storage + 'static) -> Self {
        Self::new(storage, PathBuf::from("log.wal"))
    }
}

/// Creates the log file at `path`, with the changes in `first` if there are any. Durable on return.
pub(crate) fn create_log(
    files: &dyn Files,
    path: &Path,
    first: Option<&mut Frame>,
) -> Result<(), StorageError> {
    let temp = path.with_extension("tmp");
    remove(files, &temp)?;
    let file = create(files, &temp)?;
    files
        .write(&file, &new_file(random_bytes()?, EXTENT_BYTES))
        .map_err(StorageError::io("write", &temp))?;
    if let Some(first) = first {
        Wal::open(Box::new(open_file(&temp)?), temp.clone())?.commit(first)?;
    }
    publish(files, &file, &temp, path)
}

/// Opens the log file at `path` for writing.
pub(crate) fn open_file(path: &Path) -> Result<File, StorageError> {
    let file = OpenOptions::new().read(true).write(true).open(path);
    file.map_err(StorageError::io("open", path))
}

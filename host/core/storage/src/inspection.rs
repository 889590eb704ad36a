//! Reads a data directory without changing it, while no node uses it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::data_dir::LOST_VOTES;
use super::log::{decode_entry, from_wal_id, from_wal_vote};
use super::markers::Recorded;
use super::own_files::Place;
use super::{DataDir, Database, Identity, LogFile, LogLimits, LogStore, StorageError, TrapLedger};
use rkv_wire::{Entry, LogId, Vote};

/// A locked data directory.
#[derive(Debug)]
pub struct Inspection {
    dir: DataDir,
    is_salvaging: bool,
}

/// The content of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogSummary {
    /// The last vote.
    pub vote: Option<Vote>,
    /// The last entry known to be committed. Later ones may be committed, too.
    pub committed: Option<LogId>,
    /// The last purged entry.
    pub purged: Option<LogId>,
    /// The first entry.
    pub first: Option<LogId>,
    /// The last entry, which may be purged.
    pub last: Option<LogId>,
    /// Whether an incomplete commit follows the last entry, as after a crash.
    pub is_torn: bool,
    /// Whether the last commit was complete and is damaged. Only after [`Inspection::salvaging`].
    pub has_lost_commit: bool,
}

impl Inspection {
    /// Locks the directory at `path`.
    pub fn open(path: &Path) -> Result<Self, StorageError> {
        let dir = DataDir::inspect(path)?;
        Ok(Self {
            dir,
            is_salvaging: false,
        })
    }

    /// Reads the log as [`LogFile::salvaging`] does.
    #[must_use]
    pub fn salvaging(self) -> Self {
        Self {
            is_salvaging: true,
            ..self
        }
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Reads the marker files that the node has written.
    pub fn recorded(&self) -> Result<Recorded, StorageError> {
        self.dir.markers().read()
    }

    /// The directory, still locked, for changes.
    pub fn into_dir(self) -> DataDir {
        self.dir
    }

    /// The node's identity, and the number of trapped commands. Checks the whole database.
    pub fn identity(&self) -> Result<(Option<Identity>, usize), StorageError> {
        self.dir.check_complete()?;
        let path = self.dir.database();
        if !path.try_exists().map_err(StorageError::io("find", &path))? {
            return Ok((None, 0));
        }
        let database = Database::open_copy(&path)?;
        let identity = database.identity()?;
        let traps = TrapLedger::open(database)?;
        Ok((identity, traps.len()))
    }

    /// Whether the directory has a log, and a database that is not [current](Database::is_current). A start reports a database
    /// that cannot be read.
    pub fn may_have_old_log(&self) -> bool {
        let database = Database::open_copy(&self.dir.database());
        let is_current = database.and_then(|database| database.is_current());
        self.dir.log().exists() && matches!(is_current, Ok(false))
    }

    /// Copies the files from which the node computes its state. The copy is not synced.
    pub fn copy_to(&self, copy: &DataDir) -> Result<(), StorageError> {
        let dir = &self.dir;
        let mut files = vec![dir.database(), dir.log()];
        files.extend(Some(dir.crash_record()).filter(|record| record.exists()));
        files.extend(self.snapshots()?.into_iter().chain(self.modules()?));
        files.extend(Place::Maps.list(&dir.maps())?);
        for machine in Place::Machines.list(&dir.machines())? {
            files.extend(Place::Machine.list(&machine)?);
        }
        files.iter().try_for_each(|file| {
            let target = copy
                .path()
                .join(file.strip_prefix(dir.path()).unwrap_or(file));
            let created = target.parent().map_or(Ok(()), fs::create_dir_all);
            // Not `fs::copy`, which would keep a file read-only.
            let copied = created
                .and_then(|()| io::copy(&mut File::open(file)?, &mut File::create_new(&target)?));
            copied.map(drop).map_err(StorageError::io("copy", file))
        })
    }

    /// The files of the [kept backups](crate::KeptBackups).
    pub fn kept_backups(&self) -> Result<Vec<PathBuf>, StorageError> {
        Place::Kept.list_with(&self.dir.kept(), "rkv")
    }

    /// The size of the log file in bytes, including unused space.
    pub fn log_bytes(&self) -> u64 {
        self.dir.log().metadata().map_or(0, |file| file.len())
    }

    fn log_file(&self) -> Result<LogFile, StorageError> {
        let path = self.dir.log();
        let file = File::open(&path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => {
                StorageError::damaged(path.display(), format!("it is gone, and {LOST_VOTES}"))
            }
            _ => StorageError::io("open", &path)(error),
        })?;
        let file = LogFile::new(file, path);
        Ok(if self.is_salvaging {
            file.salvaging()
        } else {
            file
        })
    }

    /// A copy of the database in memory, and the log for reading only.
    pub fn stores(&self) -> Result<(Database, LogStore), StorageError> {
        let database = Database::open_copy(&self.dir.database())?;
        Ok((
            database,
            LogStore::open(self.log_file()?, LogLimits::DEFAULT)?,
        ))
    }

    /// Reads and checks the whole log. Calls `on_entry` for each entry.
    pub fn log(&self, mut on_entry: impl FnMut(&Entry)) -> Result<LogSummary, StorageError> {
        let wal = self.log_file()?.into_wal()?;
        let state = wal.state();
        let purged = state.purged.map(from_wal_id);
        let (mut first, mut last) = (None, purged);
        for stored in wal.reader().lock().entries(0) {
            let (index, stored) = stored?;
            let (entry, _) = decode_entry(index, &stored)?;
            first.get_or_insert(entry.log_id);
            last = Some(entry.log_id);
            on_entry(&entry);
        }
        Ok(LogSummary {
            vote: state.vote.map(from_wal_vote),
            committed: state.committed.map(from_wal_id),
            purged,
            first,
            last,
            is_torn: wal.has_torn_frame()?,
            has_lost_commit: wal.expect_whole().is_err(),
        })
    }

    /// The files that rkv has created in the snapshot folder.
    pub fn snapshots(&self) -> Result<Vec<PathBuf>, StorageError> {
        Place::Snapshots.list(&self.dir.snapshots())
    }

    /// The folder of maps.
    pub fn maps(&self) -> PathBuf {
        self.dir.maps()
    }

    /// The files that rkv has created in the module folder.
    pub fn modules(&self) -> Result<Vec<PathBuf>, StorageError> {
        Place::Modules.list(&self.dir.modules())
    }
}

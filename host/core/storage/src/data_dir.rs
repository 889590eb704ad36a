//! The data directory, and the name of everything in it.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rkv_map::RoomWait;

use super::error::SYNC_DIRECTORY;
use super::files::{Files, OsFiles};
use super::own_files::Place;
use super::{Markers, StorageError};

/// Why a node whose log is missing must not start, and what to do.
pub(super) const LOST_VOTES: &str = "the node has forgotten its votes: remove this node from the \
    cluster and start it anew, with a new --id and an empty --data-dir";

pub(super) const LOCK: &str = "LOCK";

/// The file name of a crash record.
pub(super) const CRASHES: &str = "crashes";

/// A data directory, locked until the value is dropped.
///
/// ```text
/// DIR/                 mode 0700, because it contains user data
///   LOCK               locked by the process that uses the directory, otherwise empty
///   node.redb          identity, trapped commands (schema.rs)
///   log.wal            log entries, vote, committed and purged index (rkv-wal)
///   crashes            log entries at which the process died (crash_record.rs)
///   RESTORING, ...     keep a node from starting (markers.rs)
///   *.tmp              a file that is being created
///   snapshots/         the newest snapshots (snapshot/store.rs)
///   modules/           modules, named by their sha256 (module_store.rs)
///   maps/              the state of each stored machine (rkv-map)
///   machines/          a folder for each state machine beside the main one (machine_folders.rs)
///   cache/             compiled modules, may be deleted at any time
/// ```
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    pub(super) files: Arc<dyn Files>,
    room_wait: RoomWait,
    /// The system releases the locks when the process ends.
    _locks: Vec<File>,
}

impl DataDir {
    /// Opens the data directory at `path`. Creates it if it does not exist.
    ///
    /// # Errors
    /// [`StorageError::Locked`], [`StorageError::Damaged`] if files are missing, or an I/O error.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, StorageError> {
        Self::open_in(Arc::new(OsFiles), path.as_ref())
    }

    pub(super) fn open_in(files: Arc<dyn Files>, path: &Path) -> Result<Self, StorageError> {
        let dir = Self::lock(files, path)?;
        dir.create_folders()?;
        dir.check_complete()?;
        if dir.markers().is_restoring() {
            dir.markers().end_restore()?;
        }
        Ok(dir)
    }

    /// Opens an existing directory for reading. Changes nothing in it.
    ///
    /// # Errors
    /// [`StorageError::NoNode`], or as [`DataDir::open`].
    pub fn inspect(path: impl AsRef<Path>) -> Result<Self, StorageError> {
        let path = path.as_ref();
        let has = |name| path.join(name).is_file();
        if ![LOCK, "node.redb", "log.wal"].into_iter().any(has) {
            return Err(match path.read_dir() {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    StorageError::io("open", path)(error)
                }
                _ => StorageError::NoNode { dir: path.into() },
            });
        }
        let mut options = OpenOptions::new();
        Ok(Self {
            _locks: lock_dir(path, has(LOCK).then_some(&*options.read(true)))?,
            path: path.to_path_buf(),
            files: Arc::new(OsFiles),
            room_wait: RoomWait::default(),
        })
    }

    /// Opens a directory for temporary use, and deletes whatever an earlier use has left in it.
    ///
    /// # Errors
    /// [`StorageError::Locked`], or an I/O error.
    pub fn empty(path: &Path) -> Result<Self, StorageError> {
        let unused = Self::lock(Arc::new(OsFiles), path)?;
        std::fs::remove_dir_all(path).map_err(StorageError::io("delete", path))?;
        drop(unused);
        Self::open(path)
    }

    /// Creates the directory if it does not exist, and locks it.
    pub(super) fn lock(files: Arc<dyn Files>, path: &Path) -> Result<Self, StorageError> {
        create_private(&*files, path)?;
        let mut options = OpenOptions::new();
        let options = options.write(true).create(true).truncate(false);
        Ok(Self {
            _locks: lock_dir(path, Some(options))?,
            path: path.to_path_buf(),
            files,
            room_wait: RoomWait::default(),
        })
    }

    /// Creates the folders that are missing.
    pub fn create_folders(&self) -> Result<(), StorageError> {
        for folder in [self.snapshots(), self.modules(), self.maps(), self.cache()] {
            create_private(&*self.files, &folder)?;
        }
        Ok(())
    }

    /// Fails if the database is missing but other files are there. A node without its votes and
    /// entries could help to elect a leader that lacks acknowledged entries.
    pub(super) fn check_complete(&self) -> Result<(), StorageError> {
        let database = self.database();
        let new = || {
            let new = !self.log().exists()
                && !self.markers().is_restoring()
                && Place::Snapshots.list(&self.snapshots())?.is_empty()
                && Place::Modules.list(&self.modules())?.is_empty();
            Ok::<_, StorageError>(new)
        };
        if !database.exists() && !new()? {
            if self.markers().is_restoring() || self.unfinished_database().exists() {
                let dir = self.path.clone();
                return Err(StorageError::Unfinished { dir });
            }
            let reason = format!("it is gone, and {LOST_VOTES}");
            return Err(StorageError::damaged(database.display(), reason));
        }
        Ok(())
    }

    /// Decides whether the log, the database and the modules wait on a full disk. Dropping the directory ends all waits.
    pub fn room_wait(&self) -> RoomWait {
        self.room_wait.clone()
    }

    /// The files and folders that take the node's disk space.
    pub fn contents(&self) -> Vec<PathBuf> {
        vec![
            self.log(),
            self.database(),
            self.maps(),
            self.snapshots(),
            self.modules(),
            self.cache(),
            self.kept(),
        ]
    }

    /// The folder of [`KeptBackups`](crate::KeptBackups). It exists only once the node has kept a backup.
    pub(super) fn kept(&self) -> PathBuf {
        self.path.join("kept")
    }

    /// The directory itself.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The database.
    pub fn database(&self) -> PathBuf {
        self.path.join("node.redb")
    }

    /// The database while it is being created.
    pub(super) fn unfinished_database(&self) -> PathBuf {
        self.database().with_extension("tmp")
    }

    /// The files that keep a node from starting.
    pub fn markers(&self) -> Markers {
        Markers::new(Arc::clone(&self.files), &self.path)
    }

    /// The log.
    pub fn log(&self) -> PathBuf {
        self.path.join("log.wal")
    }

    /// The crash record of the main state machine.
    pub(super) fn crash_record(&self) -> PathBuf {
        self.path.join(CRASHES)
    }

    /// The folder of maps.
    pub fn maps(&self) -> PathBuf {
        self.path.join("maps")
    }

    /// The folder of snapshots.
    pub fn snapshots(&self) -> PathBuf {
        self.path.join("snapshots")
    }

    /// The parent of the folders of all machines except `main`.
    pub(super) fn machines(&self) -> PathBuf {
        self.path.join("machines")
    }

    /// The folder of modules.
    pub fn modules(&self) -> PathBuf {
        self.path.join("modules")
    }

    /// The folder of compiled modules, which may be deleted.
    pub fn cache(&self) -> PathBuf {
        self.path.join("cache")
    }
}

impl Drop for DataDir {
    fn drop(&mut self) {
        self.room_wait.set_enabled(false);
    }
}

/// Locks the directory `path` itself, since its file `LOCK` may have been deleted. With `options`,
/// also opens and locks that file, because earlier releases and some network file systems support
/// only that lock.
fn lock_dir(path: &Path, options: Option<&OpenOptions>) -> Result<Vec<File>, StorageError> {
    let locked = || StorageError::Locked { dir: path.into() };
    let dir = File::open(path).map_err(StorageError::io("open", path))?;
    if let Err(TryLockError::WouldBlock) = dir.try_lock() {
        return Err(locked());
    }
    let Some(options) = options else {
        return Ok(vec![dir]);
    };
    let lock_path = path.join(LOCK);
    let lock = options
        .open(&lock_path)
        .map_err(StorageError::io("open", &lock_path))?;
    match lock.try_lock() {
        Ok(()) => Ok(vec![dir, lock]),
        Err(TryLockError::WouldBlock) => Err(locked()),
        Err(TryLockError::Error(error)) => Err(StorageError::io("lock", &lock_path)(error)),
    }
}

/// Creates a directory and its missing parents.
pub(super) fn create_private(files: &dyn Files, path: &Path) -> Result<(), StorageError> {
    let parent = match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => return Ok(()),
    };
    let found = path.is_dir();
    if !found {
        create_private(files, parent)?;
        files
            .create_dir(path)
            .map_err(StorageError::io("create directory", path))?;
    }
    // The name must be durable before anything in the directory is relied upon. Also if the
    // directory exists: the process that created it may have been killed before this.
    match files.sync_dir(parent) {
        // Another user created the directory, and made it durable.
        Err(error) if found && error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        synced => synced.map_err(StorageError::io(SYNC_DIRECTORY, parent)),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_locked_directory_is_refused_with_its_path_until_the_lock_is_dropped() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("node-1");
        let first = DataDir::open(&path).unwrap();
        let error = DataDir::open(&path).unwrap_err();
        assert!(matches!(error, StorageError::Locked { .. }));
        assert!(
            error.to_string().contains(path.to_str().unwrap()),
            "{error}"
        );
        std::fs::remove_file(path.join(LOCK)).unwrap();
        let error = DataDir::open(&path).unwrap_err();
        assert!(matches!(error, StorageError::Locked { .. }), "{error}");
        drop(first);
        DataDir::open(&path).unwrap();
    }

    #[test]
    fn data_directories_are_created_with_mode_0700() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::open(temp.path().join("a/b")).unwrap();
        for path in [dir.path(), dir.path().parent().unwrap(), &dir.snapshots()] {
            let mode = path.metadata().unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o700, "{}", path.display());
        }
    }
}

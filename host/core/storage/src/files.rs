//! File operations that must be durable, behind a trait so that tests can make them fail.

use std::fmt;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use rkv_map::blocking;

use super::StorageError;
use super::error::SYNC_DIRECTORY;

/// The file operations of the stores.
pub(super) trait Files: fmt::Debug + Send + Sync {
    /// Opens a file for appending. Creates it if it does not exist.
    fn append(&self, path: &Path) -> io::Result<File>;
    /// Appends `bytes` to `file`.
    fn write(&self, file: &File, bytes: &[u8]) -> io::Result<()>;
    /// Truncates `file` to `length` bytes.
    fn truncate(&self, file: &File, length: u64) -> io::Result<()>;
    /// Makes the content of `file` durable. After a failure it must not be called again for the
    /// same data: the system may have dropped the data, and would report success.
    fn sync(&self, file: &File) -> io::Result<()>;
    /// Renames a file. Replaces an existing one.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Deletes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory that only its owner can read. Succeeds if it exists.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes the names in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
}

/// The file system of the operating system.
#[derive(Debug)]
pub(super) struct OsFiles;

impl Files for OsFiles {
    fn append(&self, path: &Path) -> io::Result<File> {
        let mut options = OpenOptions::new();
        blocking(|| options.read(true).append(true).create(true).open(path))
    }

    fn write(&self, mut file: &File, bytes: &[u8]) -> io::Result<()> {
        blocking(|| file.write_all(bytes))
    }

    fn truncate(&self, file: &File, length: u64) -> io::Result<()> {
        blocking(|| file.set_len(length))
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        blocking(|| file.sync_all())
    }

    #[allow(
        clippy::disallowed_methods,
        reason = "publish calls it between its fsyncs"
    )]
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        blocking(|| fs::rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        blocking(|| fs::remove_file(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        blocking(|| DirBuilder::new().recursive(true).mode(0o700).create(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        blocking(|| File::open(dir)?.sync_all())
    }
}

/// Opens a file for appending. Creates it if it does not exist.
pub(super) fn create(files: &dyn Files, path: &Path) -> Result<File, StorageError> {
    files.append(path).map_err(StorageError::io("create", path))
}

/// Renames a finished file from `temp` to `dest`, durably. No reader ever sees a partial file under
/// its final name. `file` is `temp`, open; both paths are in the same directory.
pub(super) fn publish(
    files: &dyn Files,
    file: &File,
    temp: &Path,
    dest: &Path,
) -> Result<(), StorageError> {
    // Must come before the rename. Otherwise a power failure can leave the new name with an empty
    // file.
    files.sync(file).map_err(StorageError::io("sync", temp))?;
    files
        .rename(temp, dest)
        .map_err(StorageError::io("rename a finished file to", dest))?;
    // Must come after the rename. The caller may rely on the file next, for example purge the log
    // that a snapshot covers.
    sync_parent(files, dest)
}

/// Makes the name of `path` durable.
pub(super) fn sync_parent(files: &dyn Files, path: &Path) -> Result<(), StorageError> {
    sync_dir(files, path.parent().unwrap_or(Path::new(".")))
}

/// Makes the names in `dir` durable.
pub(super) fn sync_dir(files: &dyn Files, dir: &Path) -> Result<(), StorageError> {
    files
        .sync_dir(dir)
        .map_err(StorageError::io(SYNC_DIRECTORY, dir))
}

/// Deletes a file if it exists.
pub(super) fn remove(files: &dyn Files, path: &Path) -> Result<(), StorageError> {
    match files.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(StorageError::io("remove", path)(error))
        }
        _ => Ok(()),
    }
}

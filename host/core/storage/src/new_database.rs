use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use super::database::builder;
use super::files::{Files, create, publish, remove};
use super::{Database, StorageError};

/// A new database under a temporary name. redb creates a file in several steps, and cannot open one
/// that was interrupted between them.
#[derive(Debug)]
pub(super) struct NewDatabase {
    file: File,
    temp: PathBuf,
    path: PathBuf,
}

impl NewDatabase {
    /// Creates the database that will be `path`, and opens it.
    pub(super) fn create(files: &dyn Files, path: &Path) -> Result<(Self, Database), StorageError> {
        let temp = path.with_extension("tmp");
        remove(files, &temp)?;
        let file = create(files, &temp)?;
        let redb = builder()
            .create(&temp)
            .map_err(|error| StorageError::io("create", &temp)(io::Error::other(error)))?;
        let database = Database::prepare(redb)?;
        let path = path.to_path_buf();
        Ok((Self { file, temp, path }, database))
    }

    /// Gives the database its final name. It must be closed.
    pub(super) fn publish(self, files: &dyn Files) -> Result<(), StorageError> {
        publish(files, &self.file, &self.temp, &self.path)
    }
}

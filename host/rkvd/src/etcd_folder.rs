//! Finds the files of etcd in a data directory.

use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rkv_etcd_file::{ETCD_DATABASE, ETCD_FOLDER, ETCD_LOG};

/// The folder of etcd in `dir`. A link counts even if it cannot be followed, because its volume may not be mounted yet.
pub(crate) fn find(dir: &Path) -> Option<PathBuf> {
    let folder = dir.join(ETCD_FOLDER);
    let found = folder.symlink_metadata().ok()?;
    (!found.is_file()).then_some(folder)
}

/// The latest change of etcd's database or log in `dir`, or `None` if the folder of etcd has neither.
pub(crate) fn last_write(dir: &Path) -> io::Result<Option<SystemTime>> {
    dir.join(ETCD_FOLDER).metadata()?;
    let written = |path: PathBuf| unless_missing(path.metadata().and_then(|it| it.modified()));
    let mut last = written(dir.join(ETCD_DATABASE))?;
    for file in unless_missing(dir.join(ETCD_LOG).read_dir())?
        .into_iter()
        .flatten()
    {
        last = last.max(written(file?.path())?);
    }
    Ok(last)
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

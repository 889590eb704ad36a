//! Finds the files of etcd in a data directory.

use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rkv_etcd_file::{ETCD_DATABASE, ETCD_FOLDER, ETCD_LOG};

/// A part of etcd's folder that may exist, but cannot be read.
#[derive(Debug)]
pub(crate) struct Unreadable {
    pub(crate) path: PathBuf,
    pub(crate) source: io::Error,
}

/// The folder of etcd in `dir`. A link counts even if it cannot be followed, because its volume may not be mounted yet.
pub(crate) fn find(dir: &Path) -> Option<PathBuf> {
    let folder = dir.join(ETCD_FOLDER);
    let found = folder.symlink_metadata().ok()?;
    (!found.is_file()).then_some(folder)
}

/// Whether `file` is the database in this folder of etcd, also through links.
pub(crate) fn has_database(folder: &Path, file: &Path) -> bool {
    let both = (
        folder.join(ETCD_DATABASE).canonicalize(),
        file.canonicalize(),
    );
    matches!(both, (Ok(database), Ok(file)) if database == file)
}

/// The folder of etcd whose database is `file`.
pub(crate) fn around(file: &Path) -> io::Result<Option<PathBuf>> {
    // The file may be a link into a data directory, or a part of that directory may be a link.
    let (absolute, resolved) = (std::path::absolute(file)?, file.canonicalize()?);
    let above = || absolute.ancestors().chain(resolved.ancestors());
    let named = above().map(|folder| folder.join(ETCD_FOLDER));
    // If `member` is a link, its target can have any name.
    let mut folders = named.chain(above().map(Path::to_owned));
    Ok(folders.find(|folder| has_database(folder, file)))
}

/// The latest change of the database or the log in a folder of etcd, or `None` if the folder has neither.
pub(crate) fn last_write(folder: &Path) -> Result<Option<SystemTime>, Unreadable> {
    let written = |path: &Path| read(path, |file| file.metadata()?.modified());
    let files = |log: &Path| log.read_dir()?.map(|entry| Ok(entry?.path())).collect();
    let log: Option<Vec<PathBuf>> = read(&folder.join(ETCD_LOG), files)?;
    let mut last = written(&folder.join(ETCD_DATABASE))?;
    for file in log.unwrap_or_default() {
        last = last.max(written(&file)?);
    }
    Ok(last)
}

/// `None` if `path` is missing, unless the cause is a link that leads nowhere.
fn read<T>(
    path: &Path,
    with: impl FnOnce(&Path) -> io::Result<T>,
) -> Result<Option<T>, Unreadable> {
    let source = match with(path) {
        Ok(value) => return Ok(Some(value)),
        Err(source) => source,
    };
    let path = match path
        .ancestors()
        .find(|link| link.is_symlink() && !link.exists())
    {
        None if source.kind() == io::ErrorKind::NotFound => return Ok(None),
        link => link.unwrap_or(path).to_owned(),
    };
    Err(Unreadable { path, source })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_dangling_symlink_is_an_error_and_not_treated_as_a_missing_file() {
        for name in ["member", "member/snap", "member/snap/db", "member/wal"] {
            let dir = tempfile::tempdir().unwrap();
            let (link, folder) = (dir.path().join(name), dir.path().join(ETCD_FOLDER));
            fs::create_dir_all(link.parent().unwrap()).unwrap();
            assert_eq!(last_write(&folder).unwrap(), None);
            std::os::unix::fs::symlink("unmounted", &link).unwrap();
            assert!(find(dir.path()).is_some());
            assert_eq!(last_write(&folder).unwrap_err().path, link);
        }
    }
}

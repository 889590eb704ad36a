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

/// The latest change of etcd's database or log in `dir`, or `None` if the folder of etcd has neither.
pub(crate) fn last_write(dir: &Path) -> Result<Option<SystemTime>, Unreadable> {
    let written = |path: &Path| read(path, |it| it.metadata()?.modified());
    let files = |log: &Path| log.read_dir()?.map(|it| Ok(it?.path())).collect();
    let log: Option<Vec<PathBuf>> = read(&dir.join(ETCD_LOG), files)?;
    let mut last = written(&dir.join(ETCD_DATABASE))?;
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
    let path = match path.ancestors().find(|it| it.is_symlink() && !it.exists()) {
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
    fn a_link_that_leads_nowhere_is_not_a_missing_file() {
        for name in [ETCD_FOLDER, "member/snap", ETCD_DATABASE, ETCD_LOG] {
            let dir = tempfile::tempdir().unwrap();
            let link = dir.path().join(name);
            fs::create_dir_all(link.parent().unwrap()).unwrap();
            assert_eq!(last_write(dir.path()).unwrap(), None);
            std::os::unix::fs::symlink("unmounted", &link).unwrap();
            assert!(find(dir.path()).is_some());
            assert_eq!(last_write(dir.path()).unwrap_err().path, link);
        }
    }
}

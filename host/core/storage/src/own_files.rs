//! The names of the files that rkv creates in a data directory. rkv neither reads nor deletes any other file.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::StorageError;
use super::markers::{RESTORING, SECOND_CLUSTER, SET_BACK};

/// A folder of a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Top,
    Snapshots,
    Modules,
    Maps,
    Kept,
    /// The parent of the folders of state machines.
    Machines,
    /// The folder of one state machine.
    Machine,
}

impl Place {
    /// `#` stands for a decimal number, `%` for a log index or term of 20 digits, `*` for a sha256, and `@` for the
    /// name of a machine.
    fn file_patterns(self) -> &'static [&'static str] {
        match self {
            Self::Top => &[
                "LOCK",
                "node.redb",
                "node.tmp",
                "log.wal",
                "log.tmp",
                "crashes",
                RESTORING,
                SECOND_CLUSTER,
                SET_BACK,
            ],
            Self::Snapshots => &[
                "%-%.snap",
                "%-%.bad",
                "%-%.#.tmp",
                "%-%-#-*.partial",
                "%-%-#-*.received",
                "empty.snap",
                "empty.bad",
                "empty.#.tmp",
                "empty-#-*.partial",
                "empty-#-*.received",
                "%.previous",
                "%.#.tmp",
            ],
            Self::Modules => &["*.wasm", "*.#.tmp"],
            Self::Machine => &["crashes", "%.previous", "%.#.tmp"],
            Self::Kept => &["#-@.rkv", "#-@.tmp"],
            Self::Maps | Self::Machines => &[],
        }
    }

    fn folder_patterns(self) -> &'static [&'static str] {
        match self {
            Self::Top => &[
                "snapshots",
                "modules",
                "maps",
                "machines",
                "cache",
                "client",
                "kept",
            ],
            Self::Machines => &["#"],
            _ => &[],
        }
    }

    /// Whether rkv creates the entry at `path`, which is in this folder.
    fn owns(self, path: &Path) -> bool {
        let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
            return false;
        };
        let is_among = |patterns: &[&str]| patterns.iter().any(|pattern| matches(pattern, name));
        if path.is_dir() {
            return is_among(self.folder_patterns());
        }
        is_among(self.file_patterns())
            || self == Self::Maps && rkv_map::MapId::of_file(name).is_some()
    }

    /// The entries of `folder` that rkv has created, sorted. A missing folder has none.
    pub(crate) fn list(self, folder: &Path) -> Result<Vec<PathBuf>, StorageError> {
        let mut paths = rkv_map::blocking(|| list_all(folder))?;
        paths.retain(|path| self.owns(path));
        Ok(paths)
    }

    /// As [`Self::list`], but only the entries with this extension.
    pub(crate) fn list_with(
        self,
        folder: &Path,
        extension: &str,
    ) -> Result<Vec<PathBuf>, StorageError> {
        let mut paths = self.list(folder)?;
        paths.retain(|path| path.extension().is_some_and(|found| found == extension));
        Ok(paths)
    }
}

/// The files and folders in a data directory that rkv ignores.
///
/// # Errors
/// If a folder cannot be listed.
pub fn foreign_files(dir: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let mut foreign = Vec::new();
    for (place, folder) in [
        (Place::Top, dir.to_owned()),
        (Place::Snapshots, dir.join("snapshots")),
        (Place::Modules, dir.join("modules")),
        (Place::Maps, dir.join("maps")),
        (Place::Machines, dir.join("machines")),
    ] {
        let paths = list_all(&folder)?.into_iter();
        foreign.extend(paths.filter(|path| !place.owns(path)));
    }
    Ok(foreign)
}

fn list_all(folder: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries,
    };
    let paths: io::Result<Vec<_>> =
        entries.and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths = paths.map_err(StorageError::io("list", folder))?;
    paths.sort();
    Ok(paths)
}

fn matches(pattern: &str, name: &str) -> bool {
    let rest = pattern.chars().try_fold(name, |rest, symbol| {
        let (radix, lengths) = match symbol {
            '#' => (10, 1..=20),
            '%' => (10, 20..=20),
            '*' => (16, 64..=64),
            // A name may contain dots, so it ends at the extension.
            '@' => return rest.rfind('.').map(|at| &rest[at..]),
            literal => return rest.strip_prefix(literal),
        };
        let after = rest.trim_start_matches(|next: char| next.is_digit(radix));
        lengths
            .contains(&(rest.len() - after.len()))
            .then_some(after)
    });
    rest == Some("")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{DataDir, Inspection, MachineFolders, ModuleStore, Restoration, SnapshotStore};

    const FOREIGN: [&str; 12] = [
        "notes.tmp",
        "lost+found/1",
        "snapshots/copy.snap",
        "snapshots/upload.tmp",
        "snapshots/00000000000000000001-00000000000000000001.snap.tmp",
        "snapshots/00000000000000000002-00000000000000000001.snap/inside",
        "snapshots/mine.previous",
        "modules/mine.tmp",
        "modules/mine.wasm",
        "maps/00000000000000ab.redb.bak",
        "machines/7/notes.previous",
        "machines/08/crashes",
    ];

    #[test]
    fn unrelated_files_do_not_block_a_start_or_restore_and_are_not_deleted() {
        let temp = tempfile::tempdir().unwrap();
        let paths = FOREIGN.map(|name| temp.path().join(name));
        for path in &paths {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "mine").unwrap();
        }
        let dir = DataDir::open(temp.path()).unwrap();
        assert!(SnapshotStore::open(&dir).unwrap().indexes().is_empty());
        ModuleStore::open(&dir).unwrap();
        let folders = MachineFolders::new(&dir, None);
        for since in [7, 9] {
            folders.crash_record(since).unwrap();
        }
        folders.retain(&BTreeSet::new(), 10).unwrap();
        assert!(!temp.path().join("machines/7/crashes").exists());
        assert!(!temp.path().join("machines/9").exists());
        drop(dir);
        for _ in 0..2 {
            // The second restore deletes the files that the first has left.
            Restoration::begin(temp.path(), 1).unwrap();
        }
        let inspection = Inspection::open(temp.path()).unwrap();
        assert!(inspection.snapshots().unwrap().is_empty());
        assert!(inspection.modules().unwrap().is_empty());
        for path in &paths {
            assert_eq!(fs::read(path).unwrap(), b"mine", "{}", path.display());
        }
        assert_eq!(foreign_files(temp.path()).unwrap().len(), 10);
    }
}

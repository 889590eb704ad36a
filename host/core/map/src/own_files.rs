//! Measures a node's files, to tell them from the files of other programs on the same disk.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How long a measurement is used. On a nearly full disk, each command asks for the size.
const MAX_AGE: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct OwnFiles {
    /// Files, and folders that contain only files.
    paths: Vec<PathBuf>,
    last: Mutex<Option<(Instant, u64)>>,
}

impl OwnFiles {
    pub(crate) fn new(paths: Vec<PathBuf>) -> Self {
        let last = Mutex::default();
        Self { paths, last }
    }

    /// The disk space of all files, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let last = *self.last.lock();
        if let Some((_, bytes)) = last.filter(|(at, _)| at.elapsed() < MAX_AGE) {
            return bytes;
        }
        let bytes = crate::blocking(|| self.paths.iter().map(|path| allocated(path)).sum());
        *self.last.lock() = Some((Instant::now(), bytes));
        bytes
    }
}

fn allocated(path: &Path) -> u64 {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let files = entries
        .map(|entry| entry.metadata())
        .chain([fs::metadata(path)]);
    files.flatten().map(|file| file.blocks() * 512).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_usage_includes_only_the_listed_files_and_folders() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        fs::create_dir(path("maps")).unwrap();
        let content: Vec<u8> = (0..1 << 20).map(|_| fastrand::u8(..)).collect();
        for name in ["log", "maps/a", "foreign"] {
            fs::write(path(name), &content).unwrap();
        }
        let own = OwnFiles::new(["log", "maps", "missing"].map(path).to_vec());
        assert_eq!(own.bytes() >> 20, 2);
    }
}

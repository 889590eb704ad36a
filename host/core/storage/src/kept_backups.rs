//! The folder `kept`: backups that 0.4.0 has written because a request was about to destroy the last copy of a state.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use rkv_types::{LogIndex, MachineName, clock};

use super::files::{Files, create, publish, remove, sync_parent};
use super::own_files::Place;
use super::{DataDir, SnapshotFile, StorageError};

/// How long a backup is kept, from the time of its file.
pub const KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 60 * 60);

const COPY_BYTES: usize = 1 << 20;

/// One kept backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptFile {
    /// The name of the file in the folder.
    pub name: String,
    /// The name of the machine whose state was about to be destroyed.
    pub machine: String,
    /// The size of the file.
    pub bytes: u64,
    /// When the file is deleted, in ms since 1970.
    pub until_ms: u64,
}

/// The kept backups of a node. Clones share the list. All methods but [`Self::list`] block.
#[derive(Debug, Clone)]
pub struct KeptBackups {
    folder: PathBuf,
    files: Arc<dyn Files>,
    listed: Arc<Mutex<Vec<KeptFile>>>,
    /// Locked while the folder is changed or listed.
    turn: Arc<Mutex<()>>,
}

impl KeptBackups {
    /// The list is empty until the first [`Self::sweep`].
    pub fn of(dir: &DataDir) -> Self {
        Self {
            folder: dir.kept(),
            files: Arc::clone(&dir.files),
            listed: Arc::default(),
            turn: Arc::default(),
        }
    }

    /// The name of the backup that has the state of `machine` at `index`.
    pub fn name_of(machine: &MachineName, index: LogIndex) -> String {
        format!("{index}-{machine}.rkv")
    }

    /// The backups as of the last change or sweep, oldest first.
    pub fn list(&self) -> Vec<KeptFile> {
        self.listed.lock().clone()
    }

    /// Opens a backup. `None` if no listed backup has that name.
    pub fn open(&self, name: &str) -> Result<Option<SnapshotFile>, StorageError> {
        let is_listed = self.listed.lock().iter().any(|kept| kept.name == name);
        let opened = is_listed.then(|| SnapshotFile::open(&self.folder.join(name)));
        opened.transpose()
    }

    /// Copies a backup into the folder, durably.
    pub fn add(&self, name: &str, backup: &SnapshotFile) -> Result<(), StorageError> {
        let (_turn, dest) = (self.turn.lock(), self.folder.join(name));
        let created = self.files.create_dir(&self.folder);
        created.map_err(StorageError::io("create", &self.folder))?;
        sync_parent(&*self.files, &self.folder)?;
        let temp = dest.with_extension("tmp");
        remove(&*self.files, &temp)?;
        let copied = self.copy(backup, &temp, &dest);
        // The scan also deletes the temporary file of a failed copy.
        copied.and(self.scan(clock::now_ms()))
    }

    fn copy(&self, backup: &SnapshotFile, temp: &Path, dest: &Path) -> Result<(), StorageError> {
        let (file, mut buffer, mut offset) = (create(&*self.files, temp)?, vec![0; COPY_BYTES], 0);
        while let filled @ 1.. = backup.read_at(offset, &mut buffer)? {
            let written = self.files.write(&file, &buffer[..filled]);
            written.map_err(StorageError::io("write", temp))?;
            offset += filled as u64;
        }
        publish(&*self.files, &file, temp, dest)
    }

    /// Deletes the backups that have expired at `now_ms`, and notices those that an operator has deleted.
    pub fn sweep(&self, now_ms: u64) -> Result<(), StorageError> {
        let _turn = self.turn.lock();
        self.scan(now_ms)
    }

    fn scan(&self, now_ms: u64) -> Result<(), StorageError> {
        let mut listed = Vec::new();
        for path in Place::Kept.list(&self.folder)? {
            let found = fs::metadata(&path).and_then(|file| Ok((file.len(), file.modified()?)));
            let (bytes, written) = found.map_err(StorageError::io("read", &path))?;
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let machine = name
                .strip_suffix(".rkv")
                .and_then(|stem| stem.split_once('-'));
            let until = written.duration_since(UNIX_EPOCH).unwrap_or_default() + KEPT_FOR;
            let until_ms = until.as_millis() as u64;
            match machine.filter(|_| now_ms < until_ms) {
                Some((_, machine)) => listed.push(KeptFile {
                    machine: machine.to_owned(),
                    name: name.to_string(),
                    bytes,
                    until_ms,
                }),
                None => {
                    tracing::info!(path = %path.display(), "deleting an expired or unfinished backup");
                    remove(&*self.files, &path)?;
                }
            }
        }
        listed.sort_by_key(|kept| kept.until_ms);
        *self.listed.lock() = listed;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use rkv_wire::SnapshotMeta;

    use super::*;
    use crate::SnapshotStore;

    #[test]
    fn an_automatic_safety_backup_is_deleted_after_a_week_and_unrelated_files_are_not() {
        let folder = tempfile::tempdir().unwrap();
        let dir = DataDir::open(folder.path()).unwrap();
        let store = SnapshotStore::open(&dir).unwrap();
        let writer = store.begin_temporary(SnapshotMeta::default(), b"head".to_vec());
        let backup = writer.unwrap().finish().unwrap();
        let name = KeptBackups::name_of(&"a-b.c".parse().unwrap(), 7);

        KeptBackups::of(&dir).add(&name, &backup).unwrap();
        for other in ["8-main.tmp", "mine.rkv"] {
            fs::write(dir.kept().join(other), "x").unwrap();
        }

        let kept = KeptBackups::of(&dir);
        let week_later_ms = clock::now_ms() + KEPT_FOR.as_millis() as u64;
        kept.sweep(week_later_ms - 3_600_000).unwrap();
        let machines: Vec<String> = kept.list().into_iter().map(|kept| kept.machine).collect();
        assert_eq!(machines, ["a-b.c"]);
        assert_eq!(kept.open(&name).unwrap().unwrap().id(), backup.id());
        assert!(kept.open("../LOCK").unwrap().is_none());

        kept.sweep(week_later_ms + 3_600_000).unwrap();
        let left: Vec<_> = fs::read_dir(dir.kept()).unwrap().flatten().collect();
        assert!(kept.list().is_empty() && left.len() == 1 && left[0].file_name() == "mine.rkv");
    }
}

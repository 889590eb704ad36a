//! Uploaded modules, as files named by their sha256.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use sha2::{Digest, Sha256};

use super::files::{Files, create, publish, remove, sync_dir};
use super::own_files::Place;
use super::{DataDir, StorageError};
use rkv_map::RoomWait;
use rkv_types::ModuleId;

const EXTENSION: &str = "wasm";
const TEMP_EXTENSION: &str = "tmp";

/// The modules of this node, as `modules/<sha256>.wasm`. Blocks on the disk.
#[derive(Debug)]
pub struct ModuleStore {
    folder: PathBuf,
    files: Arc<dyn Files>,
    room_wait: RoomWait,
    /// Makes the temporary names of concurrent writes unique.
    writes: AtomicU64,
}

/// The id of the module with these bytes.
pub fn module_id(bytes: &[u8]) -> ModuleId {
    ModuleId(Sha256::digest(bytes).into())
}

impl ModuleStore {
    /// Opens the store. Deletes unfinished files of an earlier process.
    pub fn open(dir: &DataDir) -> Result<Self, StorageError> {
        let store = Self {
            folder: dir.modules(),
            files: dir.files.clone(),
            room_wait: dir.room_wait(),
            writes: AtomicU64::new(0),
        };
        // An earlier process may have been killed between a rename and this sync.
        sync_dir(&*store.files, &store.folder)?;
        for path in Place::Modules.list_with(&store.folder, TEMP_EXTENSION)? {
            remove(&*store.files, &path)?;
        }
        Ok(store)
    }

    /// Stores a module, durably. Does nothing if it is already there.
    pub fn put(&self, bytes: &[u8]) -> Result<ModuleId, StorageError> {
        let put = || self.try_put(bytes);
        self.room_wait
            .retry("modules", StorageError::is_out_of_space, put)
    }

    fn try_put(&self, bytes: &[u8]) -> Result<ModuleId, StorageError> {
        let id = module_id(bytes);
        let dest = self.path(id);
        if matches!(self.get(id), Ok(Some(_))) {
            // An earlier call may have failed after the rename.
            return sync_dir(&*self.files, &self.folder).map(|()| id);
        }
        let write = self.writes.fetch_add(1, Ordering::Relaxed);
        let temp = self.folder.join(format!("{id}.{write}.{TEMP_EXTENSION}"));
        let stored = create(&*self.files, &temp).and_then(|file| {
            self.files
                .write(&file, bytes)
                .map_err(StorageError::io("write", &temp))?;
            publish(&*self.files, &file, &temp, &dest)
        });
        if stored.is_err() {
            // A file that cannot be deleted now is deleted at the next start.
            let _ = remove(&*self.files, &temp);
        }
        stored.map(|()| id)
    }

    /// The module's bytes, after comparing their sha256. `None` if it is not stored.
    pub fn get(&self, id: ModuleId) -> Result<Option<Vec<u8>>, StorageError> {
        let path = self.path(id);
        let bytes = match rkv_map::blocking(|| fs::read(&path)) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(StorageError::io("read", &path)(error)),
        };
        let found = module_id(&bytes);
        if found != id {
            let reason =
                format!("its sha256 is {found}: delete the file, and the node will fetch it again");
            return Err(StorageError::damaged(path.display(), reason));
        }
        Ok(Some(bytes))
    }

    /// The ids of all stored modules, sorted. Does not check the files.
    pub fn list(&self) -> Result<Vec<ModuleId>, StorageError> {
        let paths = Place::Modules.list_with(&self.folder, EXTENSION)?;
        let id = |path: &PathBuf| path.file_stem()?.to_str()?.parse().ok();
        let mut ids: Vec<ModuleId> = paths.iter().filter_map(id).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    /// Deletes a module if it is stored.
    pub fn remove(&self, id: ModuleId) -> Result<(), StorageError> {
        remove(&*self.files, &self.path(id))
    }

    fn path(&self, id: ModuleId) -> PathBuf {
        self.folder.join(format!("{id}.{EXTENSION}"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Fault, TestFiles};
    use super::*;

    fn store() -> (tempfile::TempDir, DataDir, ModuleStore) {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::open(temp.path()).unwrap();
        let store = ModuleStore::open(&dir).unwrap();
        (temp, dir, store)
    }

    #[test]
    fn a_module_is_found_by_its_checksum() {
        let (_temp, dir, store) = store();
        let id = store.put(b"component").unwrap();
        assert_eq!(store.put(b"component").unwrap(), id);
        assert_eq!(store.get(id).unwrap().as_deref(), Some(&b"component"[..]));
        assert!(dir.modules().join(format!("{id}.wasm")).is_file());
        let other = store.put(b"another").unwrap();
        let mut both = [id, other];
        both.sort();
        assert_eq!(store.list().unwrap(), both);
        store.remove(id).unwrap();
        store.remove(id).unwrap();
        assert_eq!(store.get(id).unwrap(), None);
        assert_eq!(store.list().unwrap(), [other]);
    }

    #[test]
    fn a_damaged_module_is_refused_and_can_be_stored_again() {
        let (_temp, dir, store) = store();
        let id = store.put(b"component").unwrap();
        fs::write(dir.modules().join(format!("{id}.wasm")), b"compOnent").unwrap();
        assert!(matches!(store.get(id), Err(StorageError::Damaged { .. })));
        store.put(b"component").unwrap();
        assert_eq!(store.get(id).unwrap().as_deref(), Some(&b"component"[..]));
    }

    #[test]
    fn a_full_disk_leaves_no_partial_module() {
        let files = TestFiles::new();
        let dir = DataDir::open_in(Arc::new(files.clone()), &files.root()).unwrap();
        // create, write, sync, rename. The sync of the directory comes after the rename.
        for calls in 0..4 {
            files.repair();
            let store = ModuleStore::open(&dir).unwrap();
            files.arm(calls, Fault::Full);
            let error = store.put(b"component").unwrap_err();
            assert!(error.is_out_of_space(), "{error}");
            let left = fs::read_dir(dir.modules()).unwrap().count();
            assert_eq!(left, 0, "after {calls} calls");
        }
    }

    #[test]
    fn unfinished_files_are_deleted_at_the_next_start() {
        let (_temp, dir, _) = store();
        let left = dir.modules().join(format!("{}.0.tmp", ModuleId([1; 32])));
        fs::write(&left, b"half").unwrap();
        ModuleStore::open(&dir).unwrap();
        assert!(!left.exists());
    }
}

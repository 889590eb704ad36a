//! Maps on a disk that is full, or whose syncs fail.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use redb::StorageBackend;
use tempfile::TempDir;

use super::damage::Damage;
use super::pages::Verified;
use super::tests::{flush, meta, pairs_of};
use super::tree::Tree;
use super::*;

const EIO: i32 = 5;

#[derive(Debug, Default)]
struct Faults {
    is_full: AtomicBool,
    fails_next_sync: AtomicBool,
    writes: AtomicU64,
}

/// A folder, or one of its new files.
#[derive(Debug)]
struct Faulty<T>(T, Arc<Faults>);

impl Folder for Faulty<OsFolder> {
    fn create(&self, name: &str) -> io::Result<Box<dyn StorageBackend>> {
        Ok(Box::new(Faulty(self.0.create(name)?, self.1.clone())))
    }
    fn open(&self, name: &str) -> io::Result<Box<dyn StorageBackend>> {
        self.0.open(name)
    }
    fn replace(&self, name: &str, by: &str) -> io::Result<()> {
        self.0.replace(name, by)
    }
    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }
    fn allocated(&self, name: &str) -> io::Result<u64> {
        self.0.allocated(name)
    }
    fn space(&self) -> io::Result<Space> {
        self.0.space()
    }
}

impl StorageBackend for Faulty<Box<dyn StorageBackend>> {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }
    fn sync_data(&self) -> io::Result<()> {
        match self.1.fails_next_sync.swap(false, Relaxed) {
            true => Err(io::Error::from_raw_os_error(EIO)),
            false => self.0.sync_data(),
        }
    }
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.1.writes.fetch_add(1, Relaxed);
        match self.1.is_full.load(Relaxed) {
            true => Err(io::ErrorKind::StorageFull.into()),
            false => self.0.write(offset, data),
        }
    }
}

fn faulty(folder: &TempDir) -> (Faulty<OsFolder>, Arc<Faults>) {
    let faults = Arc::<Faults>::default();
    let folder = Faulty(OsFolder(folder.path().into()), faults.clone());
    (folder, faults)
}

fn faulty_file(folder: &TempDir) -> (impl StorageBackend, Arc<Faults>) {
    let (folder, faults) = faulty(folder);
    let file = folder.0.create("file").unwrap();
    (Faulty(file, faults.clone()), faults)
}

#[test]
fn a_flush_waits_for_room_while_the_map_is_read_and_written() {
    let folder = TempDir::new().unwrap();
    let (disk, faults) = faulty(&folder);
    let maps = Maps::new(Arc::new(disk), Flushing::Threads);
    let mut map = maps.create().unwrap();
    map.set(b"flushed", Some(b"1")).unwrap();
    flush(&mut map);
    for stops in [false, true] {
        faults.is_full.store(true, Relaxed);
        map.set(b"waits", Some(&[stops.into()])).unwrap();
        map.add_flush_point(meta(1)).unwrap();
        while !map.file().unwrap().usage().waits_for_room {
            std::thread::yield_now();
        }
        map.set(b"later", Some(b"3")).unwrap();
        assert_eq!(pairs_of(&map).len(), 3);
        match stops {
            true => maps.stop_waiting(),
            false => faults.is_full.store(false, Relaxed),
        }
        assert_eq!(map.last_flush_point().unwrap().flushed().is_err(), stops);
    }
}

/// The copy that shrinks a file is written without a reader. A live file can lose its oldest reader during a commit.
#[test]
fn reading_a_tree_writes_nothing() {
    for has_older_reader in [false, true] {
        let folder = TempDir::new().unwrap();
        let (file, faults) = faulty_file(&folder);
        let tree = Tree::create(file, None).unwrap();
        let mut older = has_older_reader.then(|| tree.read().unwrap());
        for round in 0..3 {
            let committed = tree.commit(|writer| {
                older.take_if(|_| round == 2);
                (0..2_000_u32).try_for_each(|key| {
                    writer.write_all([(&key.to_be_bytes()[..], Some(&[round; 100][..]))])
                })
            });
            committed.unwrap();
        }
        let (reader, written) = (tree.read().unwrap(), faults.writes.load(Relaxed));
        for key in 0..2_000_u32 {
            assert_eq!(*reader.get(&key.to_be_bytes()).unwrap().unwrap(), [2; 100]);
        }
        assert_eq!(faults.writes.load(Relaxed), written);
    }
}

#[test]
fn no_write_or_sync_succeeds_after_a_failed_sync() {
    let (folder, damage) = (TempDir::new().unwrap(), Arc::new(Damage::new(None)));
    let (file, faults) = faulty_file(&folder);
    let file = Verified::new(file, Arc::clone(&damage)).unwrap();
    file.write(4096, &[1; 4096]).unwrap();
    faults.fails_next_sync.store(true, Relaxed);
    for result in [
        file.sync_data(),
        file.write(4096, &[2; 4096]),
        file.sync_data(),
    ] {
        assert!(result.unwrap_err().to_string().contains("os error 5"));
    }
    assert!(matches!(damage.check(), Err(MapError::Unwritable(_))));
}

#[test]
fn a_failed_sync_fails_all_later_flushes_and_does_not_count_as_damage() {
    let folder = TempDir::new().unwrap();
    let (disk, faults) = faulty(&folder);
    let maps = Maps::new(Arc::new(disk), Flushing::ByHand);
    let mut map = maps.create().unwrap();
    faults.fails_next_sync.store(true, Relaxed);
    map.set(b"key", Some(b"1")).unwrap();
    map.add_flush_point(meta(1)).unwrap();
    for _ in 0..2 {
        let flushed = map.last_flush_point().unwrap().flushed();
        assert!(matches!(flushed, Err(MapError::Unwritable(_))));
    }
    let checked = map.file().unwrap().check();
    assert!(matches!(checked, Err(MapError::Unwritable(_))));
}

//! Sample maps and a faulty disk, for the tests of this crate.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::{fs, io};

use redb::StorageBackend;
use tempfile::TempDir;

use super::*;

const EIO: i32 = 5;

pub(crate) type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

pub(crate) fn maps_in(folder: &TempDir, flushing: Flushing) -> Maps {
    Maps::new(Arc::new(OsFolder(folder.path().into())), flushing)
}

pub(crate) fn meta(byte: u8) -> Option<EncodeMeta> {
    Some(Box::new(move || Ok(vec![byte])))
}

pub(crate) fn id_of(map: &Map) -> MapId {
    map.file().unwrap().id().unwrap()
}

pub(crate) fn flush(map: &mut Map) {
    map.add_flush_point(meta(0)).unwrap();
    map.last_flush_point().unwrap().flushed().unwrap();
}

pub(crate) fn pairs_of(map: &Map) -> Pairs {
    let mut pairs = Pairs::new();
    let read = |key: &[u8], value: &[u8]| pairs.insert(key.into(), value.into()).is_none();
    map.scan(Span::default(), read).unwrap();
    pairs
}

pub(crate) fn copy_of(view: View, chunk_bytes: usize) -> Result<Map, MapError> {
    let expected = Export::bytes_of(view.stats());
    let (mut export, mut import, mut bytes) = (Export::new(view), Import::new(Map::default()), 0);
    while let Some(chunk) = export.read(chunk_bytes)? {
        bytes += chunk.len() as u64;
        import.write(&chunk)?;
    }
    assert_eq!(bytes, expected);
    import.finish()
}

/// Makes the current state an ordinary rollback state with the default limit.
pub(crate) fn keep_state(map: &mut Map, since: u64) {
    map.keep_rollback_state(RollbackState::new(since, false, MAX_ROLLBACK_BYTES));
}

pub(crate) fn key(number: usize) -> Vec<u8> {
    format!("key-{number:04}").into_bytes()
}

pub(crate) fn fill(map: &mut Map, pairs: usize, value_bytes: usize) -> Pairs {
    for number in 0..pairs {
        let value = format!("value-{number:04}{:value_bytes$}", "");
        map.set(&key(number), Some(value.as_bytes())).unwrap();
    }
    flush(map);
    pairs_of(map)
}

/// The file of a map that no process has open.
pub(crate) struct Sample {
    pub(crate) folder: TempDir,
    pub(crate) id: MapId,
    pub(crate) path: PathBuf,
    pub(crate) pairs: Pairs,
}

impl Sample {
    /// With `is_killed`, the file is as a crash leaves it.
    pub(crate) fn new(pairs: usize, is_killed: bool) -> Self {
        let folder = TempDir::new().unwrap();
        let mut map = maps_in(&folder, Flushing::ByHand).create().unwrap();
        let (id, pairs) = (id_of(&map), fill(&mut map, pairs, 30));
        let path = folder.path().join(id.file_name());
        // Flush again, so that the commit before the last one has the same pairs.
        flush(&mut map);
        let open = fs::read(&path).unwrap();
        drop(map);
        if is_killed {
            fs::write(&path, open).unwrap();
        }
        Self {
            folder,
            id,
            path,
            pairs,
        }
    }

    pub(crate) fn resume(&self) -> Result<Map, MapError> {
        Ok(maps_in(&self.folder, Flushing::ByHand).resume(self.id)?.0)
    }
}

/// The faults of a [`FaultyFile`], and the bytes of all attempts to write it.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    pub(crate) is_full: AtomicBool,
    pub(crate) fails_next_sync: AtomicBool,
    pub(crate) written: AtomicUsize,
}

#[derive(Debug)]
pub(crate) struct FaultyFile(Box<dyn StorageBackend>, Arc<Faults>);

impl StorageBackend for FaultyFile {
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
        if self.1.fails_next_sync.swap(false, Relaxed) {
            return Err(io::Error::from_raw_os_error(EIO));
        }
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.1.written.fetch_add(data.len(), Relaxed);
        if self.1.is_full.load(Relaxed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.0.write(offset, data)
    }
}

/// A folder whose new files have `faults`.
#[derive(Debug)]
struct FaultyFolder {
    folder: OsFolder,
    faults: Arc<Faults>,
    /// Makes the disk a small one, with so many bytes for copies. Every map on it looks worth shrinking.
    room: Option<u64>,
}

/// The names of the copies that shrink maps.
pub(crate) fn copies_in(folder: &OsFolder) -> Vec<String> {
    let mut names = folder.list().unwrap();
    names.retain(|name| name.ends_with(".copy"));
    names
}

impl Folder for FaultyFolder {
    fn create(&self, name: &str) -> io::Result<Box<dyn StorageBackend>> {
        let file = self.folder.create(name)?;
        Ok(Box::new(FaultyFile(file, Arc::clone(&self.faults))))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn StorageBackend>> {
        self.folder.open(name)
    }

    fn replace(&self, name: &str, by: &str) -> io::Result<()> {
        self.folder.replace(name, by)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.folder.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.folder.list()
    }

    fn allocated(&self, name: &str) -> io::Result<u64> {
        let is_padded = self.room.is_some() && name.ends_with(".redb");
        Ok(self.folder.allocated(name)? + if is_padded { 1 << 30 } else { 0 })
    }

    fn space(&self) -> io::Result<Space> {
        let Some(room) = self.room else {
            return self.folder.space();
        };
        let mut disk = Space {
            total: 1 << 30,
            ..Space::UNLIMITED
        };
        disk.free = room + disk.floor();
        for copy in copies_in(&self.folder) {
            disk.free -= self.folder.allocated(&copy)?;
        }
        Ok(disk)
    }
}

/// The maps in a [`FaultyFolder`].
pub(crate) fn faulty_maps(
    folder: &TempDir,
    flushing: Flushing,
    room: Option<u64>,
) -> (Maps, Arc<Faults>) {
    let faults = Arc::<Faults>::default();
    let folder = FaultyFolder {
        folder: OsFolder(folder.path().into()),
        faults: Arc::clone(&faults),
        room,
    };
    (Maps::new(Arc::new(folder), flushing), faults)
}

/// An anonymous temporary file.
pub(crate) fn faulty_file() -> (FaultyFile, Arc<Faults>) {
    let file = folder::OsFile(tempfile::tempfile().unwrap());
    let faults = Arc::<Faults>::default();
    (FaultyFile(Box::new(file), Arc::clone(&faults)), faults)
}

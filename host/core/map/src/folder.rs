//! The files of maps, and the disk that they are on.

use std::fmt::{self, Debug};
use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSliceMut};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use redb::StorageBackend;
use rustix::io::{ReadWriteFlags, preadv2};

use crate::blocking;

/// The least that a node counts on, however much of its disk other programs take, in bytes.
const MIN_SHARE: u64 = 32 << 20;

/// Other programs do not bring the reserve below this many bytes: the log grows in steps of several MiB.
const MIN_RESERVE: u64 = 16 << 20;

/// The size and free space of a disk, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// The capacity.
    pub total: u64,
    /// The free space.
    pub free: u64,
    /// The space that other programs use. 0 if unknown.
    pub foreign: u64,
}

impl Space {
    /// This disk, on which the node's files take `own` bytes and all other files belong to other programs.
    #[must_use]
    pub fn with_own(self, own: u64) -> Self {
        let foreign = self.total.saturating_sub(self.free).saturating_sub(own);
        Self { foreign, ..self }
    }

    /// The node's part of the disk, in bytes: its own files and the free space. A little foreign use is ignored, because
    /// it includes the overhead of the file system and the node's anonymous files.
    pub fn share(&self) -> u64 {
        let rest = self.total.saturating_sub(self.foreign);
        if self.foreign <= self.total / 4 {
            self.total
        } else {
            rest.max(MIN_SHARE).min(self.total)
        }
    }

    /// The disk with the smallest share among this disk and those of `others`. Another member whose disk is already full
    /// counts with its whole disk, so that it does not slow the majority down.
    #[must_use]
    pub fn smallest_with(self, others: impl Iterator<Item = Self>) -> Self {
        let others = others.map(|disk| {
            if disk.free < disk.floor() {
                Self { foreign: 0, ..disk }
            } else {
                disk
            }
        });
        let disks = std::iter::once(self).chain(others);
        disks.min_by_key(Self::share).unwrap_or(self)
    }

    /// The free space below which only the log should grow, in bytes.
    pub fn reserve(&self) -> u64 {
        (self.share() / 8)
            .clamp(MIN_RESERVE, 512 << 20)
            .min(self.total / 8)
    }

    /// The free space that a flush leaves for the log and the snapshots, in bytes.
    pub fn floor(&self) -> u64 {
        self.reserve() / 4
    }
}

/// Names a map on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MapId(pub u64);

impl MapId {
    /// The name of the map's file.
    pub fn file_name(self) -> String {
        format!("{self}.redb")
    }

    /// The name of the copy that shrinks the file.
    pub(crate) fn copy_name(self) -> String {
        format!("{self}.copy")
    }

    /// The name of the empty file that records damage.
    pub fn marker_name(self) -> String {
        format!("{self}.damaged")
    }

    /// The map to which a file belongs. `None` if rkv does not create files with this name.
    pub fn of_file(name: &str) -> Option<Self> {
        let id = Self(u64::from_str_radix(name.split_once('.')?.0, 16).ok()?);
        let names = [id.file_name(), id.copy_name(), id.marker_name()];
        names.iter().any(|own| own == name).then_some(id)
    }
}

impl fmt::Display for MapId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The directory of the maps' files. A trait, so that tests can inject failures.
pub trait Folder: Debug + Send + Sync {
    /// Creates or truncates a file. Its directory entry is durable on return.
    fn create(&self, name: &str) -> io::Result<Box<dyn StorageBackend>>;
    /// Opens a file.
    fn open(&self, name: &str) -> io::Result<Box<dyn StorageBackend>>;
    /// Renames the synced file `by` to `name`, replacing that file. Durable on return.
    fn replace(&self, name: &str, by: &str) -> io::Result<()>;
    /// Deletes a file.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// The names of all files, without folders and links.
    fn list(&self) -> io::Result<Vec<String>>;
    /// The disk space of a file, in bytes. Files are sparse, so this can be far less than the
    /// length.
    fn allocated(&self, name: &str) -> io::Result<u64>;
    /// A number that changes when another file takes this name.
    fn inode(&self, name: &str) -> io::Result<u64> {
        self.allocated(name).map(|_| 0)
    }
    /// The size and free space of the disk.
    fn space(&self) -> io::Result<Space>;
}

/// An existing folder of the file system.
#[derive(Debug)]
pub struct OsFolder(pub PathBuf);

impl OsFolder {
    fn options() -> OpenOptions {
        let mut options = OpenOptions::new();
        options.read(true).write(true).mode(0o600);
        options
    }

    fn sync(&self) -> io::Result<()> {
        blocking(|| File::open(&self.0)?.sync_all())
    }
}

impl Folder for OsFolder {
    fn create(&self, name: &str) -> io::Result<Box<dyn StorageBackend>> {
        let mut options = Self::options();
        let file = blocking(|| options.create(true).truncate(true).open(self.0.join(name)))?;
        self.sync()?;
        Ok(Box::new(OsFile(file)))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn StorageBackend>> {
        let file = Self::options().open(self.0.join(name))?;
        // An earlier process may have been killed before it synced the file or the directory.
        file.sync_data()?;
        self.sync()?;
        Ok(Box::new(OsFile(file)))
    }

    #[allow(clippy::disallowed_methods, reason = "the sync follows")]
    fn replace(&self, name: &str, by: &str) -> io::Result<()> {
        fs::rename(self.0.join(by), self.0.join(name))?;
        self.sync()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        blocking(|| fs::remove_file(self.0.join(name)))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.0)? {
            let entry = entry?;
            if entry.file_type().is_ok_and(|kind| kind.is_file()) {
                names.extend(entry.file_name().into_string());
            }
        }
        Ok(names)
    }

    fn inode(&self, name: &str) -> io::Result<u64> {
        Ok(blocking(|| fs::metadata(self.0.join(name)))?.ino())
    }

    fn allocated(&self, name: &str) -> io::Result<u64> {
        Ok(blocking(|| fs::metadata(self.0.join(name)))?.blocks() * 512)
    }

    fn space(&self) -> io::Result<Space> {
        let disk = blocking(|| rustix::fs::statvfs(&self.0))?;
        Ok(Space {
            total: disk.f_blocks.saturating_mul(disk.f_frsize),
            free: disk.f_bavail.saturating_mul(disk.f_frsize),
            foreign: 0,
        })
    }
}

/// Starts writing the bytes of `file` from `offset` on to the disk, without waiting for the result. Otherwise the OS collects
/// hundreds of megabytes and writes them at once, while commits of the log wait.
pub fn start_write_back(file: &File, offset: u64) {
    // Linux starts the writes for this advice, and keeps pages that are being written. A failure loses no data.
    let _ = blocking(|| rustix::fs::fadvise(file, offset, None, rustix::fs::Advice::DontNeed));
}

/// A plain file as redb's backend. Needs no file lock, because the data directory is locked.
#[derive(Debug)]
pub(crate) struct OsFile(pub(crate) File);

impl StorageBackend for OsFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        // Most pages are in the system's cache, and handing a worker over would take longer than reading them.
        let buffers = &mut [IoSliceMut::new(out)];
        match preadv2(&self.0, buffers, offset, ReadWriteFlags::NOWAIT) {
            Ok(read) if read == out.len() => Ok(()),
            _ => blocking(|| self.0.read_exact_at(out, offset)),
        }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        blocking(|| self.0.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        blocking(|| self.0.sync_data())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        blocking(|| self.0.write_all_at(data, offset))
    }
}

/// A file that is never modified. redb writes when it opens and closes a database, so those writes
/// are kept in memory.
#[derive(Debug)]
pub(crate) struct Untouched {
    file: File,
    file_bytes: u64,
    len: AtomicU64,
    writes: Mutex<Vec<(u64, Vec<u8>)>>,
}

impl Untouched {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let file_bytes = file.metadata()?.len();
        Ok(Self {
            file,
            file_bytes,
            len: file_bytes.into(),
            writes: Mutex::default(),
        })
    }
}

impl StorageBackend for Untouched {
    fn len(&self) -> io::Result<u64> {
        Ok(self.len.load(Ordering::Relaxed))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let end = offset + out.len() as u64;
        let stored = self.file_bytes.clamp(offset, end) - offset;
        out.fill(0);
        self.file
            .read_exact_at(&mut out[..stored as usize], offset)?;
        for (at, data) in self.writes.lock().iter() {
            let (from, to) = (offset.max(*at), end.min(at + data.len() as u64));
            if from < to {
                let part = &data[(from - at) as usize..(to - at) as usize];
                out[(from - offset) as usize..][..part.len()].copy_from_slice(part);
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.len.store(len, Ordering::Relaxed);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.writes.lock().push((offset, data.to_vec()));
        Ok(())
    }
}

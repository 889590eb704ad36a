//! A simulated file system. Contents and names survive a power failure only after they were synced,
//! each separately.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fastrand::Rng;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::{EIO, ENOSPC, Fault, SECTOR};
use crate::files::{Files, OsFiles, create, publish};
use crate::{DataDir, StorageError};

/// The file system as one process uses it: a temporary folder, and a record of what would survive a
/// power failure.
#[derive(Clone, Debug)]
pub(crate) struct TestFiles {
    disk: Arc<Mutex<Disk>>,
    /// The number of the process: see [`TestFiles::kill`].
    process: u64,
}

#[derive(Debug)]
struct Disk {
    root: TempDir,
    /// All files and directories that were ever created. Other fields refer to them by index.
    inodes: Vec<Inode>,
    /// The index in `inodes` for each inode number.
    numbers: HashMap<u64, usize>,
    /// The names that survive a power failure.
    names: BTreeMap<PathBuf, usize>,
    /// Changes of names that are not synced yet, in order.
    pending: Vec<Change>,
    process: u64,
    /// Operations until the fault.
    armed: Option<(usize, Fault)>,
    fired: Option<Fault>,
    lies: bool,
}

#[derive(Debug)]
enum Inode {
    Dir,
    File {
        /// Open, so that it can be read after it was deleted.
        file: File,
        /// The content that survives a power failure.
        durable: Vec<u8>,
        /// Ranges that a failed sync has lost, although readers still see them.
        lost: Vec<Range<usize>>,
    },
}

#[derive(Debug)]
enum Change {
    Created(PathBuf, usize),
    Renamed(PathBuf, PathBuf),
    Deleted(PathBuf),
}

impl TestFiles {
    /// An empty file system.
    pub(crate) fn new() -> Self {
        let disk = Disk {
            root: folder(),
            inodes: Vec::new(),
            numbers: HashMap::new(),
            names: BTreeMap::new(),
            pending: Vec::new(),
            process: 0,
            armed: None,
            fired: None,
            lies: false,
        };
        Self {
            disk: Arc::new(Mutex::new(disk)),
            process: 0,
        }
    }

    /// The root directory.
    pub(crate) fn root(&self) -> PathBuf {
        self.disk.lock().root.path().to_path_buf()
    }

    /// Opens the data directory `name`. `DataDir` checks that the database exists, but redb does not write through
    /// `Files`, so an empty file takes its place.
    pub(crate) fn data_dir(&self, name: &str) -> Result<DataDir, StorageError> {
        let dir = DataDir::open_in(Arc::new(self.clone()), &self.root().join(name))?;
        if !dir.database().exists() {
            let temp = dir.unfinished_database();
            publish(self, &create(self, &temp)?, &temp, &dir.database())?;
        }
        Ok(dir)
    }

    /// Lets `fault` happen after `operations` operations.
    pub(crate) fn arm(&self, operations: usize, fault: Fault) {
        self.disk.lock().armed = Some((operations, fault));
    }

    /// The fault that has happened.
    pub(crate) fn fired(&self) -> Option<Fault> {
        self.disk.lock().fired
    }

    /// Makes syncs succeed without effect. No store is safe on such a disk.
    pub(crate) fn lie(&self) {
        self.disk.lock().lies = true;
    }

    /// Repairs the disk.
    pub(crate) fn repair(&self) {
        let mut disk = self.disk.lock();
        disk.armed = None;
        disk.fired = None;
    }

    /// Kills the process. The next one sees everything that was written, synced or not.
    pub(crate) fn kill(&self) -> Self {
        self.repair();
        let mut disk = self.disk.lock();
        disk.process += 1;
        Self {
            disk: self.disk.clone(),
            process: disk.process,
        }
    }

    /// The file system after a power failure: everything that was synced, and a random part of the
    /// rest.
    pub(crate) fn power_failure(&self, rng: &mut Rng) -> Self {
        let disk = self.disk.lock();
        // The probability that a change survives.
        let share = [0.0, 0.5, 1.0][rng.usize(..3)];
        let mut names = disk.names.clone();
        for change in &disk.pending {
            if rng.f64() < share {
                change.apply(&mut names);
            }
        }
        let next = Self::new();
        let root = next.root();
        // Parents come before their children.
        for (name, number) in &names {
            let below = name.strip_prefix(disk.root.path()).unwrap();
            let path = root.join(below);
            if !path.parent().is_some_and(Path::is_dir) {
                continue;
            }
            match &disk.inodes[*number] {
                Inode::Dir => next.create_dir(&path).unwrap(),
                inode @ Inode::File { .. } => {
                    let file = next.append(&path).unwrap();
                    next.write(&file, &inode.survivor(share, rng)).unwrap();
                    next.sync(&file).unwrap();
                }
            }
            next.sync_dir(path.parent().unwrap()).unwrap();
        }
        next
    }

    /// Counts an operation.
    fn step(&self, disk: &mut Disk, needs_room: bool) -> io::Result<()> {
        if self.process != disk.process || disk.fired == Some(Fault::Power) {
            return Err(io::Error::from_raw_os_error(EIO));
        }
        if disk.fired == Some(Fault::Full) && needs_room {
            return Err(io::Error::from_raw_os_error(ENOSPC));
        }
        let Some((left, fault)) = disk.armed else {
            return Ok(());
        };
        if left > 0 {
            disk.armed = Some((left - 1, fault));
            return Ok(());
        }
        disk.armed = None;
        disk.fired = Some(fault);
        match fault {
            Fault::Full if needs_room => Err(io::Error::from_raw_os_error(ENOSPC)),
            Fault::Full => Ok(()),
            Fault::Power | Fault::Once => Err(io::Error::from_raw_os_error(EIO)),
        }
    }
}

/// In memory if possible, because a test creates thousands of files.
fn folder() -> TempDir {
    let in_memory = tempfile::tempdir_in("/dev/shm");
    in_memory.or_else(|_| tempfile::tempdir()).unwrap()
}

impl Inode {
    fn live(mut file: &File) -> Vec<u8> {
        let mut content = Vec::new();
        file.seek(SeekFrom::Start(0)).unwrap();
        file.read_to_end(&mut content).unwrap();
        content
    }

    /// The content after a power failure. `share` is the probability that an unsynced sector
    /// survives.
    fn survivor(&self, share: f64, rng: &mut Rng) -> Vec<u8> {
        let Self::File { file, durable, .. } = self else {
            return Vec::new();
        };
        let live = Self::live(file);
        let mut content = durable.clone();
        if rng.f64() < share {
            content.resize(live.len(), 0);
        }
        for (old, new) in content.chunks_mut(SECTOR).zip(live.chunks(SECTOR)) {
            if rng.f64() < share {
                let length = old.len().min(new.len());
                old[..length].copy_from_slice(&new[..length]);
            }
        }
        content
    }
}

impl Change {
    fn apply(&self, names: &mut BTreeMap<PathBuf, usize>) {
        match self {
            Self::Created(path, number) => drop(names.insert(path.clone(), *number)),
            Self::Renamed(from, to) => {
                if let Some(number) = names.remove(from) {
                    names.insert(to.clone(), number);
                }
            }
            Self::Deleted(path) => drop(names.remove(path)),
        }
    }

    fn dir(&self) -> Option<&Path> {
        match self {
            Self::Created(path, _) | Self::Renamed(_, path) | Self::Deleted(path) => path.parent(),
        }
    }
}

impl Disk {
    fn inode(&mut self, file: &File) -> &mut Inode {
        let number = self.numbers[&file.metadata().unwrap().ino()];
        &mut self.inodes[number]
    }
}

impl Files for TestFiles {
    fn append(&self, path: &Path) -> io::Result<File> {
        let mut disk = self.disk.lock();
        let exists = path.exists();
        self.step(&mut disk, !exists)?;
        let file = OsFiles.append(path)?;
        if !exists {
            let number = disk.inodes.len();
            disk.numbers.insert(file.metadata()?.ino(), number);
            disk.inodes.push(Inode::File {
                file: File::open(path)?,
                durable: Vec::new(),
                lost: Vec::new(),
            });
            disk.pending
                .push(Change::Created(path.to_path_buf(), number));
        }
        Ok(file)
    }

    fn write(&self, file: &File, bytes: &[u8]) -> io::Result<()> {
        let mut disk = self.disk.lock();
        let failed = self.step(&mut disk, true);
        let written = if failed.is_ok() {
            bytes
        } else {
            &bytes[..bytes.len() / 2]
        };
        if self.process == disk.process {
            OsFiles.write(file, written)?;
        }
        failed
    }

    fn truncate(&self, file: &File, length: u64) -> io::Result<()> {
        let mut disk = self.disk.lock();
        self.step(&mut disk, false)?;
        OsFiles.truncate(file, length)?;
        if let Inode::File { lost, .. } = disk.inode(file) {
            let length = usize::try_from(length).unwrap();
            lost.iter_mut()
                .for_each(|range| range.end = range.end.min(length));
            lost.retain(|range| !range.is_empty());
        }
        Ok(())
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        let mut disk = self.disk.lock();
        let failed = self.step(&mut disk, true);
        if disk.lies {
            return failed;
        }
        let live = Inode::live(file);
        if let Inode::File { durable, lost, .. } = disk.inode(file) {
            if failed.is_err() {
                lost.push(durable.len()..live.len());
            } else {
                durable.clone_from(&live);
                for range in lost.iter() {
                    let end = range.end.min(live.len());
                    durable[range.start.min(end)..end].fill(0);
                }
            }
        }
        failed
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut disk = self.disk.lock();
        self.step(&mut disk, true)?;
        OsFiles.rename(from, to)?;
        disk.pending
            .push(Change::Renamed(from.to_path_buf(), to.to_path_buf()));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut disk = self.disk.lock();
        self.step(&mut disk, false)?;
        fs::remove_file(path)?;
        disk.pending.push(Change::Deleted(path.to_path_buf()));
        Ok(())
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let mut disk = self.disk.lock();
        self.step(&mut disk, true)?;
        OsFiles.create_dir(path)?;
        let number = disk.inodes.len();
        disk.inodes.push(Inode::Dir);
        disk.pending
            .push(Change::Created(path.to_path_buf(), number));
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut disk = self.disk.lock();
        self.step(&mut disk, true)?;
        if disk.lies {
            return Ok(());
        }
        let Disk { pending, names, .. } = &mut *disk;
        let (synced, rest) = std::mem::take(pending)
            .into_iter()
            .partition(|change| change.dir() == Some(dir));
        *pending = rest;
        let synced: Vec<Change> = synced;
        synced.iter().for_each(|change| change.apply(names));
        Ok(())
    }
}

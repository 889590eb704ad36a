//! A simulated disk in memory, for the log or a redb database.

use std::io;
use std::sync::Arc;

use fastrand::Rng;
use parking_lot::{Condvar, Mutex, MutexGuard};
use rkv_wal::Storage;

use super::{EIO, ENOSPC, SECTOR};

/// The fault at the operation that [`TestBackend::arm`] names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A power failure: the operation may be half done, and all later ones fail.
    Power,
    /// This operation fails, and later ones succeed.
    Once,
    /// The disk is full, and stays full.
    Full,
}

/// The disk as one process uses it. Clones belong to the same process.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestBackend {
    disk: Arc<(Mutex<Disk>, Condvar)>,
    /// The number of the process: see [`TestBackend::kill`].
    process: u64,
}

#[derive(Debug, Default)]
struct Disk {
    /// The content that a reader sees.
    live: Vec<u8>,
    /// The content that survives a power failure.
    durable: Vec<u8>,
    /// Changes since the last sync, in order.
    pending: Vec<Change>,
    /// The number of the running process. Others get errors.
    process: u64,
    /// Operations until the fault.
    armed: Option<(usize, Fault)>,
    fired: Option<Fault>,
    syncs_lie: bool,
    syncs_fail: bool,
    syncs_hang: bool,
    /// The number of syncs that hang now.
    hanging: usize,
}

#[derive(Clone, Debug)]
enum Change {
    Length(usize),
    Bytes(usize, Vec<u8>),
}

impl TestBackend {
    /// A disk with the given content, which is durable.
    pub(crate) fn holding(image: Vec<u8>) -> Self {
        let backend = Self::default();
        backend.disk().durable.clone_from(&image);
        backend.disk().live = image;
        backend
    }

    /// A disk that ignores syncs. No store is safe on it.
    pub(crate) fn lying(image: Vec<u8>) -> Self {
        let backend = Self::holding(image);
        backend.disk().syncs_lie = true;
        backend
    }

    /// The content that a reader sees.
    pub(crate) fn content(&self) -> Vec<u8> {
        self.disk().live.clone()
    }

    /// The offsets of `bytes`.
    pub(crate) fn find(&self, bytes: &[u8]) -> Vec<usize> {
        let live = &self.disk().live;
        let mut places = live.windows(bytes.len()).enumerate();
        let found = places.by_ref().filter(|(_, window)| *window == bytes);
        found.map(|(at, _)| at).collect()
    }

    pub(crate) fn fail_syncs(&self) {
        self.disk().syncs_fail = true;
    }

    /// Makes syncs hang until [`TestBackend::resume`].
    pub(crate) fn hang(&self) {
        self.disk().syncs_hang = true;
    }

    /// Returns once a sync hangs, or an operation has failed.
    pub(crate) fn await_hanging(&self) {
        let mut disk = self.disk();
        while disk.hanging == 0 && disk.fired.is_none() {
            self.disk.1.wait(&mut disk);
        }
    }

    pub(crate) fn resume(&self) {
        self.disk().syncs_hang = false;
        self.disk.1.notify_all();
    }

    /// Lets `fault` happen after `operations` writes, syncs and changes of length.
    pub(crate) fn arm(&self, operations: usize, fault: Fault) {
        self.disk().armed = Some((operations, fault));
    }

    /// The fault that has happened.
    pub(crate) fn fired(&self) -> Option<Fault> {
        self.disk().fired
    }

    /// Kills the process. The next one sees everything that was written, synced or not.
    pub(crate) fn kill(&self) -> Self {
        let mut disk = self.disk();
        disk.process += 1;
        disk.armed = None;
        disk.fired = None;
        Self {
            disk: self.disk.clone(),
            process: disk.process,
        }
    }

    /// The content after a power failure: everything that was synced, and a random part of the
    /// rest. A write can survive in part, sector by sector.
    pub(crate) fn power_failure(&self, rng: &mut Rng) -> Vec<u8> {
        let disk = self.disk();
        let mut image = disk.durable.clone();
        // The probability that a change survives.
        let share = rng.choice([0.0, 0.1, 0.5, 0.9, 1.0]).unwrap_or(0.5);
        for change in &disk.pending {
            match change {
                Change::Length(length) if rng.f64() < share => image.resize(*length, 0),
                Change::Length(_) => {}
                Change::Bytes(offset, data) => {
                    let torn = rng.bool();
                    let mut survives = rng.f64() < share;
                    for (at, part) in sectors(*offset, data) {
                        if torn {
                            survives = rng.f64() < share;
                        }
                        if survives && at + part.len() <= image.len() {
                            image[at..at + part.len()].copy_from_slice(part);
                        }
                    }
                }
            }
        }
        image
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.0.lock()
    }

    /// Applies a change. If the fault happens, applies a part of it.
    fn change(&self, change: Change) -> io::Result<()> {
        let mut disk = self.disk();
        let failed = self.step(&mut disk);
        match (&failed, change) {
            (Ok(()), change) => disk.apply(change),
            // The destructors of a killed process must not reach the disk.
            (Err(_), _) if self.process != disk.process => {}
            (Err(_), Change::Bytes(offset, mut data)) => {
                data.truncate(data.len() / 2);
                disk.apply(Change::Bytes(offset, data));
            }
            // The new length may survive, although the caller got an error.
            (Err(_), change) if disk.fired == Some(Fault::Power) => disk.apply(change),
            (Err(_), _) => {}
        }
        failed
    }

    /// Counts an operation.
    fn step(&self, disk: &mut Disk) -> io::Result<()> {
        if self.process != disk.process || disk.fired == Some(Fault::Power) {
            return Err(io::Error::from_raw_os_error(EIO));
        }
        if disk.fired == Some(Fault::Full) {
            return Err(io::Error::from_raw_os_error(ENOSPC));
        }
        match disk.armed {
            Some((0, fault)) => {
                disk.armed = None;
                disk.fired = Some(fault);
                self.disk.1.notify_all();
                let full = fault == Fault::Full;
                Err(io::Error::from_raw_os_error(if full {
                    ENOSPC
                } else {
                    EIO
                }))
            }
            Some((left, fault)) => {
                disk.armed = Some((left - 1, fault));
                Ok(())
            }
            None => Ok(()),
        }
    }
}

impl Disk {
    fn apply(&mut self, change: Change) {
        put(&mut self.live, &change);
        self.pending.push(change);
    }
}

fn put(image: &mut Vec<u8>, change: &Change) {
    match change {
        Change::Length(length) => image.resize(*length, 0),
        Change::Bytes(offset, data) => image[*offset..*offset + data.len()].copy_from_slice(data),
    }
}

/// Splits a write into sectors, which are written completely or not at all.
fn sectors(offset: usize, data: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let first = (SECTOR - offset % SECTOR).min(data.len());
    let (head, rest) = data.split_at(first);
    let rest = rest.chunks(SECTOR).enumerate();
    std::iter::once((offset, head))
        .chain(rest.map(move |(number, part)| (offset + first + number * SECTOR, part)))
}

fn place(offset: u64) -> usize {
    usize::try_from(offset).expect("a test's disk fits in memory")
}

impl Storage for TestBackend {
    fn size(&self) -> io::Result<u64> {
        Ok(self.disk().live.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let disk = self.disk();
        let start = place(offset);
        let part = disk.live.get(start..start + out.len());
        out.copy_from_slice(part.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(Change::Length(place(len)))
    }

    fn sync(&self) -> io::Result<()> {
        let mut disk = self.disk();
        disk.hanging += 1;
        self.disk.1.notify_all();
        while disk.syncs_hang {
            self.disk.1.wait(&mut disk);
        }
        disk.hanging -= 1;
        if disk.syncs_fail {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.step(&mut disk)?;
        if disk.syncs_lie {
            return Ok(());
        }
        for change in std::mem::take(&mut disk.pending) {
            put(&mut disk.durable, &change);
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.change(Change::Bytes(place(offset), data.to_vec()))
    }
}

impl redb::StorageBackend for TestBackend {
    fn len(&self) -> io::Result<u64> {
        Storage::size(self)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        Storage::read(self, offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        Storage::set_len(self, len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        Storage::write(self, offset, data)
    }
}

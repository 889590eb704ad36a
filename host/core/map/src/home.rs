//! The location of a map's file, and writes to it on a disk that may be full.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use redb::StorageBackend;

use crate::room_wait::{FULL_PAUSE, is_out_of_space};
use crate::{Budget, Folder, MapId};

/// The bytes written between two syncs. Otherwise the OS would write back a whole flush at once,
/// and delay commits of the log.
const SYNC_BYTES: u64 = 4 << 20;

/// The minimum time between two attempts to shrink a file, since flushes may bloat it again at
/// once.
const SHRINK_INTERVAL: Duration = Duration::from_secs(60);

/// The location of a map's file, and the state that its writers share.
#[derive(Debug, Clone)]
pub(crate) struct Home {
    pub(crate) folder: Arc<dyn Folder>,
    pub(crate) id: MapId,
    pub(crate) wait_for_space: Arc<WaitForSpace>,
    last_shrink: Arc<Mutex<Option<Instant>>>,
    /// The inode of the open file.
    inode: Arc<AtomicU64>,
    pub(crate) budget: Budget,
    /// See [`Maps::splitting_if`](crate::Maps::splitting_if).
    pub(crate) may_split: Arc<AtomicBool>,
}

impl Home {
    pub(crate) fn new(
        folder: Arc<dyn Folder>,
        id: MapId,
        budget: Budget,
        may_split: Arc<AtomicBool>,
    ) -> Self {
        Self {
            folder,
            id,
            wait_for_space: Arc::default(),
            last_shrink: Arc::default(),
            inode: Arc::default(),
            budget,
            may_split,
        }
    }

    pub(crate) fn name(&self) -> String {
        self.id.file_name()
    }

    pub(crate) fn name_of_copy(&self) -> String {
        self.id.copy_name()
    }

    pub(crate) fn allocated(&self) -> u64 {
        self.folder.allocated(&self.name()).unwrap_or_default()
    }

    /// The disk space of the file that is being written: the map's own file, or its copy.
    pub(crate) fn allocated_by_writer(&self) -> u64 {
        let name = if self.wait_for_space.is_copying.load(Ordering::Relaxed) {
            self.name_of_copy()
        } else {
            self.name()
        };
        self.folder.allocated(&name).unwrap_or_default()
    }

    pub(crate) fn create_copy(&self) -> io::Result<WaitingFile> {
        let file = self.folder.create(&self.name_of_copy())?;
        Ok(WaitingFile::new(file, self))
    }

    /// Records the inode that the file name refers to now, for `is_lost`.
    pub(crate) fn note_inode(&self) {
        let inode = self.folder.inode(&self.name()).unwrap_or_default();
        self.inode.store(inode, Ordering::Relaxed);
    }

    /// Whether somebody has deleted, moved or replaced the open file.
    pub(crate) fn is_lost(&self) -> bool {
        match self.folder.inode(&self.name()) {
            Ok(inode) => inode != self.inode.load(Ordering::Relaxed),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }

    pub(crate) fn loss_warning(&self) -> String {
        format!(
            "maps/{} was deleted or replaced while in use. This node still has the state, and writes the file again \
             if the disk has room. A restart before then loses the state: take a backup first",
            self.name()
        )
    }

    pub(crate) fn may_shrink(&self) -> bool {
        let last = *self.last_shrink.lock();
        last.is_none_or(|last| last.elapsed() >= SHRINK_INTERVAL)
    }

    pub(crate) fn postpone_shrinking(&self) {
        *self.last_shrink.lock() = Some(Instant::now());
    }
}

/// Controls whether a write to a full disk waits for space or fails.
#[derive(Debug, Default)]
pub(crate) struct WaitForSpace {
    pub(crate) waits: AtomicBool,
    pub(crate) is_waiting: AtomicBool,
    /// Set while the copy that shrinks the file is written. The copy fails instead of waiting, so
    /// that it never delays a flush.
    pub(crate) is_copying: AtomicBool,
}

impl WaitForSpace {
    fn may_wait(&self) -> bool {
        self.waits.load(Ordering::Relaxed) && !self.is_copying.load(Ordering::Relaxed)
    }

    /// Runs `work` with waiting disabled.
    pub(crate) fn suspended<T>(&self, work: impl FnOnce() -> T) -> T {
        self.is_copying.store(true, Ordering::Relaxed);
        let result = work();
        self.is_copying.store(false, Ordering::Relaxed);
        result
    }
}

/// A file whose writes wait while the disk is full. After a write error, redb would refuse reads
/// too.
#[derive(Debug)]
pub(crate) struct WaitingFile {
    file: Box<dyn StorageBackend>,
    home: Home,
    unsynced: AtomicU64,
    /// The disk space of the file at the last check, in bytes.
    allocated: AtomicU64,
}

impl WaitingFile {
    pub(crate) fn new(file: Box<dyn StorageBackend>, home: &Home) -> Self {
        Self {
            file,
            home: home.clone(),
            unsynced: AtomicU64::new(0),
            allocated: home.allocated_by_writer().into(),
        }
    }

    fn with_room(&self, attempt: impl Fn() -> io::Result<()>) -> io::Result<()> {
        let wait_for_space = &self.home.wait_for_space;
        let is_waiting = &wait_for_space.is_waiting;
        let is_full = |error: &io::Error| is_out_of_space(error) && wait_for_space.may_wait();
        let mut result = attempt();
        if result.as_ref().is_err_and(is_full) {
            tracing::error!(
                file = self.home.name(),
                "the disk is full: a flush waits for room"
            );
            is_waiting.store(true, Ordering::Relaxed);
            while result.as_ref().is_err_and(is_full) {
                std::thread::sleep(FULL_PAUSE);
                result = attempt();
            }
            is_waiting.store(false, Ordering::Relaxed);
        }
        result
    }

    /// If the file has grown, waits until enough space is free for the log. A node that cannot write
    /// its log takes no part in its cluster.
    fn leave_room(&self) -> io::Result<()> {
        let allocated = self.home.allocated_by_writer();
        if self.allocated.swap(allocated, Ordering::Relaxed) >= allocated {
            return Ok(());
        }
        self.with_room(|| match self.home.budget.disk() {
            space if space.free < space.floor() => Err(io::ErrorKind::StorageFull.into()),
            _ => Ok(()),
        })
    }
}

impl StorageBackend for WaitingFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.with_room(|| self.file.set_len(len))
    }

    /// Never retried: after a failed sync the OS may have dropped the data, and a retry would
    /// report success.
    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.with_room(|| self.file.write(offset, data))?;
        let bytes = data.len() as u64;
        if self.unsynced.fetch_add(bytes, Ordering::Relaxed) + bytes >= SYNC_BYTES {
            self.unsynced.store(0, Ordering::Relaxed);
            self.file.sync_data()?;
            self.leave_room()?;
        }
        Ok(())
    }
}

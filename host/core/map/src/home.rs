//! The name and the location of a map's file.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::folder::{WaitForSpace, WaitingFile};
use crate::{Budget, Folder};

/// The minimum time between two attempts to shrink a file, since flushes may bloat it again at
/// once.
const SHRINK_INTERVAL: Duration = Duration::from_secs(60);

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
}

impl Home {
    pub(crate) fn new(folder: Arc<dyn Folder>, id: MapId, budget: Budget) -> Self {
        Self {
            folder,
            id,
            wait_for_space: Arc::default(),
            last_shrink: Arc::default(),
            inode: Arc::default(),
            budget,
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
        let name = match self.wait_for_space.is_copying.load(Ordering::Relaxed) {
            true => self.name_of_copy(),
            false => self.name(),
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

//! The budget of a node's disk: how it is divided, and how much free space each operation needs.
//!
//! ```text
//! reserve   stays free, for the log and for flushes of writes that were already acknowledged
//! log       LOG_FACTOR times the size at which a snapshot is due
//! fixed     modules, their native code, and the node's own snapshots
//! maps      FILE_FACTOR times the data
//! work      WORK_FACTOR times the data, for the largest operation
//! ```
//!
//! On a disk that other programs use too, the reserve and the log follow the node's [share](Space::share) of the disk.
//!
//! The default quota is the amount of data for which all five fit. `docs/operating/sizing.md` has a table of the results.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::own_files::OwnFiles;
use crate::{Folder, MapId, Space};

const MIB: u64 = 1 << 20;

/// A new file is up to this many times as large as its data: redb splits pages in the middle, and
/// rounds a value that stays whole up to a power of two.
const FILL_FACTOR: u64 = 2;

/// A file with more than this many times its data is shrunk.
const FILE_FACTOR: u64 = 3;

/// The largest operation writes a new file beside the old one. Two snapshot files, such as a backup
/// and a transfer, need the same space.
const WORK_FACTOR: u64 = FILL_FACTOR;

/// The log reaches back to the older of two snapshots, keeps some entries before that one for slow followers, and
/// grows while the next snapshot is written.
const LOG_FACTOR: u64 = 4;

/// A snapshot is due at the latest when the log has grown by the node's share of the disk divided by this.
const SNAPSHOT_SHARE: u64 = 16;

/// The same limit in bytes, for large disks.
const MAX_SNAPSHOT_INTERVAL: u64 = 256 * MIB;

/// Room for the files that do not grow with the data.
const FIXED_BYTES: u64 = 8 * MIB;

/// A flush copies each page that it changes, and may change a page for each key.
const PAGE_BYTES: u64 = 4096;

/// A module is stored as a file, in the log, and as native code, which takes up to four times the module's size.
const MODULE_FACTOR: u64 = 6;

/// A node keeps two snapshots while it writes a third.
pub const SNAPSHOTS_ON_DISK: u64 = 3;

/// The default quota on a disk that is too small for the budget.
const MIN_QUOTA: u64 = MIB;

/// Work that takes disk space for a while. All sizes are in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Writing changes to the file of a map.
    Flush {
        /// The size of the changes.
        unflushed: u64,
    },
    /// Copying a map into a smaller file.
    Shrink {
        /// The data of the map.
        data: u64,
    },
    /// Writing a backup, which stays on the disk until the client has read it.
    Backup {
        /// The size of the file.
        size: u64,
    },
    /// Writing a complete snapshot for another node.
    Send {
        /// The size of the file.
        size: u64,
    },
    /// Receiving a complete snapshot, deleting the old state, and filling new maps. A node that joins does this too.
    Receive {
        /// The size of the file.
        size: u64,
        /// The part of the file that an earlier attempt has stored.
        arrived: u64,
        /// The maps and snapshots that are deleted once the file has arrived.
        replaced: u64,
    },
    /// Storing a module.
    Upload {
        /// The size of the module.
        size: u64,
    },
    /// Keeping the state of a memory machine for a rollback. Every snapshot contains that state.
    KeepState {
        /// The size of the state.
        growth: u64,
    },
    /// Returning a stored machine to a kept state.
    Return {
        /// The data that is written.
        size: u64,
    },
    /// Creating a data directory from a backup, and starting a node on it.
    Restore {
        /// The size of the backup.
        size: u64,
    },
}

impl Operation {
    /// The most that the operation adds to the disk at any moment.
    pub fn bytes(self) -> u64 {
        // Sizes can come from a peer.
        let with_maps = |size: u64| size.saturating_mul(1 + FILL_FACTOR);
        match self {
            Self::Flush { unflushed: data }
            | Self::Shrink { data }
            | Self::Return { size: data } => data.saturating_mul(FILL_FACTOR),
            Self::Backup { size } | Self::Send { size } => size,
            Self::Receive {
                size,
                arrived,
                replaced,
            } => {
                let peak = with_maps(size).saturating_sub(replaced).max(size);
                peak.saturating_sub(arrived)
            }
            Self::Upload { size } => size.saturating_mul(MODULE_FACTOR + SNAPSHOTS_ON_DISK),
            Self::KeepState { growth } => growth.saturating_mul(SNAPSHOTS_ON_DISK),
            Self::Restore { size } => with_maps(size).saturating_add(FIXED_BYTES),
        }
    }

    /// The space that must remain free in addition to [`Self::bytes`].
    fn margin(self, disk: Space) -> u64 {
        match self {
            // A backup must not use the reserve, or the node would refuse client writes.
            Self::Backup { .. } => disk.reserve(),
            // A node whose disk is full of old data can only get rid of it by receiving the smaller state.
            Self::Receive { size, replaced, .. } if replaced / (1 + FILL_FACTOR) >= size => {
                MIB.min(disk.floor())
            }
            // Likewise, only a shrink frees the file of a map that was emptied.
            Self::Shrink { data } if data <= MIB => MIB.min(disk.floor()),
            _ => disk.floor(),
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Flush { .. } => "a flush",
            Self::Shrink { .. } => "shrinking a map",
            Self::Backup { .. } => "a backup",
            Self::Send { .. } => "sending a snapshot",
            Self::Receive { .. } => "receiving a snapshot",
            Self::Upload { .. } => "storing this module",
            Self::KeepState { .. } => "keeping the present state for a rollback",
            Self::Return { .. } => "returning to that state",
            Self::Restore { .. } => "restoring this backup",
        })
    }
}

/// An operation does not fit the disk. Nothing was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "{operation} needs {} MiB of free disk space, and {} MiB are available: {}",
    .needed.div_ceil(MIB),
    .available / MIB,
    remedy(*.operation)
)]
pub struct Shortage {
    /// The operation.
    pub operation: Operation,
    /// The free space that the operation needs, with its margin, in bytes.
    pub needed: u64,
    /// The free space that no other operation has reserved, in bytes.
    pub available: u64,
}

fn remedy(operation: Operation) -> &'static str {
    match operation {
        Operation::Restore { .. } => "choose a --data-dir on a larger disk",
        Operation::Backup { .. } => {
            "take the backup from a node with more room, enlarge this disk, or delete data and run `rkv compact`"
        }
        Operation::Upload { .. } => {
            "remove modules with `rkv module rm`, enlarge the disk, or delete data and run `rkv compact`"
        }
        _ => "enlarge the disk, or delete data and run `rkv compact`",
    }
}

/// The sizes of one map, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MapSizes {
    /// The disk space of the map's file.
    pub file: u64,
    /// The size of the map's pairs and rollback state.
    pub data: u64,
    /// The flushed data that is stored in pieces, which fill their pages.
    pub in_pieces: u64,
    /// The size of the writes that are not flushed yet.
    pub unflushed: u64,
}

/// The most that a flush of so many changed `keys` copies, in a map with `data` bytes. Deleting a key takes as much as
/// writing one: redb can reuse the old pages only after the flush.
pub(crate) fn copied_bytes(keys: u64, data: u64) -> u64 {
    keys.saturating_mul(PAGE_BYTES).min(FILL_FACTOR * data)
}

impl MapSizes {
    /// The most that any flush of this map copies.
    pub fn most_copied_bytes(self) -> u64 {
        copied_bytes(u64::MAX, self.data)
    }
}

impl Space {
    /// Stands for a file system that reports no size.
    pub const UNLIMITED: Self = Self {
        total: 1 << 60,
        free: 1 << 60,
        foreign: 0,
    };

    /// Checks that an operation fits this disk.
    ///
    /// # Errors
    /// The space that is needed, and the space that is available.
    pub fn check(self, operation: Operation) -> Result<(), Shortage> {
        let needed = operation.bytes().saturating_add(operation.margin(self));
        if needed <= self.free {
            return Ok(());
        }
        Err(Shortage {
            operation,
            needed,
            available: self.free,
        })
    }

    /// The growth of the log after which a snapshot is due at the latest, in bytes.
    pub fn snapshot_interval(self) -> u64 {
        (self.share() / SNAPSHOT_SHARE).min(MAX_SNAPSHOT_INTERVAL)
    }

    /// The log's part of the budget, in bytes.
    pub fn log_budget(self) -> u64 {
        LOG_FACTOR * self.snapshot_interval()
    }

    /// How many more bytes a log of `log_bytes` may take. The file of the log never shrinks, so on a small disk the
    /// budget is a hard limit. On a large disk the log may also use the space that `data` does not need for an operation.
    pub fn log_room(self, log_bytes: u64, data: u64) -> u64 {
        let needed = self.reserve() + (FILE_FACTOR - FILL_FACTOR + WORK_FACTOR) * data;
        let spare = self.free.saturating_sub(needed);
        let allowed = if self.snapshot_interval() < MAX_SNAPSHOT_INTERVAL {
            self.log_budget()
        } else {
            self.log_budget().max(log_bytes + spare)
        };
        allowed.saturating_sub(log_bytes)
    }

    /// The amount of data for which the whole budget fits this disk, in bytes. A quota lasts, so it ignores other programs.
    pub fn default_quota(self) -> u64 {
        let whole = Self { foreign: 0, ..self };
        let taken = whole.reserve() + whole.log_budget() + FIXED_BYTES;
        (self.total.saturating_sub(taken) / (FILE_FACTOR + WORK_FACTOR)).max(MIN_QUOTA)
    }

    /// How many more bytes of commands this disk can take. Negative if the reserve is in use already. `maps` has the
    /// sizes of each map.
    ///
    /// Deleting data does not shrink a file, but later writes reuse its pages. Such room is hard to predict, so it
    /// replaces at most half of the reserve.
    pub fn room_to_grow(self, maps: impl IntoIterator<Item = MapSizes>) -> i64 {
        let (mut needed, mut reusable) = (self.reserve(), 0);
        for map in maps {
            let unflushed = map.unflushed;
            needed += Operation::Flush { unflushed }.bytes();
            let dense = map.in_pieces.min(map.data);
            let in_use = dense + FILL_FACTOR * (map.data - dense);
            reusable += map.file.saturating_sub(in_use);
        }
        let available = self.free + reusable.min(self.reserve() / 2);
        // A command takes room in the log and in a map.
        let room =
            (i128::from(available) - i128::from(needed)).div_euclid(i128::from(1 + FILL_FACTOR));
        i64::try_from(room).unwrap_or(i64::MAX)
    }

    /// The bytes that one command may write at a [`Self::room_to_grow`] of `room`. Its flush may use an eighth of the
    /// reserve. Unused pages may stand in for another half, so more than the floor of a flush stays free.
    pub fn room_for_copies(self, room: i64) -> u64 {
        let beyond_reserve = room.saturating_mul(1 + FILL_FACTOR.cast_signed());
        (self.reserve() / 8).saturating_add_signed(beyond_reserve) / FILL_FACTOR
    }

    /// The bytes of pages that one flush may copy. The next flushes reuse the old pages, so a part of the reserve suffices.
    pub fn room_for_pages(self) -> u64 {
        self.free.saturating_sub(self.reserve()) + self.reserve() / 8
    }

    /// Whether a file of `file_bytes` is so much larger than its `data` that a copy is worth writing.
    pub fn is_bloated(self, file_bytes: u64, data: u64) -> bool {
        file_bytes > (FILE_FACTOR * data).max(FILL_FACTOR * data + self.floor())
    }
}

/// Keeps operations that run at the same time from counting on the same free space. Clones share the reservations.
#[derive(Debug, Clone)]
pub struct Budget {
    folder: Arc<dyn Folder>,
    /// `None` if the node is assumed to have the disk to itself.
    own: Option<Arc<OwnFiles>>,
    reserved: Arc<Mutex<u64>>,
}

/// Space that an operation has yet to write. Dropping the reservation releases the space.
#[derive(Debug)]
pub struct Reservation {
    reserved: Arc<Mutex<u64>>,
    total: u64,
    left: u64,
}

impl Budget {
    /// Creates the budget of the disk that contains `folder`.
    pub fn new(folder: Arc<dyn Folder>) -> Self {
        Self {
            folder,
            own: None,
            reserved: Arc::default(),
        }
    }

    /// This budget for a node whose files are at `paths`.
    pub(crate) fn owning(self, paths: Vec<PathBuf>) -> Self {
        let own = Some(Arc::new(OwnFiles::new(paths)));
        Self { own, ..self }
    }

    /// Whether a running operation has reserved space.
    pub fn has_reservations(&self) -> bool {
        *self.reserved.lock() > 0
    }

    /// The disk space that the file of a map takes, in bytes. 0 if there is no such file.
    pub fn allocated(&self, id: MapId) -> u64 {
        self.folder.allocated(&id.file_name()).unwrap_or_default()
    }

    /// The total and free space of the disk, ignoring reservations.
    pub fn disk(&self) -> Space {
        let disk = self.folder.space().ok().filter(|disk| disk.total > 0);
        match (disk, &self.own) {
            (Some(disk), Some(own)) => disk.with_own(own.bytes()),
            (Some(disk), None) => disk,
            (None, _) => Space::UNLIMITED,
        }
    }

    /// Reserves the space for an operation.
    ///
    /// # Errors
    /// If the operation does not fit beside those that are running.
    pub fn reserve(&self, operation: Operation) -> Result<Reservation, Shortage> {
        let (disk, total) = (self.disk(), operation.bytes());
        let mut reserved = self.reserved.lock();
        let free = disk.free.saturating_sub(*reserved);
        Space { free, ..disk }.check(operation)?;
        *reserved += total;
        Ok(Reservation {
            reserved: Arc::clone(&self.reserved),
            total,
            left: total,
        })
    }
}

impl Reservation {
    /// Notes that the operation has written `bytes` since it began. The free space of the disk now reflects them.
    pub fn written(&mut self, bytes: u64) {
        let left = self.total.saturating_sub(bytes).min(self.left);
        *self.reserved.lock() -= self.left - left;
        self.left = left;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.written(u64::MAX);
    }
}

#[cfg(test)]
mod tests;

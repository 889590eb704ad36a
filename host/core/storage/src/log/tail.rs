//! Which entries the log contains, and the recent ones in memory. Does no I/O.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;

use openraft::{LogIdOptionExt, LogState};

use super::weight;
use crate::StorageError;
use rkv_types::LogIndex;
use rkv_wire::{Entry, LogId, TypeConfig};

/// The most entries that stay in memory once they are on disk. A small entry takes several times its weight in memory, so
/// the limit in bytes alone would keep about 150 MiB of them.
const MAX_RECENT: usize = 32_000;

/// All remembered positions are forgotten when there are this many.
const MAX_POSITIONS: usize = 1_024;

/// Limits which entries a purge removes from the disk.
///
/// openraft purges up to the newest snapshot. If that file turns out to be damaged, the state can
/// only be rebuilt from the older snapshot *and the entries after it*. So they stay until the older
/// of the two kept snapshots covers them. See `SnapshotStore::purge_floor`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PurgeFloor {
    /// All entries that openraft purges may be removed.
    #[default]
    Unlimited,
    /// No entry may be removed: there are not two snapshots yet.
    Nothing,
    /// Entries up to this one may be removed.
    Upto(LogId),
}

/// The content of the log, including entries that are not on disk yet.
///
/// ```text
/// index  discarded      purged         tail_start()      last
///   .....|..............|..............|.................|
///   removed  kept for the   on disk        in memory, and partly
///            older snapshot                on disk
/// ```
#[derive(Debug, Default)]
pub(super) struct Tail {
    /// Consecutive entries that end at `last`.
    recent: VecDeque<Recent>,
    /// Sum of the weights of `recent`.
    weight: u64,
    /// Entries on disk are dropped from `recent` while `weight` is above this.
    limit: u64,
    /// Position of the next entry, see `entry.rs`.
    position: u64,
    last: Option<LogId>,
    /// The last entry that openraft has purged.
    purged: Option<LogId>,
    /// The last entry that is removed from the disk. At most `purged`, limited by `floor`.
    discarded: Option<LogId>,
    floor: PurgeFloor,
    /// A second floor, for an archiver.
    hold: PurgeFloor,
    /// The number of the last append. Unlike an index, it is never reused after a truncation.
    ticket: u64,
    /// Changes when entries are removed. An older [`Slice`] is then invalid.
    epoch: u64,
    /// The positions of some entries on disk. The node asks for the same few indexes several times a second, and each read
    /// from the disk checks a whole frame.
    positions: HashMap<LogIndex, u64>,
}

#[derive(Debug)]
struct Recent {
    entry: Entry,
    weight: u64,
    position: u64,
    ticket: u64,
}

/// The result of an append.
#[derive(Debug)]
pub(super) struct Appended {
    /// For [`Tail::mark_durable`].
    pub(super) ticket: u64,
    /// Sum of the weights of the entries.
    pub(super) weight: u64,
    /// Position of the first entry.
    pub(super) position: u64,
}

/// Where the entries of a range are.
#[derive(Debug)]
pub(super) struct Slice {
    /// Entries to read from the disk. Valid while [`Tail::epoch`] is the same.
    pub(super) disk: Range<LogIndex>,
    /// Entries that follow those on disk.
    pub(super) recent: Vec<Entry>,
    pub(super) epoch: u64,
}

/// The size of the log after an index.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum BytesAfter {
    Known(u64),
    /// Unknown until the position of this entry is read from the disk, see [`Tail::remember`].
    OnDisk(LogIndex),
}

impl Tail {
    /// A log whose entries are all on disk.
    pub(super) fn new(
        limit: u64,
        discarded: Option<LogId>,
        last: Option<LogId>,
        position: u64,
    ) -> Self {
        Self {
            limit,
            position,
            last,
            purged: discarded,
            discarded,
            ..Self::default()
        }
    }

    pub(super) fn state(&self) -> LogState<TypeConfig> {
        LogState {
            last_purged_log_id: self.purged,
            last_log_id: self.last,
        }
    }

    pub(super) fn discarded(&self) -> Option<LogId> {
        self.discarded
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Adds entries.
    ///
    /// # Errors
    /// [`StorageError::Refused`] if an entry does not follow the one before it. Nothing is added
    /// then.
    pub(super) fn append(&mut self, entries: &[Entry]) -> Result<Appended, StorageError> {
        let mut last = self.last;
        for entry in entries {
            if last.is_some() && last.next_index() != entry.log_id.index {
                return Err(StorageError::Refused(format!(
                    "entry {} cannot follow entry {} in the log",
                    entry.log_id.index,
                    last.next_index() - 1,
                )));
            }
            last = Some(entry.log_id);
        }
        self.ticket += 1;
        let position = self.position;
        for entry in entries {
            let weight = weight(entry);
            self.recent.push_back(Recent {
                entry: entry.clone(),
                weight,
                position: self.position,
                ticket: self.ticket,
            });
            self.position += weight;
        }
        self.last = last;
        let weight = self.position - position;
        self.weight += weight;
        Ok(Appended {
            ticket: self.ticket,
            weight,
            position,
        })
    }

    /// Removes all entries after `after`. Returns the first removed index, if any.
    ///
    /// # Errors
    /// [`StorageError::Refused`] if `after` is before the last purged entry.
    pub(super) fn truncate(
        &mut self,
        after: Option<LogId>,
    ) -> Result<Option<LogIndex>, StorageError> {
        let from = after.next_index();
        if from < self.purged.next_index() {
            return Err(StorageError::Refused(format!(
                "cannot truncate the log from {from}: it is purged up to {}",
                self.purged.next_index() - 1,
            )));
        }
        if from >= self.last.next_index() {
            return Ok(None);
        }
        while self
            .recent
            .back()
            .is_some_and(|recent| recent.entry.log_id.index >= from)
        {
            let recent = self.recent.pop_back();
            self.weight -= recent.map_or(0, |recent| recent.weight);
        }
        self.last = after;
        self.next_epoch();
        Ok(Some(from))
    }

    /// Purges entries up to `upto`. Returns the last entry to remove from the disk, if any.
    pub(super) fn purge(&mut self, upto: LogId) -> Option<LogId> {
        if self.purged.next_index() > upto.index {
            return None;
        }
        self.purged = Some(upto);
        if self.last.next_index() <= upto.index {
            // The leader sent a snapshot that is ahead of this log. All entries must go, whatever
            // the floor: the next one follows the snapshot, and the log may have no gap.
            self.last = Some(upto);
            return Some(self.discard(upto));
        }
        self.discard_to_floor()
    }

    /// Changes the floor. Returns the last entry to remove from the disk, if any.
    pub(super) fn set_floor(&mut self, floor: PurgeFloor) -> Option<LogId> {
        self.floor = floor;
        self.discard_to_floor()
    }

    /// Like [`Self::set_floor`], for the floor of an archiver.
    pub(super) fn set_hold(&mut self, hold: PurgeFloor) -> Option<LogId> {
        self.hold = hold;
        self.discard_to_floor()
    }

    fn discard_to_floor(&mut self) -> Option<LogId> {
        let mut upto = self.purged?;
        for floor in [self.floor, self.hold] {
            match floor {
                PurgeFloor::Unlimited => {}
                PurgeFloor::Nothing => return None,
                PurgeFloor::Upto(floor) => upto = upto.min(floor),
            }
        }
        (self.discarded < Some(upto)).then(|| self.discard(upto))
    }

    fn discard(&mut self, upto: LogId) -> LogId {
        while self
            .recent
            .front()
            .is_some_and(|recent| recent.entry.log_id.index <= upto.index)
        {
            self.drop_front();
        }
        self.discarded = Some(upto);
        self.next_epoch();
        upto
    }

    fn next_epoch(&mut self) {
        self.epoch += 1;
        self.positions.clear();
    }

    fn drop_front(&mut self) {
        let recent = self.recent.pop_front();
        self.weight -= recent.map_or(0, |recent| recent.weight);
    }

    /// Marks appends up to `ticket` as on disk. Drops the oldest of them while a limit is
    /// exceeded.
    pub(super) fn mark_durable(&mut self, ticket: u64) {
        while (self.weight > self.limit || self.recent.len() > MAX_RECENT)
            && self
                .recent
                .front()
                .is_some_and(|recent| recent.ticket <= ticket)
        {
            self.drop_front();
        }
    }

    /// All entries of `start..end`.
    pub(super) fn slice(&self, start: LogIndex, end: LogIndex) -> Slice {
        let range = self.clamp(start, end);
        let split = self.tail_start().clamp(range.start, range.end);
        let recent = self.recent_from(split..range.end);
        let recent = recent.map(|recent| recent.entry.clone()).collect();
        Slice {
            disk: range.start..split,
            recent,
            epoch: self.epoch,
        }
    }

    /// The first entries of `start..end`, up to `bytes`, at least one if there is any. Either all
    /// from the disk or all from memory.
    pub(super) fn slice_limited(&self, start: LogIndex, end: LogIndex, bytes: u64) -> Slice {
        let range = self.clamp(start, end);
        let split = self.tail_start().clamp(range.start, range.end);
        let mut recent = Vec::new();
        if split == range.start {
            let mut left = bytes;
            for next in self.recent_from(range.clone()) {
                if next.weight > left && !recent.is_empty() {
                    break;
                }
                left = left.saturating_sub(next.weight);
                recent.push(next.entry.clone());
            }
        }
        Slice {
            disk: range.start..split,
            recent,
            epoch: self.epoch,
        }
    }

    /// The size of the log after `index`, or of the whole log for `None`.
    pub(super) fn bytes_after(&self, index: Option<LogIndex>) -> BytesAfter {
        let start = index.map_or(0, |index| index.saturating_add(1));
        let range = self.clamp(start, LogIndex::MAX);
        if range.is_empty() {
            return BytesAfter::Known(0);
        }
        let position = match self.recent_from(range.clone()).next() {
            Some(first) if range.start >= self.tail_start() => Some(first.position),
            _ => self.positions.get(&range.start).copied(),
        };
        position.map_or(BytesAfter::OnDisk(range.start), |position| {
            BytesAfter::Known(self.position - position)
        })
    }

    /// Remembers the position of an entry that was read from the disk in `epoch`, and returns the size of the log from that
    /// entry on. Returns `None` if entries were removed since.
    pub(super) fn remember(&mut self, epoch: u64, index: LogIndex, position: u64) -> Option<u64> {
        if epoch != self.epoch {
            return None;
        }
        if self.positions.len() >= MAX_POSITIONS {
            self.positions.clear();
        }
        self.positions.insert(index, position);
        Some(self.position - position)
    }

    /// The part of `start..end` that the log contains.
    fn clamp(&self, start: LogIndex, end: LogIndex) -> Range<LogIndex> {
        let start = start.max(self.discarded.next_index());
        let end = end.min(self.last.next_index());
        start..end.max(start)
    }

    /// The first index of `recent`, or the index after `last`.
    fn tail_start(&self) -> LogIndex {
        match self.recent.front() {
            Some(recent) => recent.entry.log_id.index,
            None => self.last.next_index(),
        }
    }

    fn recent_from(&self, range: Range<LogIndex>) -> impl Iterator<Item = &Recent> {
        let skipped = range.start.saturating_sub(self.tail_start());
        let skipped = usize::try_from(skipped).unwrap_or(usize::MAX);
        let wanted = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
        self.recent.iter().skip(skipped).take(wanted)
    }
}

#[cfg(test)]
mod tests;

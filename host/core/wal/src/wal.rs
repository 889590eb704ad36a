use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::RwLock;

use super::frame::{Frame, Record, SealedFrame};
use super::index::Index;
use super::layout::{Extent, ExtentHeader, FRAMES_OFFSET, RECEIPT_OFFSET, receipt};
use super::storage::LogFile;
use super::{Error, HardState, WalReader};

/// Size of the writes that fill a new extent with zeros, in bytes. Linux caches a file in pieces as large as the
/// writes that created them, and each later commit passes over all blocks of its piece.
const ZEROS_BYTES: usize = 64 << 10;

/// A commit is padded with zeros to a multiple of this size. To write a part of a page that has left its cache, the system
/// would first read the page from the disk.
const PAGE_BYTES: u64 = 4 << 10;

/// An open log. It has one writer, and any number of [`WalReader`]s.
#[derive(Debug)]
pub struct Wal {
    pub(super) file: Arc<LogFile>,
    pub(super) index: Arc<RwLock<Index>>,
    /// The extents in use, in the order of their sequence numbers. Frames are added to the last
    /// one.
    pub(super) extents: VecDeque<Extent>,
    /// The slots that are not in use.
    pub(super) free: BTreeSet<u64>,
    /// The number of slots in the file.
    pub(super) slots: u64,
    /// File offset of the next frame.
    pub(super) end: u64,
    pub(super) next_frame: u64,
    /// The slot that gets the receipts of new frames.
    pub(super) receipt_slot: u64,
    pub(super) has_lost_commit: bool,
    pub(super) state: HardState,
}

impl Wal {
    /// Fails if the last commit does not read back, although that commit was synced.
    pub fn expect_whole(&self) -> Result<(), Error> {
        if self.has_lost_commit {
            let (path, frame) = (self.file.path.clone(), self.next_frame);
            return Err(Error::LostCommit { path, frame });
        }
        Ok(())
    }

    /// The newest vote, committed id and purged id on disk.
    pub fn state(&self) -> HardState {
        self.state
    }

    /// The random id of the file.
    pub fn file_id(&self) -> super::FileId {
        self.file.superblock.id
    }

    /// A reader for the same log.
    pub fn reader(&self) -> WalReader {
        WalReader {
            file: Arc::clone(&self.file),
            index: Arc::clone(&self.index),
        }
    }

    /// Whether an incomplete frame follows the last one: a commit was interrupted.
    pub fn has_torn_frame(&self) -> Result<bool, Error> {
        let mut header = [0; SealedFrame::HEADER_BYTES];
        let last = self.extents.back();
        let room = last.map_or(0, |last| self.end_of(last) - self.end);
        if room < header.len() as u64 {
            return Ok(false);
        }
        self.file.read(self.end, &mut header)?;
        Ok(SealedFrame::number_in(&header) == self.next_frame)
    }

    /// Writes and syncs a frame. Returns how long the sync took.
    ///
    /// After an error the log must not be written any more. The system may have dropped data that
    /// it could not write, and would report success for the next sync.
    pub fn commit(&mut self, frame: &mut Frame) -> Result<Duration, Error> {
        // Recovery would take a frame without records for the end of the log.
        if frame.is_empty() {
            return Ok(Duration::ZERO);
        }
        let (last, id, size) = (self.extents.back(), self.file.superblock.id, frame.size());
        if last.is_none_or(|last| self.end + size > self.end_of(last)) {
            self.begin_extent(size)?;
        }
        let extent_end = self
            .extents
            .back()
            .map_or(u64::MAX, |last| self.end_of(last));
        let padded_end = (self.end + size)
            .next_multiple_of(PAGE_BYTES)
            .min(extent_end);
        let (bytes, sealed) = frame.seal(&id, self.next_frame, (padded_end - self.end) as usize)?;
        self.file.write(self.end, bytes)?;
        let started = Instant::now();
        self.file.sync()?;
        let duration = started.elapsed();
        // Not synced: a missing receipt only matters if the frame is also damaged.
        let at = self.file.superblock.offset_of(self.receipt_slot) + RECEIPT_OFFSET;
        self.file.write(at, &receipt(&id, sealed.number))?;
        self.apply(sealed)?;
        self.has_lost_commit = false;
        self.free_extents();
        Ok(duration)
    }

    /// Updates the index and the state with the frame at `end`.
    pub(super) fn apply(&mut self, sealed: SealedFrame<'_>) -> Result<(), Error> {
        let records: Vec<Record<'_>> = sealed.records().collect::<Result<_, _>>()?;
        self.index
            .write()
            .add(self.end, sealed.size, records.iter());
        for record in records {
            match record {
                Record::Vote(vote) => self.state.vote = Some(vote),
                Record::Committed(committed) => self.state.committed = Some(committed),
                Record::Purged(upto) => self.state.purged = Some(upto),
                Record::Entry { .. } | Record::Truncation { .. } => {}
            }
        }
        self.end += sealed.size;
        self.next_frame = sealed.number + 1;
        Ok(())
    }

    /// Frees the extents whose entries are all purged.
    pub(super) fn free_extents(&mut self) {
        let first_kept = self.state.first_kept();
        while self
            .extents
            .get(1)
            .is_some_and(|second| second.header.next_index <= first_kept)
        {
            if let Some(extent) = self.extents.pop_front() {
                self.free.extend(extent.slots());
            }
        }
    }

    /// Begins an extent with room for a frame of `size` bytes.
    fn begin_extent(&mut self, size: u64) -> Result<(), Error> {
        let slots = (FRAMES_OFFSET + size).div_ceil(self.file.superblock.slot_bytes);
        let slot = match self.find_free(slots) {
            Some(slot) => slot,
            None => self.grow(slots)?,
        };
        let sequence = self
            .extents
            .back()
            .map_or(0, |last| last.header.sequence + 1);
        let last_entry = self.index.read().last().map(|frame| frame.last);
        let next_index = last_entry.map_or(self.state.first_kept(), |last| last + 1);
        let slots = u32::try_from(slots).map_err(|_| Error::TooLarge(size as usize))?;
        let header = ExtentHeader::new(sequence, slots, self.next_frame, next_index, self.state);
        let extent = Extent { slot, header };
        let start = self.start_of(&extent);
        self.file
            .write(start, &header.to_block(&self.file.superblock.id))?;
        self.free.retain(|slot| !extent.slots().contains(slot));
        self.receipt_slot = self.extents.back().map_or(slot, |last| last.slot);
        self.extents.push_back(extent);
        self.end = start + FRAMES_OFFSET;
        Ok(())
    }

    /// The first of `slots` consecutive free slots.
    fn find_free(&self, slots: u64) -> Option<u64> {
        let is_free = |first: &u64| (*first..*first + slots).all(|slot| self.free.contains(&slot));
        self.free.iter().copied().find(is_free)
    }

    /// Adds slots to the file and fills them with zeros. Returns the first.
    fn grow(&mut self, slots: u64) -> Result<u64, Error> {
        let first = self.slots;
        let [mut at, end] = [first, first + slots].map(|slot| self.file.superblock.offset_of(slot));
        let extended = self.file.storage.set_len(end);
        extended.map_err(Error::io("extend", &self.file.path))?;
        let zeros = vec![0; ZEROS_BYTES.min((end - at) as usize)];
        while at < end {
            let piece = &zeros[..zeros.len().min((end - at) as usize)];
            self.file.write(at, piece)?;
            at += piece.len() as u64;
        }
        self.slots += slots;
        Ok(first)
    }

    pub(super) fn start_of(&self, extent: &Extent) -> u64 {
        self.file.superblock.offset_of(extent.slot)
    }

    fn end_of(&self, extent: &Extent) -> u64 {
        self.file.superblock.offset_of(extent.slots().end)
    }
}

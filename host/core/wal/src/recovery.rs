//! Reads a log file after a start, however the last run ended.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;

use super::frame::{Record, SealedFrame};
use super::layout::{Extent, ExtentHeader, FRAMES_OFFSET, SLOTS_OFFSET, Superblock, receipt_in};
use super::storage::LogFile;
use super::{Error, HardState, Storage, Wal};

impl Wal {
    /// Opens a log and checks all of it. Everything that can be read afterwards is durable.
    ///
    /// `path` is used in errors only. A file must not be open twice.
    pub fn open(storage: Box<dyn Storage>, path: PathBuf) -> Result<Self, Error> {
        let wal = Self::salvage(storage, path)?;
        wal.expect_whole()?;
        Ok(wal)
    }

    /// Like [`Self::open`], but accepts a log that has [lost its last commit](Self::expect_whole). The next commit takes the
    /// place of the lost one, and the log is then valid again.
    pub fn salvage(storage: Box<dyn Storage>, path: PathBuf) -> Result<Self, Error> {
        let length = storage.size().map_err(Error::io("measure", &path))?;
        let mut block = vec![0; SLOTS_OFFSET.min(length) as usize];
        let read = storage.read(0, &mut block);
        read.map_err(Error::io("read", &path))?;
        let superblock = Superblock::decode(&block, &path.display())?;
        let file = LogFile {
            storage,
            superblock,
            path,
        };
        // The file grows by whole slots. If it is shorter, entries are missing.
        let slots = length - SLOTS_OFFSET;
        if !slots.is_multiple_of(superblock.slot_bytes) {
            return Err(file.damaged(format!("it is cut off after {length} bytes")));
        }
        recover(file, slots / superblock.slot_bytes)
    }
}

/// Reads the extents in use of a file with `slots` slots.
fn recover(file: LogFile, slots: u64) -> Result<Wal, Error> {
    let (found, last_receipt) = read_headers(&file, slots)?;
    let with_header: BTreeSet<u64> = found.values().map(|extent| extent.slot).collect();
    let receipt_slot = receipt_slot(&found);
    let extents = extents_in_use(&file, found)?;
    let first = extents.front().map(|extent| extent.header);
    let mut wal = Wal {
        file: Arc::new(file),
        index: Arc::default(),
        free: (0..slots).collect(),
        extents: VecDeque::new(),
        slots,
        end: 0,
        receipt_slot,
        has_lost_commit: false,
        next_frame: first.map_or(0, |first| first.first_frame),
        state: first.map_or_else(HardState::default, |first| first.state()),
    };
    for extent in extents {
        if extent.header.first_frame != wal.next_frame {
            let (frame, sequence) = (wal.next_frame, extent.header.sequence);
            let reason = format!("frame {frame} before extent {sequence} does not read back");
            return Err(wal.file.damaged(reason));
        }
        let bytes = read_extent(&wal.file, &extent)?;
        let start = wal.start_of(&extent);
        wal.end = start + FRAMES_OFFSET;
        wal.free.retain(|slot| !extent.slots().contains(slot));
        wal.extents.push_back(extent);
        while let Some(sealed) = next_frame(&wal, &bytes, start) {
            check_order(&wal, sealed)?;
            wal.apply(sealed)?;
        }
        check_end(&wal, &bytes[(wal.end - start) as usize..])?;
    }
    if last_receipt > Some(wal.next_frame) {
        return Err(lost_frame(&wal));
    }
    wal.has_lost_commit = last_receipt == Some(wal.next_frame);
    for &slot in &wal.free {
        if !with_header.contains(&slot) || begins_with_new_frame(&wal, slot)? {
            check_free_slot(&wal, slot)?;
        }
    }
    check_first_entry(&wal)?;
    // The last frame may have been written but not synced, if the process was killed.
    wal.file.sync()?;
    wal.free_extents();
    Ok(wal)
}

/// Extents by their sequence numbers.
type Extents = BTreeMap<u64, Extent>;

/// All extents with a valid header, and the last frame that has a receipt.
fn read_headers(file: &LogFile, slots: u64) -> Result<(Extents, Option<u64>), Error> {
    let (mut found, mut last_receipt) = (Extents::new(), None);
    for slot in 0..slots {
        let mut block = vec![0; FRAMES_OFFSET as usize];
        file.read(file.superblock.offset_of(slot), &mut block)?;
        last_receipt = last_receipt.max(receipt_in(&file.superblock.id, &block));
        let header = ExtentHeader::from_block(&file.superblock.id, &block);
        if let Some(header) = header.filter(|header| slot + u64::from(header.slots) <= slots) {
            found.insert(header.sequence, Extent { slot, header });
        }
    }
    Ok((found, last_receipt))
}

/// The slot of the extent before the newest, or of the newest if there is none.
fn receipt_slot(found: &Extents) -> u64 {
    found.last_key_value().map_or(0, |(sequence, newest)| {
        let previous = found.get(&sequence.saturating_sub(1));
        previous.unwrap_or(newest).slot
    })
}

/// The extents in order, from the one that contains the first entry to the newest.
fn extents_in_use(file: &LogFile, mut found: Extents) -> Result<VecDeque<Extent>, Error> {
    let mut extents = VecDeque::new();
    let Some((_, newest)) = found.pop_last() else {
        return Ok(extents);
    };
    let first_kept = first_kept(file, &newest)?;
    extents.push_front(newest);
    while let Some(first) = extents.front().map(|extent| extent.header)
        && first.sequence > 0
        && first.next_index > first_kept
    {
        let previous = found.remove(&(first.sequence - 1)).ok_or_else(|| {
            let reason = format!("entries before {} are missing", first.next_index);
            file.damaged(reason)
        })?;
        extents.push_front(previous);
    }
    Ok(extents)
}

/// The index after the last purged entry, according to the newest extent.
fn first_kept(file: &LogFile, newest: &Extent) -> Result<u64, Error> {
    let bytes = read_extent(file, newest)?;
    let mut state = newest.header.state();
    let mut number = newest.header.first_frame;
    let mut rest = &bytes[FRAMES_OFFSET as usize..];
    while let Some(sealed) = SealedFrame::read(&file.superblock.id, rest)
        && sealed.number == number
    {
        for record in sealed.records() {
            if let Record::Purged(upto) = record? {
                state.purged = Some(upto);
            }
        }
        number += 1;
        rest = rest.get(sealed.size as usize..).unwrap_or_default();
    }
    Ok(state.first_kept())
}

fn read_extent(file: &LogFile, extent: &Extent) -> Result<Vec<u8>, Error> {
    let size = u64::from(extent.header.slots) * file.superblock.slot_bytes;
    let mut bytes = vec![0; size as usize];
    file.read(file.superblock.offset_of(extent.slot), &mut bytes)?;
    Ok(bytes)
}

/// The next frame of the extent that begins at `start`.
fn next_frame<'b>(wal: &Wal, extent: &'b [u8], start: u64) -> Option<SealedFrame<'b>> {
    let rest = extent.get((wal.end - start) as usize..)?;
    let sealed = SealedFrame::read(&wal.file.superblock.id, rest)?;
    (sealed.number == wal.next_frame).then_some(sealed)
}

/// Checks that each entry follows the previous one, unless the previous one is purged.
fn check_order(wal: &Wal, sealed: SealedFrame<'_>) -> Result<(), Error> {
    let mut next = wal.index.read().last().map(|frame| frame.last + 1);
    for record in sealed.records() {
        match record? {
            Record::Entry { index, .. } => {
                if next.is_some_and(|next| next != index) {
                    let reason = format!("entry {index} does not follow the one before it");
                    return Err(wal.file.damaged(reason));
                }
                next = Some(index + 1);
            }
            Record::Truncation { from } => next = next.map(|next| next.min(from)),
            Record::Purged(upto) => next = next.filter(|next| *next > upto.index + 1),
            Record::Vote(_) | Record::Committed(_) => {}
        }
    }
    Ok(())
}

/// Fails if `rest` holds a later frame than the missing one. A frame is written only after the previous frame was synced.
fn check_end(wal: &Wal, rest: &[u8]) -> Result<(), Error> {
    if SealedFrame::proves_sync(&wal.file.superblock.id, rest, wal.next_frame) {
        return Err(lost_frame(wal));
    }
    Ok(())
}

fn lost_frame(wal: &Wal) -> Error {
    let missing = wal.next_frame;
    let reason = format!("frame {missing} does not read back, although it was stored completely");
    wal.file.damaged(reason)
}

/// Whether a slot seems to have been reused, although its header is still that of an old extent.
fn begins_with_new_frame(wal: &Wal, slot: u64) -> Result<bool, Error> {
    let mut header = [0; SealedFrame::HEADER_BYTES];
    let offset = wal.file.superblock.offset_of(slot) + FRAMES_OFFSET;
    wal.file.read(offset, &mut header)?;
    Ok(SealedFrame::number_in(&header) >= wal.next_frame)
}

/// Checks that a free slot is not an extent whose beginning was lost.
fn check_free_slot(wal: &Wal, slot: u64) -> Result<(), Error> {
    let superblock = &wal.file.superblock;
    let mut bytes = vec![0; superblock.slot_bytes as usize];
    wal.file.read(superblock.offset_of(slot), &mut bytes)?;
    check_end(wal, &bytes)
}

/// Checks that no entry is missing between the last purged entry and the first stored one.
fn check_first_entry(wal: &Wal) -> Result<(), Error> {
    match (wal.state.purged, wal.index.read().first()) {
        (Some(purged), Some(first)) if first > purged.index + 1 => {
            let (from, to) = (purged.index + 1, first - 1);
            let reason = format!("entries {from} to {to} are missing");
            Err(wal.file.damaged(reason))
        }
        _ => Ok(()),
    }
}

//! The history in the map.
//!
//! A block has consecutive changes of one revision, so that a command with many changes needs few writes.
//! Its value is the [`Size`] of all changes before it, and for each change the key, the record before and
//! the record after, each behind its length. A missing record has the length 0. With these sizes, a
//! compaction only has to move a mark.

use rkv_fsm::stored::Map;

use super::layout;
use super::record::MapRecord;
use crate::change::{Change, Place, Size};
use crate::record::Record;
use crate::varint::{put_number, take_number};

/// A block ends when it has this many bytes.
const FULL_BYTES: usize = 2_048;
/// A block also ends when its changes have replaced this many bytes of values, because deleting the block deletes those
/// values, too.
const FULL_REPLACED_BYTES: usize = 4 << 20;

#[derive(Debug, Clone)]
pub(super) struct Block {
    /// The place of its last change.
    pub(super) last: Place,
    /// The size of all changes before the block.
    pub(super) start: Size,
    bytes: Vec<u8>,
    /// The position and the number of the change that [`Block::take`] returns next.
    offset: usize,
    number: u64,
}

/// A change as a block has it.
pub(super) struct Encoded<'a> {
    pub(super) place: Place,
    pub(super) key: &'a [u8],
    pub(super) before: Option<&'a [u8]>,
    after: Option<&'a [u8]>,
}

impl Encoded<'_> {
    pub(super) fn decode(&self) -> Change<MapRecord> {
        Change {
            revision: self.place.revision,
            key: self.key.into(),
            before: self.before.map(|bytes| MapRecord(bytes.to_vec())),
            after: self.after.map(|bytes| MapRecord(bytes.to_vec())),
        }
    }
}

impl Block {
    pub(super) fn of_pair((key, bytes): (Vec<u8>, Vec<u8>)) -> Self {
        let mut rest = &bytes[..];
        let start = Size {
            changes: take_number(&mut rest),
            bytes: take_number(&mut rest),
        };
        Self {
            last: layout::place_of_block(&key),
            start,
            offset: bytes.len() - rest.len(),
            number: start.changes,
            bytes,
        }
    }

    /// Takes the next change.
    pub(super) fn take(&mut self) -> Option<Encoded<'_>> {
        let mut rest = self
            .bytes
            .get(self.offset..)
            .filter(|rest| !rest.is_empty())?;
        let mut part = || {
            let length = take_number(&mut rest) as usize;
            rest.split_off(..length).filter(|part| !part.is_empty())
        };
        let change = Encoded {
            place: Place {
                revision: self.last.revision,
                number: self.number,
            },
            key: part().unwrap_or_default(),
            before: part(),
            after: part(),
        };
        self.offset = self.bytes.len() - rest.len();
        self.number += 1;
        Some(change)
    }
}

/// The newest block, until it is full or the call ends.
#[derive(Debug, Default)]
pub(super) struct OpenBlock {
    block: Option<Block>,
    replaced_bytes: usize,
}

impl OpenBlock {
    /// Appends a change, before which the map has had `pushed`.
    pub(super) fn push(&mut self, map: &mut Map, pushed: Size, change: &Change<MapRecord>) {
        let last = Place {
            revision: change.revision,
            number: pushed.changes,
        };
        if self.block.as_ref().is_some_and(|block| {
            block.last.revision != last.revision
                || block.bytes.len() >= FULL_BYTES
                || self.replaced_bytes >= FULL_REPLACED_BYTES
        }) {
            self.close(map);
        }
        let block = self.block.get_or_insert_with(|| {
            let mut bytes = Vec::with_capacity(FULL_BYTES);
            put_number(pushed.changes, &mut bytes);
            put_number(pushed.bytes, &mut bytes);
            Block {
                last,
                start: pushed,
                offset: bytes.len(),
                number: last.number,
                bytes,
            }
        });
        block.last = last;
        let [before, after] = [&change.before, &change.after]
            .map(|record| record.as_ref().map_or(&[][..], |it| &it.0));
        for part in [change.key.as_bytes(), before, after] {
            put_number(part.len() as u64, &mut block.bytes);
            block.bytes.extend_from_slice(part);
        }
        self.replaced_bytes += change.before.as_ref().map_or(0, Record::value_len);
    }

    /// Writes the block to the map.
    pub(super) fn close(&mut self, map: &mut Map) {
        if let Some(block) = std::mem::take(self).block {
            map.set(&layout::block(block.last), &block.bytes);
        }
    }

    /// The blocks from the one with a place on: those of the map, and then this one.
    pub(super) fn blocks<'a>(
        &'a self,
        map: &'a Map,
        from: Place,
        expected: usize,
    ) -> impl Iterator<Item = Block> + 'a {
        let written = map.scan(layout::rest_of_table(&layout::block(from)));
        let open = self
            .block
            .iter()
            .filter(move |block| block.last.revision >= from.revision);
        written
            .expecting(expected)
            .map(Block::of_pair)
            .chain(open.cloned())
    }
}

//! Reverts a copy of a map to an earlier flush point, for dry runs. A *note* records one written
//! key and its old value.

use std::collections::HashSet;
use std::fmt;

use crate::Stats;
use crate::key::Write;

/// The memory of a note in addition to its key and its value, once it is applied to a map, in
/// bytes.
const NOTE_BYTES: usize = 64;

/// Notes are stored in blocks of this size, so that they are never copied to a larger buffer.
const BLOCK_BYTES: usize = 64 << 10;

/// The maximum memory of the notes between two flush points. Further notes are dropped.
const MAX_BYTES: usize = 32 << 20;

/// The notes that revert the writes between two flush points.
///
/// Notes are packed into blocks, because commands wait while an `Undo` is dropped, and freeing the
/// notes one by one takes up to 100 ms.
#[derive(Default)]
pub struct Undo {
    pub(crate) before: Stats,
    /// No block is empty.
    blocks: Vec<Block>,
    count: usize,
    /// The capacity of all blocks.
    block_bytes: usize,
    /// The number of later notes that were dropped because of `MAX_BYTES`.
    missing: usize,
}

struct Block {
    /// For each note, the file key followed by its old value.
    data: Vec<u8>,
    /// The lengths of each key and old value. `None` if the key did not exist.
    lengths: Vec<(usize, Option<usize>)>,
}

impl Block {
    fn newest_first(&self) -> impl Iterator<Item = Write<'_>> {
        let mut rest = &self.data[..];
        self.lengths.iter().rev().map(move |&(key, old)| {
            let note;
            (rest, note) = rest.split_at(rest.len() - key - old.unwrap_or(0));
            (&note[..key], old.map(|_| &note[key..]))
        })
    }
}

impl Undo {
    /// An empty record for a map whose stats are `before`.
    pub(crate) fn after(before: Stats) -> Self {
        Self {
            before,
            ..Self::default()
        }
    }

    /// One record for consecutive records, which are given oldest first. Keeps only the first note of each key. `None` if even these are
    /// too large.
    pub fn joined<'a>(all: impl IntoIterator<Item = &'a Self>) -> Option<Self> {
        let mut all = all.into_iter().peekable();
        let (mut joined, mut keys) = (Self::after(all.peek()?.before.clone()), HashSet::new());
        for undo in all {
            let notes: Vec<_> = undo.newest_first().collect();
            for (key, old) in notes.into_iter().rev().filter(|(key, _)| keys.insert(*key)) {
                joined.note(key, old);
            }
        }
        joined.is_complete().then_some(joined)
    }

    /// The memory of the notes, in bytes.
    pub fn bytes(&self) -> usize {
        self.block_bytes + self.count * NOTE_BYTES
    }

    /// Whether there is a note for every write.
    pub(crate) fn is_complete(&self) -> bool {
        self.missing == 0
    }

    pub(crate) fn count(&self) -> usize {
        self.count + self.missing
    }

    pub(crate) fn note(&mut self, key: &[u8], old: Option<&[u8]>) {
        let (parts, lengths) = (
            [key, old.unwrap_or_default()],
            (key.len(), old.map(<[u8]>::len)),
        );
        let bytes = parts[0].len() + parts[1].len();
        let capacity = bytes.max(BLOCK_BYTES);
        if !self.is_complete() || self.bytes() + capacity + NOTE_BYTES > MAX_BYTES {
            self.missing += 1;
            return;
        }
        let has_room = |block: &Block| block.data.capacity() - block.data.len() >= bytes;
        let block = match self.blocks.last_mut().filter(|block| has_room(block)) {
            Some(block) => block,
            None => {
                let (data, lengths) = (Vec::with_capacity(capacity), Vec::new());
                self.block_bytes += data.capacity();
                self.blocks.push_mut(Block { data, lengths })
            }
        };
        parts
            .iter()
            .for_each(|part| block.data.extend_from_slice(part));
        block.lengths.push(lengths);
        self.count += 1;
    }

    /// Forgets all notes but the first `count`.
    pub(crate) fn truncate(&mut self, count: usize) {
        self.missing = self.missing.min(count.saturating_sub(self.count));
        while self.count > count
            && let Some(block) = self.blocks.last_mut()
            && let Some((key, old)) = block.lengths.pop()
        {
            let end = block.data.len() - key - old.unwrap_or(0);
            block.data.truncate(end);
            let empty = self.blocks.pop_if(|block| block.lengths.is_empty());
            self.block_bytes -= empty.map_or(0, |block| block.data.capacity());
            self.count -= 1;
        }
    }

    /// The writes that revert the map, in the order in which they must be applied.
    pub(crate) fn newest_first(&self) -> impl Iterator<Item = Write<'_>> {
        self.blocks.iter().rev().flat_map(Block::newest_first)
    }
}

/// Omits the content, which is user data.
impl fmt::Debug for Undo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} notes", self.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_undo_records_keep_the_oldest_value_of_each_key() {
        let (mut first, mut second) = (Undo::default(), Undo::default());
        first.note(b"a", None);
        first.note(b"a", Some(b"1"));
        second.note(b"b", Some(b"2"));
        second.note(b"a", Some(b"3"));
        let joined = Undo::joined([&first, &second]).unwrap();
        assert!(
            joined
                .newest_first()
                .eq([(&b"b"[..], Some(&b"2"[..])), (b"a", None)])
        );
    }

    #[test]
    fn undo_records_of_any_size_are_returned_newest_first() {
        let (mut rng, mut undo) = (fastrand::Rng::with_seed(1), Undo::default());
        let mut model: Vec<(Vec<u8>, Option<Vec<u8>>)> = Vec::new();
        for step in 0..=u8::MAX {
            let bytes = [0, 1, BLOCK_BYTES / 3, BLOCK_BYTES + 1][rng.usize(..4)];
            let key = vec![!step; rng.usize(..3)];
            let old = (rng.u8(..4) > 0).then(|| vec![step; bytes]);
            undo.note(&key, old.as_deref());
            model.push((key, old));
            if rng.u8(..5) == 0 {
                model.truncate(model.len().saturating_sub(rng.usize(..8)));
                undo.truncate(model.len());
            }
            let expected = model
                .iter()
                .rev()
                .map(|note| (&note.0[..], note.1.as_deref()));
            assert!(undo.newest_first().eq(expected), "step {step}");
            assert_eq!(undo.count(), model.len());
        }
    }
}

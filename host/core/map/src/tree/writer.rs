//! The writes of one commit.

use std::iter::Peekable;
use std::ops::Bound::{Excluded, Included, Unbounded};

use redb::{ReadableTable, Table};

use super::Bytes;
use super::layout::{Encoder, checksum};
use crate::key::Write;
use crate::{MapError, Stats};

/// Just below a power of two, because redb rounds a large value up to the next one.
const META_PIECE_BYTES: usize = (256 << 10) - 128;

/// The length from which a run is cheaper than single writes.
const MIN_RUN: usize = 4;

/// Where keys are scattered, only one in so many is tried as the start of a run.
const MAX_TRIAL_DISTANCE: usize = 128;

/// A run of deleted pairs is read twice, so it must fit into redb's cache.
const MAX_DELETED_BYTES: usize = 1 << 20;

/// Decides when to look for a run, because looking in vain costs as much as a write.
struct Trials {
    /// The consecutive writes that could be part of a run.
    streak: usize,
    distance: usize,
}

impl Trials {
    const FIRST: Self = Self {
        streak: 0,
        distance: MIN_RUN,
    };

    fn is_due(&mut self, could_be_in_run: bool) -> bool {
        self.streak = if could_be_in_run { self.streak + 1 } else { 0 };
        self.streak == self.distance
    }

    fn found(&mut self, length: usize) {
        self.streak = 0;
        self.distance = match length {
            MIN_RUN.. => MIN_RUN,
            _ => MAX_TRIAL_DISTANCE.min(2 * self.distance),
        };
    }
}

/// An open write transaction.
pub(crate) struct Writer<'a> {
    pub(super) pairs: Table<'a, Bytes, Bytes>,
    pub(super) pieces: Table<'a, Bytes, Bytes>,
    pub(super) meta: Table<'a, u32, Bytes>,
    pub(super) may_split: bool,
    pub(super) piece_bytes: u64,
}

impl Writer<'_> {
    /// Sets or deletes keys, which must be in ascending order.
    pub(crate) fn write_all<'a>(
        &mut self,
        writes: impl IntoIterator<Item = Write<'a>>,
    ) -> Result<(), MapError> {
        let encoder = Encoder {
            may_split: self.may_split,
            has_pieces: self.piece_bytes > 0,
            ..Encoder::default()
        };
        let table = &mut self.pairs;
        let mut pairs = TableWriter { table, encoder };
        pairs.write_all(writes)?;
        let writes = pairs.encoder.pieces.iter();
        let (table, encoder) = (&mut self.pieces, Encoder::default());
        let mut pieces = TableWriter { table, encoder };
        pieces.write_all(writes.map(|(key, piece)| (&**key, *piece)))?;
        self.piece_bytes = (self.piece_bytes).saturating_add_signed(pieces.encoder.growth);
        Ok(())
    }

    pub(crate) fn set_meta(&mut self, meta: Option<(&Stats, &[u8])>) -> Result<(), MapError> {
        let cleared = self.meta.retain(|_, _| false);
        cleared.map_err(MapError::writing)?;
        let Some((stats, meta)) = meta else {
            return Ok(());
        };
        let mut stored = [&stats.encode(), meta].concat();
        stored.extend(checksum(&[], &stored).to_le_bytes());
        for (number, piece) in (0..).zip(stored.chunks(META_PIECE_BYTES)) {
            let written = self.meta.insert(number, piece);
            written.map_err(MapError::writing)?;
        }
        Ok(())
    }
}

struct TableWriter<'a, 'table, 'transaction> {
    table: &'table mut Table<'transaction, Bytes, Bytes>,
    encoder: Encoder<'a>,
}

impl<'a> TableWriter<'a, '_, '_> {
    /// A single write searches the tree, and rewrites a leaf and often its parent. A history or a queue has runs of
    /// neighbouring keys that are all new or all deleted. For such a run, each page is built once.
    fn write_all(&mut self, writes: impl IntoIterator<Item = Write<'a>>) -> Result<(), MapError> {
        let mut writes = writes.into_iter().peekable();
        let (mut new_keys, mut deleted_keys) = (Trials::FIRST, Trials::FIRST);
        while let Some((key, value)) = writes.next() {
            let had_value = self.write(key, value)?;
            if new_keys.is_due(!had_value) {
                new_keys.found(self.insert_run(key, &mut writes)?);
            }
            if deleted_keys.is_due(had_value && value.is_none()) {
                deleted_keys.found(self.delete_run(key, &mut writes)?);
            }
        }
        Ok(())
    }

    /// Returns whether the key had a value.
    fn write(&mut self, key: &[u8], value: Option<&'a [u8]>) -> Result<bool, MapError> {
        let old = match value {
            Some(value) => self.table.insert(key, self.encoder.encode(key, value)),
            None => self.table.remove(key),
        };
        let Some(old) = old.map_err(MapError::writing)? else {
            return Ok(false);
        };
        self.encoder.discard(key, old.value())?;
        Ok(true)
    }

    /// Takes the writes between the key `after` and the next key of the tree. Returns their number.
    fn insert_run(
        &mut self,
        after: &[u8],
        writes: &mut Peekable<impl Iterator<Item = Write<'a>>>,
    ) -> Result<usize, MapError> {
        let cursor = self.table.lower_bound_mut(Excluded(after));
        let mut cursor = cursor.map_err(MapError::writing)?;
        let end = cursor.peek_next().map_err(MapError::writing)?;
        let end = end.map(|(key, _)| key.value().to_vec());
        let is_in_run = |(key, _): &Write<'_>| end.as_deref().is_none_or(|end| *key < end);
        let mut length = 0;
        while let Some((key, value)) = writes.next_if(is_in_run) {
            length += 1;
            // A delete has nothing to do, because the tree lacks the key.
            if let Some(value) = value {
                let inserted = cursor.insert_before(key, self.encoder.encode(key, value));
                inserted.map_err(MapError::writing)?;
            }
        }
        cursor.close().map_err(MapError::writing)?;
        Ok(length)
    }

    /// Takes the writes that delete the next keys of the tree after the key `after`. Returns their number.
    fn delete_run(
        &mut self,
        after: &[u8],
        writes: &mut Peekable<impl Iterator<Item = Write<'a>>>,
    ) -> Result<usize, MapError> {
        let (mut last, mut length, mut bytes) = (None, 0, 0);
        let pairs = self.table.range::<&[u8]>((Excluded(after), Unbounded));
        for pair in pairs.map_err(MapError::writing)? {
            let (key, value) = pair.map_err(MapError::writing)?;
            let Some((key, _)) = writes.next_if(|write| *write == (key.value(), None)) else {
                break;
            };
            self.encoder.discard(key, value.value())?;
            (last, length) = (Some(key), length + 1);
            bytes += key.len() + value.value().len();
            if bytes >= MAX_DELETED_BYTES {
                break;
            }
        }
        if let Some(last) = last {
            let run = (Excluded(after), Included(last));
            let deleted = self.table.retain_in::<&[u8], _>(run, |_, _| false);
            deleted.map_err(MapError::writing)?;
        }
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ops::Bound::Unbounded;

    use redb::ReadableTableMetadata;
    use redb::backends::InMemoryBackend;

    use crate::tree::Tree;

    #[test]
    fn bulk_inserts_and_deletes_give_the_same_pairs_as_a_btree_map() {
        let tree = Tree::create(InMemoryBackend::new(), None).unwrap();
        let (mut rng, mut expected) = (fastrand::Rng::with_seed(1), BTreeMap::new());
        for round in 0..60 {
            let mut writes = BTreeMap::new();
            for _ in 0..rng.usize(1..6) {
                let (start, step, deletes) = (rng.u32(..20_000), rng.u32(1..30), rng.u8(..5));
                for number in 0..rng.u32(..200) {
                    let value = vec![
                        round;
                        [0, 90, 90, 90, 4_070 + rng.usize(..9), 5_000, 13_000]
                            [rng.usize(..7)]
                    ];
                    let key = (start + number * step).to_be_bytes().to_vec();
                    writes.insert(key, (rng.u8(..4) >= deletes).then_some(value));
                }
            }
            let deleted = expected.keys().skip(rng.usize(..=expected.len()));
            let deleted = deleted.take(rng.usize(..400)).filter(|_| rng.u8(..50) > 0);
            writes.extend(deleted.map(|key: &Vec<u8>| (key.clone(), None)));
            let all = writes.iter().map(|(key, new)| (&key[..], new.as_deref()));
            tree.commit(|writer| writer.write_all(all)).unwrap();
            expected.extend(writes);
            expected.retain(|_, value| value.is_some());

            let (reader, mut found) = (tree.read().unwrap(), BTreeMap::new());
            let visit = |key: &[u8], value: &[u8]| {
                found.insert(key.to_vec(), Some(value.to_vec()));
                reader.get(key).unwrap().as_deref() == Some(value)
            };
            assert!(reader.scan((Unbounded, Unbounded), false, visit).unwrap());
            assert!(found == expected, "round {round}");
        }
        assert!(tree.read().unwrap().piece_bytes > 0);
        let deletes = expected.keys().map(|key| (&key[..], None));
        tree.commit(|writer| writer.write_all(deletes)).unwrap();
        let reader = tree.read().unwrap();
        assert_eq!(reader.piece_bytes, 0);
        assert!(reader.pieces.as_ref().unwrap().is_empty().unwrap());
    }
}

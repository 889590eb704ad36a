//! How the file stores a value.
//!
//! redb rounds a leaf up to a power of two, so a value of 4 KiB would take 8. Such a value is split into *pieces* that fill
//! their leaves, and an end that shares a leaf with other pairs.
//!
//! ```text
//! a whole value, or a piece   the bytes, then the checksum of the key and these bytes
//! the end of a split value    the bytes, the number of pieces, then the inverted checksum of the key and both
//! ```

use std::collections::BTreeMap;

use crate::MapError;
use crate::key::Key;
use crate::stats::hash;

/// The overhead of a leaf with one piece, in bytes: redb's header, the piece's number and the checksum.
const LEAF_OVERHEAD: usize = 12 + 1 + 4;

/// A leaf may waste this many bytes, or an eighth of its content. Less is not worth a further piece.
const MAX_WASTED_BYTES: usize = 2 << 10;

/// Each piece repeats the key, so the values of longer keys stay whole.
const MAX_KEY_BYTES: usize = 1 << 10;

pub(super) fn checksum(key: &[u8], bytes: &[u8]) -> u32 {
    hash(key, bytes) as u32
}

/// The stored bytes of a key, and the number of pieces that precede them.
pub(super) fn checked<'a>(key: &[u8], stored: &'a [u8]) -> Result<(&'a [u8], u8), MapError> {
    let parts = stored.split_last_chunk().and_then(|(bytes, found)| {
        match u32::from_le_bytes(*found) ^ checksum(key, bytes) {
            0 => Some((bytes, 0)),
            u32::MAX => bytes.split_last().map(|(pieces, end)| (end, *pieces)),
            _ => None,
        }
    });
    parts.ok_or_else(|| MapError::damaged("a pair does not match its checksum"))
}

pub(super) fn piece_key(key: &[u8], number: u8) -> Key {
    Key::join(key, &[number])
}

/// The length of the next piece of a value that has `bytes` left. Each piece has a smaller leaf than the one before.
fn piece_length(key: &[u8], bytes: usize) -> Option<usize> {
    let overhead = LEAF_OVERHEAD + key.len();
    let (used, leaf) = (overhead + bytes, (overhead + bytes).next_power_of_two());
    let is_wasteful = leaf - used > MAX_WASTED_BYTES.max(used / 8);
    (is_wasteful && key.len() <= MAX_KEY_BYTES).then(|| leaf / 2 - overhead)
}

/// Encodes the writes to one table. The default keeps all values whole.
#[derive(Default)]
pub(super) struct Encoder<'a> {
    pub(super) may_split: bool,
    /// Whether old values can have pieces.
    pub(super) has_pieces: bool,
    /// The resulting writes to the table of pieces.
    pub(super) pieces: BTreeMap<Key, Option<&'a [u8]>>,
    /// The stored bytes of the new values, less those of the old ones.
    pub(super) growth: i64,
    pub(super) buffer: Vec<u8>,
}

impl<'a> Encoder<'a> {
    /// The bytes to store under the key.
    pub(super) fn encode(&mut self, key: &[u8], mut value: &'a [u8]) -> &[u8] {
        let mut count = 0;
        while let Some(length) = piece_length(key, value.len()).filter(|_| self.may_split) {
            let piece = value.split_off(..length);
            self.pieces.insert(piece_key(key, count), piece);
            count += 1;
        }
        self.buffer.clear();
        self.buffer.extend_from_slice(value);
        self.buffer.extend((count > 0).then_some(count));
        let sum = checksum(key, &self.buffer);
        let sum = if count > 0 { !sum } else { sum };
        self.buffer.extend(sum.to_le_bytes());
        self.growth += self.buffer.len() as i64;
        &self.buffer
    }

    /// Deletes the pieces of an old value, except those that the new value overwrites.
    pub(super) fn discard(&mut self, key: &[u8], stored: &[u8]) -> Result<(), MapError> {
        self.growth -= stored.len() as i64;
        if self.has_pieces {
            for number in 0..checked(key, stored)?.1 {
                self.pieces.entry(piece_key(key, number)).or_default();
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use tempfile::TempDir;

    use crate::Flushing;
    use crate::testing::{fill, maps_in};

    #[test]
    fn splitting_large_values_into_pieces_reduces_the_file_size() {
        for (pairs, value_bytes) in [(500, 4 << 10), (50, 40 << 10)] {
            let (folder, may_split) = (TempDir::new().unwrap(), Arc::<AtomicBool>::default());
            let maps = maps_in(&folder, Flushing::ByHand).splitting_if(Arc::clone(&may_split));
            let (mut old, mut new) = (maps.create().unwrap(), maps.create().unwrap());
            let expected = fill(&mut old, pairs, value_bytes);
            may_split.store(true, Ordering::Relaxed);
            assert!(fill(&mut new, pairs, value_bytes) == expected);
            assert_eq!(old.stats(), new.stats());
            let [whole, split] = [&old, &new].map(|map| {
                let file_bytes = map.file().unwrap().usage().file_bytes as usize;
                100 * file_bytes / (pairs * value_bytes)
            });
            assert!(whole > 150 && split < 125, "{whole} % and {split} %");
            let in_pieces = new.file().unwrap().sizes().in_pieces as usize;
            assert!((98..=100).contains(&(100 * in_pieces / (pairs * value_bytes))));

            // The old file now has both forms.
            let rewritten = fill(&mut old, pairs / 2, value_bytes + 1);
            assert!(
                rewritten
                    .values()
                    .take(pairs / 2)
                    .all(|value| value.len() == value_bytes + 11)
            );
            assert!(
                rewritten
                    .iter()
                    .skip(pairs / 2)
                    .eq(expected.iter().skip(pairs / 2))
            );
        }
    }
}

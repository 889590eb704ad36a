//! The stats of a map, which are known without reading its pairs, and the layout of its key space.
//!
//! ```text
//! 0, key               a pair of the module
//! 1, activation, key   what the key was before that activation: 0 for nothing, or 1 and its value
//! ```

use twox_hash::XxHash3_128;

use crate::key::Key;

pub(crate) const LIVE: u8 = 0;
pub(crate) const ROLLBACK: u8 = 1;

/// The bytes that a pair counts towards the quota in addition to its key and its value.
pub const PAIR_BYTES: u64 = 32;

/// The size above which a map discards its rollback state, in bytes.
pub const MAX_ROLLBACK_BYTES: u64 = 256 << 20;

/// The number of changed keys above which a bounded map discards its rollback state. A rollback
/// keeps all of them in memory.
pub(crate) const MAX_ROLLBACK_PAIRS: u64 = 1_000_000;

/// The file key for a key of the module.
pub(crate) fn live_key(key: &[u8]) -> Key {
    Key::join(&[LIVE], key)
}

/// The file key that stores the value that `key` had before the activation at index `since`.
pub(crate) fn rollback_key(since: u64, key: &[u8]) -> Key {
    let mut prefix = [ROLLBACK; 9];
    prefix[1..].copy_from_slice(&since.to_be_bytes());
    Key::join(&prefix, key)
}

/// Hashes a pair, to detect accidents, not attacks. Must not change: nodes compare sums of these
/// hashes, and files store 4 bytes of each.
pub(crate) fn hash(key: &[u8], value: &[u8]) -> u128 {
    hash_with(XxHash3_128::oneshot(key), value)
}

fn hash_with(of_key: u128, value: &[u8]) -> u128 {
    let of_value = XxHash3_128::oneshot(value);
    XxHash3_128::oneshot([of_key.to_le_bytes(), of_value.to_le_bytes()].as_flattened())
}

/// The count, size and hash of a set of pairs, independent of their order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of pairs.
    pub pairs: u64,
    /// The total size of the file keys and the values.
    pub(crate) bytes: u64,
    /// The wrapping sum of the pairs' hashes.
    pub hash: u128,
}

impl Tally {
    /// The bytes that the pairs count towards a quota.
    pub fn used_bytes(&self) -> u64 {
        // `bytes` includes the prefix byte of each file key, which does not count.
        self.bytes + (PAIR_BYTES - 1) * self.pairs
    }

    /// Accounts for a write. Uses wrapping arithmetic, because a damaged tree can return a pair
    /// that was never added.
    pub(crate) fn replace(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        let of_key = XxHash3_128::oneshot(key);
        if let Some(old) = old {
            self.pairs = self.pairs.wrapping_sub(1);
            self.bytes = self.bytes.wrapping_sub((key.len() + old.len()) as u64);
            self.hash = self.hash.wrapping_sub(hash_with(of_key, old));
        }
        if let Some(new) = new {
            self.pairs = self.pairs.wrapping_add(1);
            self.bytes = self.bytes.wrapping_add((key.len() + new.len()) as u64);
            self.hash = self.hash.wrapping_add(hash_with(of_key, new));
        }
    }
}

/// The state from before an activation, kept as the first old value of each key that has changed since.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RollbackState {
    /// The log index of that activation.
    pub since: u64,
    /// The steady time of the first command after the activation, in ms.
    pub(crate) steady_ms: Option<u64>,
    pub(crate) wake_ms: Option<u64>,
    /// The tally of the saved old values.
    pub tally: Tally,
}

/// A map's state apart from its pairs. It is written, undone and copied together with the pairs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    /// The tally of the module's pairs.
    pub live: Tally,
    /// When the module wants to run next, in steady time.
    pub wake_ms: Option<u64>,
    /// The steady time at which the module's clock is paused.
    pub paused_ms: Option<u64>,
    /// The rollback state, if one is kept.
    pub rollback: Option<RollbackState>,
}

impl Stats {
    pub(crate) const BYTES: usize = 18 * 8;

    /// The tallies of everything that an export contains: the pairs and the rollback state.
    pub(crate) fn tallies(&self) -> [Tally; 2] {
        [self.live, self.rollback.unwrap_or_default().tally]
    }

    /// The size of the pairs and of the rollback state, as a quota would count it.
    pub(crate) fn data_bytes(&self) -> u64 {
        self.tallies().iter().map(Tally::used_bytes).sum()
    }

    /// Little-endian words. An optional number takes two.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let tally = |it: Tally| [it.pairs, it.bytes, it.hash as u64, (it.hash >> 64) as u64];
        let option = |it: Option<u64>| [it.is_some().into(), it.unwrap_or_default()];
        let rollback = self.rollback.unwrap_or_default();
        let words = [
            &tally(self.live)[..],
            &option(self.wake_ms),
            &option(self.paused_ms),
            &option(self.rollback.map(|it| it.since)),
            &option(rollback.steady_ms),
            &option(rollback.wake_ms),
            &tally(rollback.tally),
        ];
        let words = words.concat().into_iter();
        words.flat_map(u64::to_le_bytes).collect()
    }

    pub(crate) fn decode(bytes: &[u8; Self::BYTES]) -> Self {
        let word = |at: usize| u64::from_le_bytes(bytes.as_chunks().0[at]);
        let option = |at: usize| (word(at) != 0).then(|| word(at + 1));
        let tally = |at: usize| Tally {
            pairs: word(at),
            bytes: word(at + 1),
            hash: u128::from(word(at + 2)) | u128::from(word(at + 3)) << 64,
        };
        Self {
            live: tally(0),
            wake_ms: option(4),
            paused_ms: option(6),
            rollback: option(8).map(|since| RollbackState {
                since,
                steady_ms: option(10),
                wake_ms: option(12),
                tally: tally(14),
            }),
        }
    }

    /// The tally to which a file key belongs. `None` for leftovers of a discarded rollback state.
    pub(crate) fn tally_of(&mut self, key: &[u8]) -> Option<&mut Tally> {
        match key.split_first()? {
            (&LIVE, _) => Some(&mut self.live),
            (&ROLLBACK, rest) => {
                let rollback = self.rollback.as_mut()?;
                let is_its = rest.starts_with(&rollback.since.to_be_bytes());
                is_its.then_some(&mut rollback.tally)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_cannot_move_from_the_key_to_the_value() {
        assert_ne!(hash(b"ab", b"c"), hash(b"a", b"bc"));
        assert_ne!(hash(b"a", b"b"), hash(b"b", b"a"));
    }

    #[test]
    fn a_pair_counts_as_key_value_and_32_bytes() {
        let mut tally = Tally::default();
        tally.replace(&live_key(b"key"), None, Some(b"value"));
        assert_eq!(tally.used_bytes(), 3 + 5 + 32);
        tally.replace(&live_key(b"key"), Some(b"value"), None);
        assert_eq!(tally, Tally::default());
    }
}

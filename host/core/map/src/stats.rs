//! The stats of a map, which are known without reading its pairs, and the layout of its key space.
//!
//! ```text
//! 0, key               a pair of the module
//! 1, activation, key   what the key was before that activation: 0 for nothing, or 1 and its value
//! ```

use twox_hash::XxHash3_128;

use crate::MapError;
use crate::key::Key;

pub(crate) const LIVE: u8 = 0;
pub(crate) const ROLLBACK: u8 = 1;

/// The bytes that a pair counts towards the quota in addition to its key and its value.
pub const PAIR_BYTES: u64 = 32;

/// The default size above which a map discards ordinary rollback states, in bytes.
pub const MAX_ROLLBACK_BYTES: u64 = 256 << 20;

/// The file key for a key of the module.
pub(crate) fn live_key(key: &[u8]) -> Key {
    Key::join(&[LIVE], key)
}

/// The first file key after the old values of a rollback state.
pub(crate) fn end_of(since: u64) -> Vec<u8> {
    let next = since.checked_add(1);
    next.map_or(vec![ROLLBACK + 1], |next| rollback_key(next, &[]).to_vec())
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

/// The state from before an activation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RollbackState {
    /// The log index of that activation.
    pub since: u64,
    /// Whether the state is exempt from the limits.
    pub is_protected: bool,
    /// The limit of all ordinary states together, while this state is the newest.
    pub(crate) max_bytes: u64,
    /// The steady time of the first command after the activation, in ms.
    pub(crate) steady_ms: Option<u64>,
    pub(crate) wake_ms: Option<u64>,
    /// The tally of the saved old values.
    pub tally: Tally,
}

impl RollbackState {
    /// A state without changes, for the activation at the log index `since`.
    pub fn new(since: u64, is_protected: bool, max_bytes: u64) -> Self {
        Self {
            since,
            is_protected,
            max_bytes,
            steady_ms: None,
            wake_ms: None,
            tally: Tally::default(),
        }
    }
}

/// A map's state apart from its pairs. It is written, undone and copied together with the pairs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stats {
    /// The tally of the module's pairs.
    pub live: Tally,
    /// When the module wants to run next, in steady time.
    pub wake_ms: Option<u64>,
    /// The steady time at which the module's clock is paused.
    pub paused_ms: Option<u64>,
    /// The rollback states, the oldest first.
    pub rollbacks: Vec<RollbackState>,
}

/// The first byte of stats with at most one rollback state, which is ordinary and has the default limit.
const SHORT_FORM: u8 = 1;

/// The first byte of all other stats, from format 8 on.
const LONG_FORM: u8 = 2;

/// The words before the rollback states. An optional number takes two words, and a tally four.
const HEAD_WORDS: usize = 9;

/// The words of a rollback state in the short form. The long form adds its protection and its limit.
const STATE_WORDS: usize = 9;

/// More rollback states than a machine ever has.
const MAX_STATES: u64 = 1 << 10;

impl Stats {
    /// The size of the protected rollback states, or of the ordinary ones, as a quota would count it.
    pub fn rollback_bytes(&self, protected: bool) -> u64 {
        self.sum(protected, Tally::used_bytes)
    }

    pub(crate) fn sum(&self, protected: bool, measure: impl Fn(&Tally) -> u64) -> u64 {
        let states = self.rollbacks.iter();
        let states = states.filter(|state| state.is_protected == protected);
        states.map(|state| measure(&state.tally)).sum()
    }

    /// Drops a rollback state, and the ordinary states that depend on it.
    pub(crate) fn drop_rollback_state(&mut self, since: u64) {
        let states = &mut self.rollbacks;
        if let Some(at) = states.iter().position(|state| state.since == since) {
            let protected = states[..at].iter().rposition(|state| state.is_protected);
            states.drain(protected.map_or(0, |before| before + 1)..=at);
        }
    }

    /// Drops ordinary rollback states, the oldest first, for as long as `is_too_much`.
    pub(crate) fn trim(&mut self, is_too_much: impl Fn(&Self) -> bool) {
        while is_too_much(self)
            && let Some(oldest) = self.rollbacks.iter().position(|state| !state.is_protected)
        {
            self.rollbacks.remove(oldest);
        }
    }

    /// The tallies of everything that an export contains: the pairs and the rollback states.
    pub(crate) fn tallies(&self) -> impl Iterator<Item = &Tally> {
        let states = self.rollbacks.iter().map(|state| &state.tally);
        [&self.live].into_iter().chain(states)
    }

    /// The size of the pairs and of the rollback states, as a quota would count it.
    pub(crate) fn data_bytes(&self) -> u64 {
        self.tallies().map(Tally::used_bytes).sum()
    }

    /// The byte that names the form, then little-endian words.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let tally = |tally: Tally| {
            [
                tally.pairs,
                tally.bytes,
                tally.hash as u64,
                (tally.hash >> 64) as u64,
            ]
        };
        let option = |number: Option<u64>| [number.is_some().into(), number.unwrap_or_default()];
        let is_plain =
            |state: &RollbackState| !state.is_protected && state.max_bytes == MAX_ROLLBACK_BYTES;
        let is_short = self.rollbacks.len() <= 1 && self.rollbacks.iter().all(is_plain);
        let mut words = [
            &tally(self.live)[..],
            &option(self.wake_ms),
            &option(self.paused_ms),
        ]
        .concat();
        words.push(self.rollbacks.len() as u64);
        for state in &self.rollbacks {
            words.push(state.since);
            words.extend(
                [state.steady_ms, state.wake_ms]
                    .into_iter()
                    .flat_map(option),
            );
            words.extend(tally(state.tally));
            words.extend([state.is_protected.into(), state.max_bytes]);
        }
        if is_short {
            words.resize(HEAD_WORDS + STATE_WORDS, 0);
        }
        let form = if is_short { SHORT_FORM } else { LONG_FORM };
        let bytes = words.into_iter().flat_map(u64::to_le_bytes);
        [form].into_iter().chain(bytes).collect()
    }

    /// The stats at the start of `bytes`, and the rest. `None` if the bytes end before the stats do.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Option<(Self, &[u8])>, MapError> {
        let Some((form, bytes)) = bytes
            .split_first()
            .filter(|(_, rest)| rest.len() >= 8 * HEAD_WORDS)
        else {
            return Ok(None);
        };
        let word = |at: usize| u64::from_le_bytes(bytes.as_chunks().0[at]);
        let option = |at: usize| (word(at) != 0).then(|| word(at + 1));
        let tally = |at: usize| Tally {
            pairs: word(at),
            bytes: word(at + 1),
            hash: u128::from(word(at + 2)) | u128::from(word(at + 3)) << 64,
        };
        let (count, is_long) = (word(HEAD_WORDS - 1), *form == LONG_FORM);
        let words = match (*form, count) {
            (SHORT_FORM, 0..=1) => STATE_WORDS,
            (LONG_FORM, 1..=MAX_STATES) => count as usize * (STATE_WORDS + 2),
            _ => return Err(MapError::damaged("its format is unknown")),
        };
        let Some(rest) = bytes.get(8 * (HEAD_WORDS + words)..) else {
            return Ok(None);
        };
        let starts = (HEAD_WORDS..).step_by(STATE_WORDS + 2).take(count as usize);
        let state = |at: usize| RollbackState {
            since: word(at),
            steady_ms: option(at + 1),
            wake_ms: option(at + 3),
            tally: tally(at + 5),
            is_protected: is_long && word(at + 9) != 0,
            max_bytes: if is_long {
                word(at + 10)
            } else {
                MAX_ROLLBACK_BYTES
            },
        };
        let stats = Self {
            live: tally(0),
            wake_ms: option(4),
            paused_ms: option(6),
            rollbacks: starts.map(state).collect(),
        };
        Ok(Some((stats, rest)))
    }

    /// The tally to which a file key belongs. `None` for leftovers of a discarded rollback state.
    pub(crate) fn tally_of(&mut self, key: &[u8]) -> Option<&mut Tally> {
        match key.split_first()? {
            (&LIVE, _) => Some(&mut self.live),
            (&ROLLBACK, rest) => {
                let since = u64::from_be_bytes(*rest.first_chunk()?);
                let state = self
                    .rollbacks
                    .iter_mut()
                    .rfind(|state| state.since == since);
                state.map(|state| &mut state.tally)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_of_a_pair_depends_on_the_boundary_between_key_and_value() {
        assert_ne!(hash(b"ab", b"c"), hash(b"a", b"bc"));
        assert_ne!(hash(b"a", b"b"), hash(b"b", b"a"));
    }

    #[test]
    fn the_size_of_a_pair_is_its_key_plus_its_value_plus_32_bytes() {
        let mut tally = Tally::default();
        tally.replace(&live_key(b"key"), None, Some(b"value"));
        assert_eq!(tally.used_bytes(), 3 + 5 + 32);
        tally.replace(&live_key(b"key"), Some(b"value"), None);
        assert_eq!(tally, Tally::default());
    }
}

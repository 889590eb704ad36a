//! The host's bookkeeping for rules, in the store's map. Numbers in keys have the highest byte first.
//!
//! | key | value |
//! | --- | --- |
//! | 0xff, `p`, [`Space`], key | a private pair |
//! | 0xff, `r`, [`Space`] | the [`Progress`] |

use std::collections::BTreeMap;

use prost::Message;
use rkv_kv_api::prefix_end;
use rkv_map::{Map, MapError, Span};
use rkv_types::LogIndex;

const PAIRS: &[u8] = b"\xffp";
const RECORDS: &[u8] = b"\xffr";

/// The most pairs, and the most bytes, that one step deletes.
const SWEPT_PAIRS: usize = 1_000;
const SWEPT_BYTES: usize = 1 << 20;

/// One set of private pairs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Space {
    /// See [`KeyRule::pairs_since`](super::KeyRule::pairs_since).
    pub(super) origin: LogIndex,
    /// How often the rule has started again.
    pub(super) restarts: u64,
}

impl Space {
    fn key(self, table: &[u8]) -> Vec<u8> {
        [
            table,
            &self.origin.to_be_bytes(),
            &self.restarts.to_be_bytes(),
        ]
        .concat()
    }

    /// The prefix of the private pairs.
    pub(super) fn pairs(self) -> Vec<u8> {
        self.key(PAIRS)
    }

    /// Deletes some pairs, and the progress with the last ones. Returns whether nothing is left.
    pub(super) fn sweep(self, map: &mut Map) -> Result<bool, MapError> {
        let (mut keys, mut bytes, mut is_done) = (Vec::new(), 0, true);
        scan_prefix(map, &self.pairs(), |key, value| {
            keys.push(key.to_vec());
            bytes += key.len() + value.len();
            is_done = keys.len() < SWEPT_PAIRS && bytes < SWEPT_BYTES;
            is_done
        })?;
        keys.extend(is_done.then(|| self.key(RECORDS)));
        for key in keys {
            map.set(&key, None)?;
        }
        Ok(is_done)
    }
}

/// How far a rule has come, and what it has refused.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Progress {
    /// The first key that the rule has not read yet. `None` once it has read all existing keys.
    #[prost(bytes = "vec", optional, tag = "1")]
    pub next_key: Option<Vec<u8>>,
    /// The size of the private pairs.
    #[prost(uint64, tag = "2")]
    pub used_bytes: u64,
    /// The commands that the rule has refused, or would have refused if it did not only warn.
    #[prost(uint64, tag = "3")]
    pub refusals: u64,
    /// The message of the last of these refusals.
    #[prost(string, optional, tag = "4")]
    pub last_refusal: Option<String>,
    /// Why the rule has stopped reading the existing keys.
    #[prost(string, optional, tag = "5")]
    pub failure: Option<String>,
    /// The version that has failed. The next version starts again.
    #[prost(uint64, tag = "6")]
    pub(super) failed_since: LogIndex,
    /// The steady time at which the rule has made up for its traps.
    #[prost(uint64, tag = "7")]
    pub(super) rested_ms: u64,
}

impl Progress {
    /// Whether the rule is still reading the existing keys.
    pub fn is_starting(&self) -> bool {
        self.next_key.is_some() && self.failure.is_none()
    }

    /// Whether the rule has read all existing keys.
    pub fn is_active(&self) -> bool {
        self.next_key.is_none() && self.failure.is_none()
    }

    /// Whether the private pairs reflect this key.
    pub(super) fn has_read(&self, key: &[u8]) -> bool {
        self.failure.is_none() && self.next_key.as_deref().is_none_or(|next| key < next)
    }

    pub(super) fn read_all(map: &Map) -> Result<BTreeMap<Space, Self>, MapError> {
        let mut all = BTreeMap::new();
        scan_prefix(map, RECORDS, |key, value| {
            // A rule whose record a store has overwritten starts again.
            if let (([origin, restarts], []), Ok(progress)) =
                (key[RECORDS.len()..].as_chunks(), Self::decode(value))
            {
                let [origin, restarts] = [*origin, *restarts].map(u64::from_be_bytes);
                all.insert(Space { origin, restarts }, progress);
            }
            true
        })?;
        Ok(all)
    }

    pub(super) fn write(&self, space: Space, map: &mut Map) -> Result<(), MapError> {
        map.set(&space.key(RECORDS), Some(&self.encode_to_vec()))
            .map(drop)
    }
}

/// Omits keys and messages, which are user data.
impl std::fmt::Debug for Progress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} refusals, {} bytes", self.refusals, self.used_bytes)
    }
}

fn scan_prefix(
    map: &Map,
    start: &[u8],
    visit: impl FnMut(&[u8], &[u8]) -> bool,
) -> Result<(), MapError> {
    let end = prefix_end(start);
    map.scan(
        Span {
            start,
            end: Some(&end),
            backwards: false,
        },
        visit,
    )
}

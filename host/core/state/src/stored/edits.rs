//! Changes of raw pairs by an operator, for imports and repairs. The host applies them without the module.
//!
//! The encoding, the constants and the texts decide results, so changing them needs a new log version.

use prost::Message;
use rkv_map::{PAIR_BYTES, Span};
use rkv_types::{Failure, TrapKind};
use rkv_wasm::Event;

use super::{Done, Stored};
use crate::{Failed, StateError};

/// The caller that marks a command as [`Edits`]. No user may call a machine under a name with a zero byte at its start.
pub const EDITOR: &str = "\0pairs";

/// The time at which the clock is paused while an import holds the machine. No module can reach that time.
pub const HELD: u64 = u64::MAX;

/// The codes of refusals. The last two are those of a service's operator.
const UNFIT: u32 = 0;
const ENDED: u32 = 8;
const CHANGED: u32 = 10;

/// One command clears at most this many pairs and bytes.
const CLEARED_PAIRS: usize = 4_096;
const CLEARED_BYTES: u64 = 4 << 20;

/// The fuel of one write, which counts towards the next flush point.
const WRITE_FUEL: u64 = 2_000;

/// Changes in one transaction. The response is the number of pairs afterwards, in decimal digits.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Edits {
    /// Applied in this order.
    #[prost(message, repeated, tag = "1")]
    pub pairs: Vec<Edit>,
    /// First deletes a bounded number of pairs, and the timer.
    #[prost(bool, tag = "2")]
    pub clears: bool,
    /// Whether the machine afterwards refuses other calls and runs no timers. `None` leaves that as it is.
    #[prost(bool, optional, tag = "3")]
    pub holds: Option<bool>,
    /// Whether the machine must be held already.
    #[prost(bool, tag = "4")]
    pub continues: bool,
    /// A steady time at which the module must run at the latest.
    #[prost(uint64, optional, tag = "5")]
    pub wake_ms: Option<u64>,
}

/// The change of one pair.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Edit {
    /// The key.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// `None` deletes the key.
    #[prost(bytes = "vec", optional, tag = "2")]
    pub value: Option<Vec<u8>>,
    /// Whether the key must have the value `expected`.
    #[prost(bool, tag = "3")]
    pub is_conditional: bool,
    /// `None` if the key must be missing.
    #[prost(bytes = "vec", optional, tag = "4")]
    pub expected: Option<Vec<u8>>,
}

impl std::fmt::Debug for Edits {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} edits", self.pairs.len())
    }
}

impl std::fmt::Debug for Edit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Edit")
    }
}

fn refusal(code: u32, message: impl Into<String>) -> Failed {
    Failed::Refused(Failure {
        code,
        message: message.into(),
    })
}

impl Stored {
    pub(super) fn is_held(&self) -> bool {
        self.map().stats().paused_ms == Some(HELD)
    }

    /// Raw pairs would bypass the indexes of a service, and the rules and watches of a store.
    pub(super) fn takes_edits(&self) -> bool {
        !self.is_service() && !self.setup.module.description().speaks(rkv_kv_api::PROTOCOL)
    }

    pub(super) fn refusal_while_held(&self) -> Option<Failed> {
        const TEXT: &str = "an import or a repair is changing the pairs. If it was interrupted, repeat it, or keep what it has written with `rkv machine retry`";
        self.is_held().then(|| refusal(UNFIT, TEXT))
    }

    /// Applies encoded [`Edits`]. The caller undoes them if they fail.
    pub(super) fn edit(&mut self, quota_bytes: u64, bytes: &[u8]) -> Done<(Vec<u8>, Vec<Event>)> {
        let Some(edits) = Edits::decode(bytes).ok().filter(|_| self.takes_edits()) else {
            return Ok(Err(refusal(UNFIT, "the active module takes no raw pairs")));
        };
        if edits.continues && !self.is_held() {
            return Ok(Err(refusal(
                ENDED,
                "the import was ended by another request: repeat it",
            )));
        }
        let allowed_bytes = quota_bytes.max(self.map().stats().live.used_bytes());
        if edits.clears {
            self.clear()?;
        }
        self.count_fuel(WRITE_FUEL * edits.pairs.len() as u64);
        let map = self.map_mut();
        for (position, edit) in edits.pairs.iter().enumerate() {
            let old = map.set(&edit.key, edit.value.as_deref())?;
            if edit.is_conditional && old.as_deref() != edit.expected.as_deref() {
                return Ok(Err(refusal(
                    CHANGED,
                    format!("pair {position} does not have the expected value"),
                )));
            }
        }
        if map.stats().live.used_bytes() > allowed_bytes {
            return Ok(Err(Failed::Trapped(TrapKind::OverQuota)));
        }
        map.wake_at(map.stats().wake_ms.into_iter().chain(edits.wake_ms).min());
        if let Some(holds) = edits.holds {
            map.pause_clock(holds.then_some(HELD));
        }
        let pairs = map.stats().live.pairs;
        // A module may have cached pairs, although it should not.
        (self.for_commands, self.for_queries) = (None, None);
        Ok(Ok((pairs.to_string().into(), Vec::new())))
    }

    fn clear(&mut self) -> Result<(), StateError> {
        let (map, mut keys, mut bytes) = (self.map_mut(), Vec::new(), 0);
        map.scan(Span::default(), |key, value| {
            keys.push(key.to_vec());
            bytes += (key.len() + value.len()) as u64 + PAIR_BYTES;
            keys.len() < CLEARED_PAIRS && bytes < CLEARED_BYTES
        })?;
        for key in &keys {
            map.set(key, None)?;
        }
        map.wake_at(None);
        self.count_fuel(WRITE_FUEL * keys.len() as u64);
        Ok(())
    }
}

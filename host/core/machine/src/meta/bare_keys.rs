//! Idempotency keys whose replies were dropped. Such a key still prevents its command from being applied twice.
//!
//! ```text
//! each, oldest first   16 bytes of the key's sha256, 8 of the command's, then little-endian: u64 index, u64 steady time,
//!                      u8 kind (0 applied, 1 refused, 2 trapped), u32 code
//! ```

use bytes::{Buf, BufMut, Bytes};
use imbl::{OrdMap, Vector};
use rkv_types::{Failure, LogIndex, TrapKind};
use rkv_wire::{Reply, WireError};
use sha2::{Digest, Sha256};

/// How long a key is kept while there is room, in steady time.
pub(super) const KEPT_MS: u64 = 10 * 60 * 1_000;

const ENCODED_BYTES: usize = 16 + 8 + 8 + 8 + 1 + 4;

type KeyHash = [u8; 16];

/// The reply to a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct KnownReply {
    /// The log entry of the command.
    pub(super) index: LogIndex,
    /// The steady time of that entry.
    pub(super) steady_ms: u64,
    /// The sha256 of the command.
    pub(super) command: [u8; 32],
    pub(super) reply: Reply,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Bare {
    command: [u8; 8],
    index: LogIndex,
    steady_ms: u64,
    ending: Ending,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    Applied,
    Refused(u32),
    Trapped(TrapKind),
}

/// The keys without replies. Cheap to clone.
#[derive(Debug, Clone, Default, Eq)]
pub(super) struct BareKeys {
    /// Oldest first. Each flush encodes all of these, so the values are here and need no lookup.
    order: Vector<(KeyHash, Bare)>,
    /// The position of each key in `order`, plus `removed`.
    positions: OrdMap<KeyHash, u64>,
    removed: u64,
}

/// `removed` starts at 0 after a restart.
impl PartialEq for BareKeys {
    fn eq(&self, other: &Self) -> bool {
        self.order == other.order
    }
}

impl BareKeys {
    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    /// The reply to a retry of `command`, if `key` is known and has not expired at `steady_ms`.
    pub(super) fn find(&self, key: &str, command: &[u8], steady_ms: u64) -> Option<Reply> {
        if self.order.is_empty() {
            return None;
        }
        let position = self.positions.get(&beginning(&Sha256::digest(key)))?;
        let (_, bare) = self.order.get((position - self.removed) as usize)?;
        if bare.steady_ms.saturating_add(KEPT_MS) <= steady_ms {
            return None;
        }
        let index = bare.index;
        Some(match bare.ending {
            _ if bare.command != beginning(&Sha256::digest(command)) => Reply::KeyReused,
            Ending::Applied => Reply::AlreadyApplied { index },
            Ending::Trapped(kind) => Reply::Trapped(kind),
            // The text is part of the digest that nodes compare, so it must not change.
            Ending::Refused(code) => Reply::Refused(Failure {
                code,
                message: format!("refused before, at log index {index}; the reason is not kept"),
            }),
        })
    }

    /// Adds a key, which must be newer than all present keys and distinct from them.
    pub(super) fn add(&mut self, key: &str, known: &KnownReply) {
        let bare = Bare {
            command: beginning(&known.command),
            index: known.index,
            steady_ms: known.steady_ms,
            ending: match &known.reply {
                Reply::Refused(failure) => Ending::Refused(failure.code),
                Reply::Trapped(kind) => Ending::Trapped(*kind),
                _ => Ending::Applied,
            },
        };
        self.push(beginning(&Sha256::digest(key)), bare);
    }

    fn push(&mut self, key: KeyHash, bare: Bare) {
        let position = self.removed + self.order.len() as u64;
        match self.positions.insert(key, position) {
            None => self.order.push_back((key, bare)),
            // The key keeps its place, and gets the new value.
            Some(earlier) => {
                self.positions.insert(key, earlier);
                self.order
                    .set((earlier - self.removed) as usize, (key, bare));
            }
        }
    }

    /// The steady time of the oldest key.
    pub(super) fn oldest_ms(&self) -> Option<u64> {
        self.order.front().map(|(_, bare)| bare.steady_ms)
    }

    pub(super) fn remove_oldest(&mut self) {
        if let Some((key, _)) = self.order.pop_front() {
            self.positions.remove(&key);
            self.removed += 1;
        }
    }

    /// Removes the keys of the commands from `index` on.
    pub(super) fn truncate(&mut self, index: LogIndex) {
        while let Some((key, bare)) = self.order.back().copied()
            && bare.index >= index
        {
            self.order.pop_back();
            self.positions.remove(&key);
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(self.len() * ENCODED_BYTES);
        for (key, bare) in &self.order {
            let (kind, code) = match bare.ending {
                Ending::Applied => (0, 0),
                Ending::Refused(code) => (1, code),
                Ending::Trapped(kind) => (2, kind.code().into()),
            };
            bytes.put_slice(key);
            bytes.put_slice(&bare.command);
            bytes.put_u64_le(bare.index);
            bytes.put_u64_le(bare.steady_ms);
            bytes.put_u8(kind);
            bytes.put_u32_le(code);
        }
        bytes.into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let malformed = || WireError::Malformed("an idempotency key");
        let (all, []) = bytes.as_chunks::<ENCODED_BYTES>() else {
            return Err(malformed());
        };
        let mut keys = Self::default();
        for one in all {
            let (key, command, mut rest) = (beginning(one), beginning(&one[16..]), &one[24..]);
            let (index, steady_ms) = (rest.get_u64_le(), rest.get_u64_le());
            let ending = match (rest.get_u8(), rest.get_u32_le()) {
                (0, _) => Ending::Applied,
                (1, code) => Ending::Refused(code),
                (2, code) => {
                    let kind = u8::try_from(code).ok().and_then(TrapKind::from_code);
                    Ending::Trapped(kind.ok_or_else(malformed)?)
                }
                _ => return Err(malformed()),
            };
            let bare = Bare {
                command,
                index,
                steady_ms,
                ending,
            };
            keys.push(key, bare);
        }
        Ok(keys)
    }
}

fn beginning<const BYTES: usize>(bytes: &[u8]) -> [u8; BYTES] {
    std::array::from_fn(|at| bytes[at])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idempotency_key_lookups_stay_correct_after_eviction_truncation_and_decoding() {
        let add = |keys: &mut BareKeys, index: LogIndex| {
            let bare = Bare {
                command: beginning(&Sha256::digest("command")),
                index,
                steady_ms: 0,
                ending: Ending::Applied,
            };
            keys.push(beginning(&Sha256::digest(index.to_string())), bare);
        };
        let mut keys = BareKeys::default();
        (1..=5).for_each(|index| add(&mut keys, index));
        keys.remove_oldest();
        keys.truncate(5);
        add(&mut keys, 3);
        add(&mut keys, 6);
        let decoded = BareKeys::decode(&keys.encode()).unwrap();
        assert_eq!(decoded, keys);
        for (keys, index) in [&keys, &decoded]
            .into_iter()
            .flat_map(|keys| (1..=6).map(move |index| (keys, index)))
        {
            let expected = [2, 3, 4, 6]
                .contains(&index)
                .then_some(Reply::AlreadyApplied { index });
            assert_eq!(keys.find(&index.to_string(), b"command", 0), expected);
        }
    }
}

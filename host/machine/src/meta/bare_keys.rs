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

use super::replies::{KEPT_MS, KnownReply};

const ENCODED_BYTES: usize = 16 + 8 + 8 + 8 + 1 + 4;

type KeyHash = [u8; 16];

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
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct BareKeys {
    by_key: OrdMap<KeyHash, Bare>,
    /// Oldest first.
    order: Vector<KeyHash>,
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
        let bare = self.by_key.get(&beginning(&Sha256::digest(key)))?;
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
        if self.by_key.insert(key, bare).is_none() {
            self.order.push_back(key);
        }
    }

    /// The steady time of the oldest key.
    pub(super) fn oldest_ms(&self) -> Option<u64> {
        Some(self.by_key.get(self.order.front()?)?.steady_ms)
    }

    pub(super) fn remove_oldest(&mut self) {
        if let Some(key) = self.order.pop_front() {
            self.by_key.remove(&key);
        }
    }

    /// Removes the keys of the commands from `index` on.
    pub(super) fn truncate(&mut self, index: LogIndex) {
        while let Some(key) = self.order.back().copied()
            && self.by_key.get(&key).is_none_or(|bare| bare.index >= index)
        {
            self.order.pop_back();
            self.by_key.remove(&key);
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(self.len() * ENCODED_BYTES);
        let all = self.order.iter();
        for (key, bare) in all.filter_map(|key| Some((key, self.by_key.get(key)?))) {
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

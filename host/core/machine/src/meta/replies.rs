//! Replies to commands with an idempotency key. A command that is repeated with its key is answered again, and
//! not applied again.
//!
//! The newest replies are kept in full. From log version 6, the keys of older replies are kept without the replies
//! ([`BareKeys`]).

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use prost::{Message, Oneof};
use sha2::{Digest, Sha256};

use super::bare_keys::{BareKeys, KEPT_MS, KnownReply};
use rkv_state::Rules;
use rkv_types::{Failure, LogIndex, failpoint};
use rkv_wire::Reply;
use rkv_wire::schema::{FailureMessage, Trap};
use rkv_wire::{WireError, array, take};

/// How long a key is kept in any case.
const GUARANTEED_MS: u64 = 60 * 1_000;

/// Above this number of keys, keys older than [`GUARANTEED_MS`] are dropped.
const ROOM: usize = 250_000;

/// The number of keys at which new keys are rejected. Allows more than 20,000 keys a second for `GUARANTEED_MS`.
pub const MAX_KEYS: usize = 1_250_000;

/// The memory limit for all full replies. Above it, the oldest replies are dropped.
const MAX_BYTES: usize = 8 << 20;

/// The largest response that is kept.
const MAX_RESPONSE_BYTES: usize = 16 << 10;

/// Memory of a reply without its key and response.
const OVERHEAD_BYTES: usize = 128;

/// The maximum number of replies in one message, because a message may only have a limited number of fields.
const REPLIES_PER_MESSAGE: usize = 1_000;

/// The replies to the last commands with an idempotency key. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct KnownReplies {
    by_key: OrdMap<Arc<str>, KnownReply>,
    by_index: OrdMap<LogIndex, Arc<str>>,
    bytes: usize,
    /// The keys whose replies were dropped. All are older than the full replies.
    bare: BareKeys,
}

impl KnownReplies {
    /// The reply to a retry of `command`, if `key` is known and has not expired at `steady_ms`.
    pub(crate) fn find(&self, key: &str, command: &[u8], steady_ms: u64) -> Option<Reply> {
        let Some(known) = self.by_key.get(key) else {
            return self.bare.find(key, command, steady_ms);
        };
        if known.steady_ms.saturating_add(KEPT_MS) <= steady_ms {
            return None;
        }
        let is_same = known.command == Sha256::digest(command)[..]
            || failpoint::is_armed("replays-for-another-body");
        Some(if is_same {
            known.reply.clone()
        } else {
            Reply::KeyReused
        })
    }

    /// Whether `keys` more keys fit, even if no key expires.
    pub(crate) fn has_room_for(&self, keys: usize) -> bool {
        self.by_key.len() + self.bare.len() + keys <= MAX_KEYS
    }

    /// Whether a new key would displace one that is still guaranteed.
    pub(crate) fn is_full(&self, steady_ms: u64) -> bool {
        let is_guaranteed = |oldest: u64| oldest.saturating_add(GUARANTEED_MS) > steady_ms;
        !self.has_room_for(1) && self.bare.oldest_ms().is_some_and(is_guaranteed)
    }

    /// Adds the reply to the command at `index`, unless the module did not get it.
    pub(crate) fn add(
        &mut self,
        key: &str,
        command: &[u8],
        (index, steady_ms): (LogIndex, u64),
        reply: &Reply,
        rules: Rules,
    ) {
        let reply = match reply {
            Reply::Response(response) if response.len() > MAX_RESPONSE_BYTES => {
                Reply::AlreadyApplied { index }
            }
            Reply::Response(_) | Reply::Refused(_) | Reply::Trapped(_) => reply.clone(),
            _ => return,
        };
        let known = KnownReply {
            index,
            steady_ms,
            command: Sha256::digest(command).into(),
            reply,
        };
        self.insert(key.into(), known);
        self.age(steady_ms, rules);
    }

    /// Drops the keys that have expired by `steady_ms`, and the keys and replies for which there is no room.
    pub(crate) fn age(&mut self, steady_ms: u64, rules: Rules) {
        let is_older = |at: u64, ms: u64| at.saturating_add(ms) <= steady_ms;
        while let Some(oldest_ms) = self.bare.oldest_ms()
            && (is_older(oldest_ms, KEPT_MS)
                || is_older(oldest_ms, GUARANTEED_MS) && self.by_key.len() + self.bare.len() > ROOM)
        {
            self.bare.remove_oldest();
        }
        while let Some((index, oldest)) = self.by_index.get_min() {
            let oldest = self.by_key.get(oldest);
            let is_over = oldest.is_some_and(|known| is_older(known.steady_ms, KEPT_MS));
            if self.bytes <= MAX_BYTES && !is_over {
                return;
            }
            if let Some((key, known)) = self.remove(*index)
                && !is_over
                && rules.keeps_bare_keys
            {
                self.bare.add(&key, &known);
            }
        }
    }

    /// Forgets the replies to the commands from `index` on, whose effects were lost.
    pub(crate) fn truncate(&mut self, index: LogIndex) {
        while let Some(newest) = self.by_index.get_max().map(|(newest, _)| *newest)
            && newest >= index
        {
            self.remove(newest);
        }
        self.bare.truncate(index);
    }

    fn insert(&mut self, key: Arc<str>, known: KnownReply) {
        if let Some(before) = self.by_key.get(&key).map(|before| before.index) {
            self.remove(before);
        }
        self.bytes += size(&key, &known);
        self.by_index.insert(known.index, Arc::clone(&key));
        self.by_key.insert(key, known);
    }

    fn remove(&mut self, index: LogIndex) -> Option<(Arc<str>, KnownReply)> {
        let key = self.by_index.remove(&index)?;
        let known = self.by_key.remove(&key)?;
        self.bytes -= size(&key, &known);
        Some((key, known))
    }

    /// The keys without replies, encoded.
    pub(super) fn bare_keys(&self) -> Bytes {
        self.bare.encode()
    }

    /// Messages of a limited size each, oldest replies first.
    pub(crate) fn to_messages(&self) -> Vec<Bytes> {
        let replies = self.by_index.values().filter_map(|key| {
            let known = self.by_key.get(key)?;
            Some(ReplyMessage {
                key: key.to_string(),
                index: known.index,
                steady_ms: known.steady_ms,
                command: Bytes::copy_from_slice(&known.command),
                kind: Kind::of(&known.reply),
            })
        });
        let replies: Vec<ReplyMessage> = replies.collect();
        let encode = |replies: &[ReplyMessage]| {
            let replies = replies.to_vec();
            ReplyList { replies }.encode_to_vec().into()
        };
        replies.chunks(REPLIES_PER_MESSAGE).map(encode).collect()
    }

    /// Reads what [`Self::to_messages`] and [`Self::bare_keys`] wrote.
    pub(super) fn read(messages: Vec<Bytes>, bare_keys: &[u8]) -> Result<Self, WireError> {
        let mut replies = Self {
            bare: BareKeys::decode(bare_keys)?,
            ..Self::default()
        };
        for message in messages {
            for message in take::<ReplyList>(message)?.replies {
                let known = KnownReply {
                    index: message.index,
                    steady_ms: message.steady_ms,
                    command: array(&message.command, "the digest of a command")?,
                    reply: match message.kind {
                        Some(kind) => kind.into_reply()?,
                        None => Reply::AlreadyApplied {
                            index: message.index,
                        },
                    },
                };
                replies.insert(message.key.into(), known);
            }
        }
        Ok(replies)
    }
}

fn size(key: &str, known: &KnownReply) -> usize {
    let reply = match &known.reply {
        Reply::Response(response) => response.len(),
        Reply::Refused(failure) => failure.message.len(),
        _ => 0,
    };
    OVERHEAD_BYTES + key.len() + reply
}

#[derive(Clone, PartialEq, Message)]
struct ReplyList {
    #[prost(message, repeated, tag = "1")]
    replies: Vec<ReplyMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct ReplyMessage {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint64, tag = "3")]
    steady_ms: u64,
    #[prost(bytes = "bytes", tag = "4")]
    command: Bytes,
    /// Missing if the response was too large.
    #[prost(oneof = "Kind", tags = "5, 6, 7")]
    kind: Option<Kind>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Kind {
    #[prost(bytes = "bytes", tag = "5")]
    Response(Bytes),
    #[prost(message, tag = "6")]
    Refused(FailureMessage),
    #[prost(message, tag = "7")]
    Trapped(Trap),
}

impl Kind {
    fn of(reply: &Reply) -> Option<Self> {
        match reply {
            Reply::Response(response) => Some(Self::Response(response.clone())),
            Reply::Refused(Failure { code, message }) => Some(Self::Refused(FailureMessage {
                code: *code,
                message: message.clone(),
            })),
            Reply::Trapped(kind) => Some(Self::Trapped(kind.into())),
            _ => None,
        }
    }

    fn into_reply(self) -> Result<Reply, WireError> {
        Ok(match self {
            Self::Response(response) => Reply::Response(response),
            Self::Refused(FailureMessage { code, message }) => {
                Reply::Refused(Failure { code, message })
            }
            Self::Trapped(trap) => Reply::Trapped(trap.try_into()?),
        })
    }
}

#[cfg(test)]
mod tests;

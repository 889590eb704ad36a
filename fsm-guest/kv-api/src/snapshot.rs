//! The store's state, independent of its layout: length-delimited [`Item`]s.
//!
//! A header, the keys in order, the leases in order, the history, and an end. A value is written once, where it is current
//! or where it appears first in the history. So equal states have equal bytes.

#![allow(missing_docs, reason = "most fields are those of etcd's API")]

use prost::{Message, Oneof};

use crate::HistoryLimits;

/// The history of a new store: enough for watches to resume after minutes of a busy cluster.
pub const DEFAULT_LIMITS: HistoryLimits = HistoryLimits {
    changes: 100_000,
    bytes: 64 << 20,
};

/// The most revisions that a log entry makes: one for the leases that have ended, and one for its command.
pub const REVISIONS_PER_ENTRY: u64 = 2;

/// The revision from which a store at `revision` continues after its state was set back at the log index `state_since`.
/// No client can have seen a higher one.
#[must_use]
pub fn revision_after_loss(revision: u64, state_since: u64) -> u64 {
    revision.max(state_since.saturating_mul(REVISIONS_PER_ENTRY))
}

/// One message of a snapshot.
#[derive(Clone, PartialEq, Message)]
pub struct Item {
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5")]
    pub kind: Option<Kind>,
}

/// The kinds of items, in the order in which a snapshot has them.
#[derive(Clone, PartialEq, Oneof)]
pub enum Kind {
    #[prost(message, tag = "1")]
    Header(Header),
    #[prost(message, tag = "2")]
    Key(StoredKey),
    #[prost(message, tag = "3")]
    Lease(StoredLease),
    #[prost(message, tag = "4")]
    Change(StoredChange),
    #[prost(message, tag = "5")]
    End(End),
}

/// The first item.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Header {
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// The oldest revision of the history.
    #[prost(uint64, tag = "2")]
    pub first: u64,
    #[prost(message, optional, tag = "3")]
    pub limits: Option<HistoryLimits>,
    #[prost(uint64, tag = "4")]
    pub state_since: u64,
    /// The bundled store paces its own work with this field and the following ones. Other stores may drop them.
    #[prost(uint64, tag = "5")]
    pub grace_until_ms: u64,
    #[prost(uint64, tag = "6")]
    pub expiry_debt: u64,
    #[prost(uint64, tag = "7")]
    pub expiry_settled_ms: u64,
    #[prost(bool, tag = "8")]
    pub expiry_was_tick: bool,
}

/// A key with its current record.
#[derive(Clone, PartialEq, Message)]
pub struct StoredKey {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    pub record: Option<StoredRecord>,
}

/// A version of a key.
#[derive(Clone, PartialEq, Message)]
pub struct StoredRecord {
    #[prost(bytes = "vec", tag = "1")]
    pub value: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub create_revision: u64,
    #[prost(uint64, tag = "3")]
    pub mod_revision: u64,
    #[prost(uint64, tag = "4")]
    pub version: u64,
    #[prost(int64, tag = "5")]
    pub lease: i64,
}

/// A lease. Its keys are not listed, because each key names its lease.
#[derive(Clone, PartialEq, Message)]
pub struct StoredLease {
    #[prost(int64, tag = "1")]
    pub id: i64,
    #[prost(int64, tag = "2")]
    pub ttl_seconds: i64,
    #[prost(uint64, tag = "3")]
    pub deadline_ms: u64,
    #[prost(bool, tag = "4")]
    pub is_of_key: bool,
}

/// A change of the history. Without a new record, it is a deletion.
#[derive(Clone, PartialEq, Message)]
pub struct StoredChange {
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub key: Vec<u8>,
    #[prost(message, optional, tag = "3")]
    pub before: Option<StoredRecord>,
    /// The previous record is omitted: it is the result of the key's preceding change.
    #[prost(bool, tag = "4")]
    pub follows: bool,
    #[prost(message, optional, tag = "5")]
    pub after: Option<StoredRecord>,
    /// The new record is omitted: it is the key's current record.
    #[prost(bool, tag = "6")]
    pub is_current: bool,
}

/// The last item, with the numbers of the other items.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct End {
    #[prost(uint64, tag = "1")]
    pub keys: u64,
    #[prost(uint64, tag = "2")]
    pub leases: u64,
    #[prost(uint64, tag = "3")]
    pub changes: u64,
}

impl Kind {
    /// Appends this item to a snapshot.
    pub fn append_to(self, out: &mut Vec<u8>) {
        let item = Item { kind: Some(self) };
        // Encoding fails only if the buffer is full, which a `Vec` never is.
        let _ = item.encode_length_delimited(out);
    }
}

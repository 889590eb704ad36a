//! The envelopes of etcd's messages, and the operations that etcd does not have.

use prost::{Message, Oneof};

use crate::etcd;

/// A command for the store, as it is in the log.
#[derive(Clone, PartialEq, Message)]
pub struct Command {
    /// The operation.
    #[prost(
        oneof = "command::Kind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12"
    )]
    pub kind: Option<command::Kind>,
}

impl Command {
    /// Sets a key.
    #[must_use]
    pub fn put(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Self {
        command::Kind::Put(etcd::PutRequest {
            key: key.into(),
            value: value.into(),
            ..etcd::PutRequest::default()
        })
        .into()
    }

    /// Deletes a key.
    #[must_use]
    pub fn delete(key: impl Into<Vec<u8>>) -> Self {
        command::Kind::DeleteRange(etcd::DeleteRangeRequest {
            key: key.into(),
            ..etcd::DeleteRangeRequest::default()
        })
        .into()
    }
}

impl From<command::Kind> for Command {
    fn from(kind: command::Kind) -> Self {
        Self { kind: Some(kind) }
    }
}

/// The kinds of [`Command`].
pub mod command {
    use super::{Add, DeletePart, EndLease, HistoryLimits, KeepAlive, Oneof, PutAll, etcd};

    /// What a command does.
    #[derive(Clone, PartialEq, Oneof)]
    pub enum Kind {
        /// Sets a key.
        #[prost(message, tag = "1")]
        Put(etcd::PutRequest),
        /// Deletes keys.
        #[prost(message, tag = "2")]
        DeleteRange(etcd::DeleteRangeRequest),
        /// Compares, and then does one list of operations or the other.
        #[prost(message, tag = "3")]
        Txn(etcd::TxnRequest),
        /// Compacts the history.
        #[prost(message, tag = "4")]
        Compact(etcd::CompactionRequest),
        /// Creates a lease. Without an id, the store chooses one.
        #[prost(message, tag = "5")]
        Grant(etcd::LeaseGrantRequest),
        /// Ends a lease and deletes its keys.
        #[prost(message, tag = "6")]
        Revoke(etcd::LeaseRevokeRequest),
        /// Renews leases.
        #[prost(message, tag = "7")]
        KeepAlive(KeepAlive),
        /// Adds to the number that is the value of a key.
        #[prost(message, tag = "8")]
        Add(Add),
        /// Sets the limits of the history.
        #[prost(message, tag = "9")]
        LimitHistory(HistoryLimits),
        /// Sets many keys.
        #[prost(message, tag = "10")]
        PutAll(PutAll),
        /// Deletes the first keys of a range that is too large for one revision.
        #[prost(message, tag = "11")]
        DeletePart(DeletePart),
        /// Ends a lease that is too large for one revision.
        #[prost(message, tag = "12")]
        EndLease(EndLease),
    }
}

/// The store's answer to a [`Command`].
#[derive(Clone, PartialEq, Message)]
pub struct Reply {
    /// The revision of the store after the command: the command's own, if it changed anything.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// The result. Missing for commands that have none.
    #[prost(oneof = "reply::Kind", tags = "2, 3, 4, 5, 6, 7, 8")]
    pub kind: Option<reply::Kind>,
}

/// The kinds of [`Reply`].
pub mod reply {
    use super::{Added, DeletedPart, KeptAlive, Oneof, etcd};

    /// The reply to the command of the same name. The host fills in etcd's response headers.
    #[derive(Clone, PartialEq, Oneof)]
    pub enum Kind {
        /// A key was set.
        #[prost(message, tag = "2")]
        Put(etcd::PutResponse),
        /// Keys were deleted, or there were none.
        #[prost(message, tag = "3")]
        DeleteRange(etcd::DeleteRangeResponse),
        /// One branch of a transaction was executed.
        #[prost(message, tag = "4")]
        Txn(etcd::TxnResponse),
        /// A lease was created.
        #[prost(message, tag = "5")]
        Grant(etcd::LeaseGrantResponse),
        /// Leases were renewed, as far as they exist.
        #[prost(message, tag = "6")]
        KeepAlive(KeptAlive),
        /// A number was added.
        #[prost(message, tag = "7")]
        Add(Added),
        /// A part of a range was deleted.
        #[prost(message, tag = "8")]
        DeletePart(DeletedPart),
    }
}

/// Deletes the first keys of a range. Repeating it is harmless, because it spares keys that were written later.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct DeletePart {
    /// The first key.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// The end of the range, as in a [`RangeRequest`](etcd::RangeRequest).
    #[prost(bytes = "vec", tag = "2")]
    pub range_end: Vec<u8>,
    /// Keys that have changed after this revision stay.
    #[prost(int64, tag = "3")]
    pub max_revision: i64,
    /// The number of keys to visit. The store may stop earlier.
    #[prost(uint64, tag = "4")]
    pub max_keys: u64,
}

/// The answer to a [`DeletePart`].
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct DeletedPart {
    /// The number of deleted keys.
    #[prost(int64, tag = "1")]
    pub deleted: i64,
    /// The first key of the next part. Empty at the end of the range.
    #[prost(bytes = "vec", tag = "2")]
    pub next_key: Vec<u8>,
}

/// Expires a lease immediately. The store then deletes its keys, over as many revisions as necessary.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub struct EndLease {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Only polls: changes nothing, and succeeds only while the keys of the expired lease are still being deleted.
    #[prost(bool, tag = "2")]
    pub is_poll: bool,
}

/// Sets many keys in one revision: more than a transaction may have.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct PutAll {
    /// The puts. No key may occur twice.
    #[prost(message, repeated, tag = "1")]
    pub puts: Vec<etcd::PutRequest>,
}

/// Renews several leases to their full TTL: one log entry for many clients.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct KeepAlive {
    /// The leases.
    #[prost(int64, repeated, tag = "1")]
    pub ids: Vec<i64>,
}

/// The TTLs of the leases of a [`KeepAlive`], in the same order.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct KeptAlive {
    /// Seconds. 0: there is no such lease.
    #[prost(int64, repeated, tag = "1")]
    pub ttls: Vec<i64>,
}

/// Adds to a value that is a decimal integer. A missing key counts as 0.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Add {
    /// The key.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// What is added.
    #[prost(sint64, tag = "2")]
    pub delta: i64,
}

/// The answer to an [`Add`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub struct Added {
    /// The sum.
    #[prost(sint64, tag = "1")]
    pub value: i64,
}

/// How much history is kept. The next change compacts older history.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub struct HistoryLimits {
    /// Changes of keys. At least 1.
    #[prost(uint64, tag = "1")]
    pub changes: u64,
    /// Bytes of keys and values. A value counts even if it is still current, and so takes no extra space.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
}

/// A query of the store.
#[derive(Clone, PartialEq, Message)]
pub struct Query {
    /// The kind of query.
    #[prost(oneof = "query::Kind", tags = "1, 2, 3, 4, 5, 6")]
    pub kind: Option<query::Kind>,
    /// The answer stops before it has more bytes than this, but has at least one item. 0: the most that
    /// the store may answer.
    #[prost(uint64, tag = "15")]
    pub max_bytes: u64,
}

impl Query {
    /// Reads a key.
    #[must_use]
    pub fn get(key: impl Into<Vec<u8>>) -> Self {
        query::Kind::Range(etcd::RangeRequest {
            key: key.into(),
            ..etcd::RangeRequest::default()
        })
        .into()
    }
}

impl From<query::Kind> for Query {
    fn from(kind: query::Kind) -> Self {
        Self {
            kind: Some(kind),
            max_bytes: 0,
        }
    }
}

impl Answer {
    /// The key that was read, if it exists.
    #[must_use]
    pub fn into_kv(self) -> Option<etcd::KeyValue> {
        match self.kind {
            Some(answer::Kind::Range(mut range)) => range.kvs.pop(),
            _ => None,
        }
    }
}

/// The kinds of [`Query`].
pub mod query {
    use super::{Changes, LeasesQuery, Oneof, StatusQuery, etcd};

    /// What a query asks.
    #[derive(Clone, PartialEq, Oneof)]
    pub enum Kind {
        /// Keys and values.
        #[prost(message, tag = "1")]
        Range(etcd::RangeRequest),
        /// Changes since a revision.
        #[prost(message, tag = "2")]
        Changes(Changes),
        /// A lease.
        #[prost(message, tag = "3")]
        TimeToLive(etcd::LeaseTimeToLiveRequest),
        /// Revisions and sizes.
        #[prost(message, tag = "4")]
        Status(StatusQuery),
        /// A transaction that only reads.
        #[prost(message, tag = "5")]
        Txn(etcd::TxnRequest),
        /// The ids of all leases.
        #[prost(message, tag = "6")]
        Leases(LeasesQuery),
    }
}

/// The store's answer to a [`Query`].
#[derive(Clone, PartialEq, Message)]
pub struct Answer {
    /// The revision of the store.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// The answer to the query of the same name.
    #[prost(oneof = "answer::Kind", tags = "2, 3, 4, 5, 6, 7")]
    pub kind: Option<answer::Kind>,
}

/// The kinds of [`Answer`].
pub mod answer {
    use super::{ChangesAnswer, LeasesAnswer, Oneof, StatusAnswer, etcd};

    /// The answer to the query of the same name.
    #[derive(Clone, PartialEq, Oneof)]
    pub enum Kind {
        /// Keys and values.
        #[prost(message, tag = "2")]
        Range(etcd::RangeResponse),
        /// Changes.
        #[prost(message, tag = "3")]
        Changes(ChangesAnswer),
        /// A lease.
        #[prost(message, tag = "4")]
        TimeToLive(etcd::LeaseTimeToLiveResponse),
        /// Revisions and sizes.
        #[prost(message, tag = "5")]
        Status(StatusAnswer),
        /// What was read.
        #[prost(message, tag = "6")]
        Txn(etcd::TxnResponse),
        /// The ids of leases.
        #[prost(message, tag = "7")]
        Leases(LeasesAnswer),
    }
}

/// Asks for the changes of a range of keys from a revision on.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Changes {
    /// The first key.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// The end of the range, as in a [`RangeRequest`](etcd::RangeRequest).
    #[prost(bytes = "vec", tag = "2")]
    pub range_end: Vec<u8>,
    /// The first revision.
    #[prost(int64, tag = "3")]
    pub from_revision: i64,
    /// Whether each event includes the key's previous value.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
    /// Allows the store to stop after this many changes of any keys, and to split the first revision. 0 allows neither.
    #[prost(uint64, tag = "5")]
    pub max_visited: u64,
    /// The [`ChangesAnswer::next_change`] of the previous answer.
    #[prost(uint64, tag = "6")]
    pub from_change: u64,
}

/// The answer to [`Changes`].
#[derive(Clone, PartialEq, Message)]
pub struct ChangesAnswer {
    /// The changes of each revision that has any, in order.
    #[prost(message, repeated, tag = "1")]
    pub revisions: Vec<RevisionEvents>,
    /// The `from_revision` of the next query: every change before it was in this answer or an earlier one.
    #[prost(int64, tag = "2")]
    pub next_revision: i64,
    /// If this is not 0, the answer has only a part of `next_revision`, and the next query continues from here.
    #[prost(uint64, tag = "3")]
    pub next_change: u64,
}

/// All changes that a revision made in a range.
#[derive(Clone, PartialEq, Message)]
pub struct RevisionEvents {
    /// The revision.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// The changes, in the order in which they were made.
    #[prost(message, repeated, tag = "2")]
    pub events: Vec<etcd::Event>,
}

/// Asks for the ids of leases.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub struct LeasesQuery {}

/// The answer to a [`LeasesQuery`].
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct LeasesAnswer {
    /// All leases, in order.
    #[prost(int64, repeated, tag = "1")]
    pub ids: Vec<i64>,
}

/// Asks for revisions and sizes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub struct StatusQuery {}

/// The answer to a [`StatusQuery`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub struct StatusAnswer {
    /// The oldest revision that can be read.
    #[prost(int64, tag = "1")]
    pub compacted_revision: i64,
    /// Keys.
    #[prost(uint64, tag = "2")]
    pub keys: u64,
    /// Leases.
    #[prost(uint64, tag = "3")]
    pub leases: u64,
    /// Changes in the history.
    #[prost(uint64, tag = "4")]
    pub changes: u64,
    /// Bytes of the keys and values in the history.
    #[prost(uint64, tag = "5")]
    pub history_bytes: u64,
    /// How much history is kept.
    #[prost(message, optional, tag = "6")]
    pub history_limits: Option<HistoryLimits>,
}

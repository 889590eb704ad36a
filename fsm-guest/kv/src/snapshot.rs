//! The bytes of a snapshot: length-delimited protobuf messages.
//!
//! A header, the keys in order, the leases in order, the history, and an end. A value is written once, where
//! it is current or where it appears first in the history; [`restore`](crate::restore) puts the
//! rest together. So equal states have equal bytes.

use prost::{Message, Oneof};
use rkv_kv_api::HistoryLimits;

use crate::data::Read;
use crate::history::{Change, Place};
use crate::record::{Meta, Record};

/// One message of a snapshot.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Item {
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5")]
    pub(crate) kind: Option<Kind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Kind {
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

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Header {
    #[prost(uint64, tag = "1")]
    pub(crate) revision: u64,
    /// The oldest revision of the history.
    #[prost(uint64, tag = "2")]
    pub(crate) first: u64,
    #[prost(message, optional, tag = "3")]
    pub(crate) limits: Option<HistoryLimits>,
    #[prost(uint64, tag = "4")]
    pub(crate) state_since: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredKey {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) key: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    pub(crate) record: Option<StoredRecord>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredRecord {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) value: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(crate) create_revision: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) mod_revision: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) version: u64,
    #[prost(int64, tag = "5")]
    pub(crate) lease: i64,
}

/// A lease. Its keys are not listed, because each key names its lease.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredLease {
    #[prost(int64, tag = "1")]
    pub(crate) id: i64,
    #[prost(int64, tag = "2")]
    pub(crate) ttl_seconds: i64,
    #[prost(uint64, tag = "3")]
    pub(crate) deadline_ms: u64,
    #[prost(bool, tag = "4")]
    pub(crate) is_of_key: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredChange {
    #[prost(uint64, tag = "1")]
    pub(crate) revision: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) key: Vec<u8>,
    #[prost(message, optional, tag = "3")]
    pub(crate) before: Option<StoredRecord>,
    /// The previous record is omitted: it is the result of the key's preceding change.
    #[prost(bool, tag = "4")]
    pub(crate) follows: bool,
    #[prost(message, optional, tag = "5")]
    pub(crate) after: Option<StoredRecord>,
    /// The new record is omitted: it is the key's current record.
    #[prost(bool, tag = "6")]
    pub(crate) is_current: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct End {
    #[prost(uint64, tag = "1")]
    pub(crate) keys: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) leases: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) changes: u64,
}

impl StoredRecord {
    fn of<D: Read>(data: &D, record: &D::Record) -> Self {
        let meta = record.meta();
        Self {
            value: data.value(record).into_owned(),
            create_revision: meta.create_revision,
            mod_revision: meta.mod_revision,
            version: meta.version,
            lease: meta.lease,
        }
    }

    pub(crate) fn meta(&self) -> Meta {
        Meta {
            create_revision: self.create_revision,
            mod_revision: self.mod_revision,
            version: self.version,
            lease: self.lease,
        }
    }
}

impl End {
    pub(crate) fn of(data: &impl Read) -> Self {
        let counts = data.counts();
        Self {
            keys: counts.keys,
            leases: counts.leases,
            changes: counts.history.changes,
        }
    }
}

/// The estimated size of a small key in a snapshot.
const BYTES_PER_KEY: usize = 128;

/// The position of a snapshot that is being written. The data must not change meanwhile.
#[derive(Debug, Default)]
pub(crate) enum Writer {
    #[default]
    Header,
    /// The keys from this one on.
    Keys(Vec<u8>),
    /// The leases from this one on.
    Leases(i64),
    Changes(Place),
    Done,
}

impl Writer {
    /// Appends whole items until they have `wanted` bytes, or the snapshot ends.
    pub(crate) fn append(&mut self, data: &impl Read, wanted: usize, out: &mut Vec<u8>) {
        let goal = out.len().saturating_add(wanted);
        while out.len() < goal && !self.is_done() {
            *self = self.append_part(data, goal, out);
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        matches!(self, Self::Done)
    }

    /// Appends items until `out` reaches the length `goal` or this part of the snapshot ends. Returns the next
    /// position.
    fn append_part(&self, data: &impl Read, goal: usize, out: &mut Vec<u8>) -> Self {
        let head = data.head();
        match self {
            Self::Header => {
                let header = Header {
                    revision: head.revision,
                    first: head.first,
                    limits: Some(head.limits),
                    state_since: head.state_since,
                };
                put(out, Kind::Header(header));
                Self::Keys(Vec::new())
            }
            Self::Keys(start) => {
                let expected = (goal - out.len()) / BYTES_PER_KEY;
                for (key, record) in data.pairs(start, None, expected) {
                    let key = key.into_owned();
                    if out.len() >= goal {
                        return Self::Keys(key);
                    }
                    let record = Some(StoredRecord::of(data, &record));
                    put(out, Kind::Key(StoredKey { key, record }));
                }
                Self::Leases(i64::MIN)
            }
            Self::Leases(start) => {
                for (id, lease) in data.leases_from(*start) {
                    if out.len() >= goal {
                        return Self::Leases(id);
                    }
                    let stored = StoredLease {
                        id,
                        ttl_seconds: lease.ttl_seconds,
                        deadline_ms: lease.end_ms(head),
                        is_of_key: lease.is_of_key,
                    };
                    put(out, Kind::Lease(stored));
                }
                Self::Changes(Place::start_of(head.first))
            }
            Self::Changes(start) => {
                let oldest = data.revisions().next();
                let oldest = oldest.map_or(u64::MAX, |(revision, _)| revision);
                for (number, change) in data.changes(*start, |_| true) {
                    if out.len() >= goal {
                        let revision = change.revision;
                        return Self::Changes(Place { revision, number });
                    }
                    put(out, Kind::Change(stored_change(data, oldest, &change)));
                }
                put(out, Kind::End(End::of(data)));
                Self::Done
            }
            Self::Done => Self::Done,
        }
    }
}

/// `oldest` is the revision of the first change of the history.
fn stored_change<D: Read>(data: &D, oldest: u64, change: &Change<D::Record>) -> StoredChange {
    let revision = |record: &D::Record| record.meta().mod_revision;
    let (before, after) = (change.before.as_ref(), change.after.as_ref());
    let follows = before.is_some_and(|before| revision(before) >= oldest);
    let is_current = after.is_some_and(|after| {
        let current = data.get(change.key.as_bytes());
        current.is_some_and(|current| revision(&current) == revision(after))
    });
    let stored = |record| StoredRecord::of(data, record);
    StoredChange {
        revision: change.revision,
        key: change.key.as_bytes().to_vec(),
        follows,
        before: before.filter(|_| !follows).map(stored),
        is_current,
        after: after.filter(|_| !is_current).map(stored),
    }
}

fn put(out: &mut Vec<u8>, kind: Kind) {
    let item = Item { kind: Some(kind) };
    // Encoding fails only if the buffer is full, which a `Vec` never is.
    let _ = item.encode_length_delimited(out);
}

//! Writes the store's snapshot, whose format is in [`rkv_kv_api::snapshot`].

use rkv_kv_api::snapshot::{End, Header, Kind, StoredChange, StoredKey, StoredLease, StoredRecord};

use crate::change::{Change, Place};
use crate::data::Read;
use crate::record::{Meta, Record};

fn stored_record<D: Read>(data: &D, record: &D::Record) -> StoredRecord {
    let meta = record.meta();
    StoredRecord {
        value: data.value(record).into_owned(),
        create_revision: meta.create_revision,
        mod_revision: meta.mod_revision,
        version: meta.version,
        lease: meta.lease,
    }
}

pub(crate) fn meta_of(record: &StoredRecord) -> Meta {
    Meta {
        create_revision: record.create_revision,
        mod_revision: record.mod_revision,
        version: record.version,
        lease: record.lease,
    }
}

pub(crate) fn end_of(data: &impl Read) -> End {
    let counts = data.counts();
    End {
        keys: counts.keys,
        leases: counts.leases,
        changes: counts.history.changes,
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
                    grace_until_ms: head.grace_until_ms,
                    expiry_debt: head.expiry.debt,
                    expiry_settled_ms: head.expiry.settled_ms,
                    expiry_was_tick: head.expiry.was_tick,
                };
                Kind::Header(header).append_to(out);
                Self::Keys(Vec::new())
            }
            Self::Keys(start) => {
                let expected = (goal - out.len()) / BYTES_PER_KEY;
                for (key, record) in data.pairs(start, None, expected) {
                    let key = key.into_owned();
                    if out.len() >= goal {
                        return Self::Keys(key);
                    }
                    let record = Some(stored_record(data, &record));
                    Kind::Key(StoredKey { key, record }).append_to(out);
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
                    Kind::Lease(stored).append_to(out);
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
                    Kind::Change(stored_change(data, oldest, &change)).append_to(out);
                }
                Kind::End(end_of(data)).append_to(out);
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
    let stored = |record| stored_record(data, record);
    StoredChange {
        revision: change.revision,
        key: change.key.as_bytes().to_vec(),
        follows,
        before: before.filter(|_| !follows).map(stored),
        is_current,
        after: after.filter(|_| !is_current).map(stored),
    }
}

//! Changes in the encoding of the module, which is also etcd's. They are copied into responses without being decoded.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use rkv_kv_api::etcd::{Event, EventType};
use rkv_kv_api::{Changes, Query, Refusal, query};

use super::READ_BYTES;
use crate::kv::{Error, limited};

/// The most changes that one query visits, whether or not they are of the wanted keys.
const READ_CHANGES: u64 = 8_192;

/// The most that a module can return for one revision, in one answer or in several.
const MAX_REVISION_BYTES: usize = 64 << 20;

/// The change of one key.
#[derive(Debug)]
pub(crate) struct Change {
    key: Bytes,
    is_delete: bool,
    whole: Bytes,
    without_previous: Bytes,
}

impl Change {
    /// Finds the parts of an encoded [`Event`]. `None` if it is malformed.
    pub(super) fn parse(whole: Bytes) -> Option<Self> {
        let mut event = RawEvent::decode(whole.clone()).ok()?;
        let kv = RawKeyValue::decode(event.kv.clone().unwrap_or_default()).ok()?;
        let is_minimal = event.encoded_len() == whole.len();
        let without_previous = match event.prev_kv.take() {
            None => whole.clone(),
            Some(last) if is_minimal && last.as_ptr_range().end == whole.as_ptr_range().end => {
                whole.slice(..event.encoded_len())
            }
            // Protobuf allows a module to write the fields in any order.
            Some(_) => event.encode_to_vec().into(),
        };
        Some(Self {
            key: kv.key,
            is_delete: event.kind == i32::from(EventType::Delete),
            whole,
            without_previous,
        })
    }

    pub(super) fn key(&self) -> &[u8] {
        &self.key
    }

    pub(crate) fn is_delete(&self) -> bool {
        self.is_delete
    }

    /// The encoded [`Event`].
    pub(crate) fn encoded(&self, with_previous: bool) -> &Bytes {
        match with_previous {
            true => &self.whole,
            false => &self.without_previous,
        }
    }

    /// The event without the previous value. `None` if it is malformed.
    pub(crate) fn decode(&self) -> Option<Event> {
        Event::decode(self.without_previous.clone()).ok()
    }
}

/// All changes that a revision made in a range of keys.
#[derive(Debug)]
pub(crate) struct Revision {
    pub(crate) revision: i64,
    /// In the order in which they were made.
    pub(crate) events: Vec<Arc<Change>>,
}

/// Whole revisions in order. Shares their memory with other watches.
#[derive(Debug, Default)]
pub(crate) struct Revisions {
    pub(super) parts: Vec<Arc<Vec<Revision>>>,
    /// Earlier revisions in `parts` are left out.
    pub(super) first: i64,
}

impl From<Vec<Revision>> for Revisions {
    fn from(revisions: Vec<Revision>) -> Self {
        Self {
            parts: vec![Arc::new(revisions)],
            first: 0,
        }
    }
}

impl Revisions {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Revision> {
        let revisions = self.parts.iter().flat_map(|part| part.iter());
        revisions.skip_while(|one| one.revision < self.first)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }
}

/// The changes that one query has returned.
#[derive(Debug)]
pub(in crate::kv) struct Page {
    pub(in crate::kv) revisions: Vec<Revision>,
    /// Every change before this revision is in this page or in an earlier one.
    pub(in crate::kv) next_revision: i64,
    /// Not 0 if the page has only a part of `next_revision`.
    next_change: u64,
    pub(in crate::kv) store_revision: i64,
    /// The size of the module's answer, which stays in memory as long as any of its changes.
    pub(super) bytes: usize,
}

impl Page {
    /// Reads the next changes as whole revisions. A large revision takes several queries, so that commands run in between.
    pub(in crate::kv) async fn read<Answered: Future<Output = Result<Bytes, Error>>>(
        request: &Changes,
        ask: impl Fn(Query) -> Answered,
    ) -> Result<Self, Error> {
        let piece = |from_change| {
            let request = Changes {
                max_visited: READ_CHANGES,
                from_change,
                ..request.clone()
            };
            ask(limited(query::Kind::Changes(request), READ_BYTES))
        };
        let mut page = Self::parse(piece(0).await?).ok_or(Error::BrokenModule)?;
        while page.next_change > 0 {
            if page.bytes > MAX_REVISION_BYTES {
                return Err(Error::RefusedRead(Refusal::RevisionTooLarge));
            }
            let next = Self::parse(piece(page.next_change).await?);
            let next = next.ok_or(Error::BrokenModule)?;
            if (next.next_revision, next.next_change) <= (page.next_revision, page.next_change) {
                // The state was set back between two queries.
                return Err(Error::RefusedRead(Refusal::Compacted));
            }

            page = page.followed_by(next);
        }
        Ok(page)
    }

    fn followed_by(mut self, next: Self) -> Self {
        for mut one in next.revisions {
            match self.revisions.last_mut() {
                Some(last) if last.revision == one.revision => {
                    // After a rollback to a store that cannot split a revision, the answer has the whole revision.
                    let first =
                        |part: &Revision| part.events.first().map(|change| change.whole.clone());
                    if first(last) == first(&one) {
                        last.events.clear();
                    }
                    last.events.append(&mut one.events);
                }
                _ => self.revisions.push(one),
            }
        }
        Self {
            revisions: self.revisions,
            bytes: self.bytes + next.bytes,
            ..next
        }
    }

    /// Splits an encoded [`Answer`](rkv_kv_api::Answer) without copying. `None` if it is malformed or of another kind.
    pub(super) fn parse(answer: Bytes) -> Option<Self> {
        let bytes = answer.len();
        let answer = RawAnswer::decode(answer).ok()?;
        let changes = answer.changes?;
        let change = |event: Bytes| Change::parse(event).map(Arc::new);
        let mut revisions = Vec::with_capacity(changes.revisions.len());
        for RawRevision { revision, events } in changes.revisions {
            let events = events.into_iter().map(change).collect::<Option<_>>()?;
            revisions.push(Revision { revision, events });
        }
        Some(Self {
            revisions,
            next_revision: changes.next_revision,
            next_change: changes.next_change,
            store_revision: answer.revision,
            bytes,
        })
    }
}

// The messages of `rkv_kv_api`, with slices of the input in place of nested messages and copies.

#[derive(Message)]
struct RawAnswer {
    #[prost(int64, tag = "1")]
    revision: i64,
    #[prost(message, optional, tag = "3")]
    changes: Option<RawChanges>,
}

#[derive(Message)]
struct RawChanges {
    #[prost(message, repeated, tag = "1")]
    revisions: Vec<RawRevision>,
    #[prost(int64, tag = "2")]
    next_revision: i64,
    #[prost(uint64, tag = "3")]
    next_change: u64,
}

#[derive(Message)]
struct RawRevision {
    #[prost(int64, tag = "1")]
    revision: i64,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    events: Vec<Bytes>,
}

#[derive(Message)]
struct RawEvent {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(bytes = "bytes", optional, tag = "2")]
    kv: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    prev_kv: Option<Bytes>,
}

#[derive(Message)]
struct RawKeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}

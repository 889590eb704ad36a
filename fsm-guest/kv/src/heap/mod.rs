//! The store in the module's heap.
//!
//! The maps are persistent: a copy of the store costs nothing, so a transaction that is refused halfway is
//! dropped with its copy, and a snapshot is read from a copy while commands go on.

mod data;
mod machine;
mod record;

use std::ops::Bound;

use imbl::{OrdMap, OrdSet, Vector};
use rkv_fsm::{Context, Events, Failure};

use crate::change::Change;
use crate::commands;
use crate::data::{Head, Lease};
use crate::expiry::{self, ExpiryLimits};
use crate::key::Key;
use crate::queries;
pub use machine::{StoreRecords, StoreRestore};
use record::HeapRecord;

/// A key, its value before, and its value after a change.
type ValueChange<'a> = (&'a [u8], Option<&'a [u8]>, Option<&'a [u8]>);

/// Keys and values with revisions, leases and history.
#[derive(Debug, Default, Clone)]
pub struct Store {
    heap: Heap,
}

#[derive(Debug, Default, Clone)]
struct Heap {
    head: Head,
    keys: OrdMap<Key, HeapRecord>,
    leases: OrdMap<i64, (Lease, OrdSet<Key>)>,
    /// The leases in the order in which they end.
    deadlines: OrdSet<(u64, i64)>,
    /// The number of a change is its index.
    changes: Vector<Change<HeapRecord>>,
    history_bytes: u64,
}

impl Store {
    /// Executes an encoded [`Command`](rkv_kv_api::Command), and returns the encoded [`Reply`](rkv_kv_api::Reply).
    ///
    /// # Errors
    ///
    /// A [`Refusal`](rkv_kv_api::Refusal). It has changed nothing.
    pub fn execute(
        &mut self,
        context: &Context,
        command: &[u8],
        events: &mut Events,
    ) -> Result<Vec<u8>, Failure> {
        commands::execute(&mut self.heap, context, command, events)
    }

    /// Answers an encoded [`Query`](rkv_kv_api::Query) with an encoded [`Answer`](rkv_kv_api::Answer).
    ///
    /// # Errors
    ///
    /// A [`Refusal`](rkv_kv_api::Refusal).
    pub fn answer(&self, now: &Context, query: &[u8]) -> Result<Vec<u8>, Failure> {
        queries::answer(&self.heap, now, query)
    }

    /// When the next lease ends, in the cluster's steady time.
    #[must_use]
    pub fn next_expiry(&self) -> Option<u64> {
        let next = self.heap.deadlines.get_min();
        next.map(|(deadline_ms, _)| *deadline_ms)
    }

    /// Ends the leases whose time is over, as many as one step takes. The others stay due.
    pub fn expire(&mut self, now: &Context, events: &mut Events) {
        expiry::expire(&mut self.heap, now, ExpiryLimits::USUAL, events);
    }

    /// The revision of the store.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.heap.head.revision
    }

    /// The keys with a prefix and their values, in order.
    pub fn with_prefix(&self, prefix: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
        let bounds = (Bound::Included(Key::from(prefix)), Bound::Unbounded);
        let keys = self.heap.keys.range(bounds);
        let keys = keys.map(|(key, record)| (key.as_bytes(), record.value()));
        keys.take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// The changes after a revision. `None` if the history does not have all of them.
    #[must_use]
    pub fn changes_after(&self, revision: u64) -> Option<impl Iterator<Item = ValueChange<'_>>> {
        let heap = &self.heap;
        let changes = (heap.index_of(revision + 1)..heap.changes.len()).map(|index| {
            let change = &heap.changes[index];
            (
                change.key.as_bytes(),
                change.before.as_ref().map(HeapRecord::value),
                change.after.as_ref().map(HeapRecord::value),
            )
        });
        (revision + 1 >= heap.head.first).then_some(changes)
    }
}

//! The recorded operations on a key-value store.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Mutex;

use rkv_tests::Outcome;

use crate::checker::{Changes, Moment, Span, Timestamp, Value};
use crate::run::lock;

/// An operation and its result. Registers are keys that are overwritten; buckets are groups of keys
/// that are listed together and written once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Wrote a register. Each value is written once.
    Put { register: u32, value: Value },
    /// Replaced the expected value of a register.
    Swap {
        register: u32,
        expected: Option<Value>,
        value: Value,
    },
    /// A swap that failed, because the register's revision was not the expected one.
    Kept {
        register: u32,
        expected: i64,
        present: i64,
    },
    /// Deleted a register.
    Delete { register: u32 },
    /// Read a register.
    Get { register: u32, seen: Option<Value> },
    /// Wrote new keys to a bucket, in one request.
    Add { bucket: u32, members: Vec<u32> },
    /// Deleted a key that was not written in a batch.
    Remove { bucket: u32, member: u32 },
    /// Listed the keys of a bucket.
    List { bucket: u32, seen: Vec<u32> },
    /// Added to a counter, or read it if `added` is 0. Additions are positive, and are repeated until they are
    /// acknowledged.
    Count { counter: u32, added: i64, sum: i64 },
    /// Read the total of all accounts, which transfers do not change.
    Total(i64),
}

/// A request that may have taken effect. Refused ones are not recorded as operations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Operation {
    pub(crate) invoked: Timestamp,
    /// `None`: the outcome is unknown.
    pub(crate) returned: Option<Timestamp>,
    pub(crate) action: Action,
}

/// A request, for the tables of the report.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request {
    pub(crate) sent: Timestamp,
    pub(crate) outcome: Outcome,
    pub(crate) kind: &'static str,
}

/// What is known of the revisions in an epoch.
#[derive(Debug, Default)]
pub(crate) struct Revisions {
    /// Answers with the revision of the store.
    pub(crate) moments: Vec<Moment>,
    /// Acknowledged writes with their revisions.
    pub(crate) writes: Vec<(i64, Changes)>,
    /// The changes that watchers received.
    pub(crate) spans: Vec<Span>,
}

/// All operations, by epoch. An epoch is a period in which clients use the same keys.
#[derive(Debug, Default)]
pub(crate) struct History {
    operations: Mutex<BTreeMap<u64, Vec<Operation>>>,
    revisions: Mutex<BTreeMap<u64, Revisions>>,
    requests: Mutex<Vec<Request>>,
    /// The current epoch of each client.
    entered: Mutex<BTreeMap<u32, u64>>,
}

impl History {
    /// Records that a client has completed its operations of earlier epochs.
    pub(crate) fn enter(&self, client: u32, epoch: u64) {
        lock(&self.entered).insert(client, epoch);
    }

    /// Whether all clients have left this epoch, so that its history is complete.
    pub(crate) fn is_complete(&self, epoch: u64) -> bool {
        lock(&self.entered).values().all(|&entered| entered > epoch)
    }

    pub(crate) fn record(&self, epoch: u64, operation: Operation) {
        let mut operations = lock(&self.operations);
        operations.entry(epoch).or_default().push(operation);
    }

    /// Records an answer with the revision of the store, and what the request has changed.
    pub(crate) fn record_revision(&self, epoch: u64, moment: Moment, changes: Changes) {
        let mut revisions = lock(&self.revisions);
        let revisions = revisions.entry(epoch).or_default();
        revisions.moments.push(moment);
        if moment.is_write {
            revisions.writes.push((moment.revision, changes));
        }
    }

    pub(crate) fn record_spans(&self, epoch: u64, spans: Vec<Span>) {
        let mut revisions = lock(&self.revisions);
        revisions.entry(epoch).or_default().spans.extend(spans);
    }

    /// Counts a request for the report.
    pub(crate) fn count(&self, request: Request) {
        lock(&self.requests).push(request);
    }

    pub(crate) fn of_epoch(&self, epoch: u64) -> Vec<Operation> {
        let operations = lock(&self.operations);
        operations.get(&epoch).cloned().unwrap_or_default()
    }

    /// Removes the revisions of an epoch, which are checked only once.
    pub(crate) fn take_revisions(&self, epoch: u64) -> Revisions {
        lock(&self.revisions).remove(&epoch).unwrap_or_default()
    }

    pub(crate) fn epochs(&self) -> Vec<u64> {
        lock(&self.operations).keys().copied().collect()
    }

    /// Removes all requests, for the report.
    pub(crate) fn take_requests(&self) -> Vec<Request> {
        take(&mut lock(&self.requests))
    }
}

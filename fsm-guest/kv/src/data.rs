//! The storage traits of the store. One implementation uses the module's heap, the other the host's map.

use std::borrow::Cow;

use rkv_kv_api::etcd::KeyValue;
use rkv_kv_api::snapshot::DEFAULT_LIMITS;
use rkv_kv_api::{HistoryLimits, Refusal};

use crate::change::{Change, Place, Size};
use crate::key::Key;
use crate::pace::Pace;
use crate::record::{Meta, Record};

/// The revision of an empty store.
const FIRST_REVISION: u64 = 1;

/// The metadata of the whole store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) revision: u64,
    /// [`Context::state_since`](rkv_fsm::Context::state_since) of the newest command.
    pub(crate) state_since: u64,
    /// The oldest revision that can be read, and whose changes are known.
    pub(crate) first: u64,
    pub(crate) limits: HistoryLimits,
    /// The steady time at which a paused clock last went on. No lease ends less than its TTL after that. 0: never.
    pub(crate) resumed_ms: u64,
    /// Until this steady time, the history may exceed its limits, because a call has deleted many keys.
    pub(crate) grace_until_ms: u64,
    pub(crate) expiry: Pace,
}

impl Default for Head {
    fn default() -> Self {
        Self {
            revision: FIRST_REVISION,
            state_since: 0,
            first: FIRST_REVISION,
            limits: DEFAULT_LIMITS,
            resumed_ms: 0,
            grace_until_ms: 0,
            expiry: Pace::default(),
        }
    }
}

/// The values that all changes of a command share.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Step {
    pub(crate) revision: u64,
    /// In the cluster's steady time.
    pub(crate) now_ms: u64,
    pub(crate) seed: u64,
}

/// A lease, without its keys.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lease {
    /// 0: the lease has ended, and only exists until its keys are deleted.
    pub(crate) ttl_seconds: i64,
    /// In the cluster's steady time. [`end_ms`](Self::end_ms) may be later.
    pub(crate) deadline_ms: u64,
    /// Whether it was made for one key, and ends with that.
    pub(crate) is_of_key: bool,
}

/// The numbers of keys and leases, and the size of the history.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Counts {
    pub(crate) keys: u64,
    pub(crate) leases: u64,
    pub(crate) history: Size,
}

/// A key and what is stored under it.
pub(crate) type Pair<'a, R> = (Cow<'a, [u8]>, Cow<'a, R>);

/// Data that can be read.
pub(crate) trait Read {
    type Record: Record;

    fn head(&self) -> &Head;

    fn counts(&self) -> Counts;

    fn get(&self, key: &[u8]) -> Option<Cow<'_, Self::Record>>;

    /// The value of a record. It may have to be loaded.
    fn value<'a>(&self, record: &'a Self::Record) -> Cow<'a, [u8]>;

    /// The keys from `start` to before `end`, in order. `expected` is about how many will be taken.
    fn pairs<'a>(
        &'a self,
        start: &[u8],
        end: Option<&[u8]>,
        expected: usize,
    ) -> impl Iterator<Item = Pair<'a, Self::Record>> + use<'a, Self>;

    /// Counts the keys from `start` to before `end`, up to `at_most`. `None` if counting is no faster than iterating.
    fn count(&self, start: &[u8], end: Option<&[u8]>, at_most: u64) -> Option<u64>;

    fn lease(&self, id: i64) -> Option<Lease>;

    /// The leases from an id on, in the order of their ids.
    fn leases_from(&self, id: i64) -> impl Iterator<Item = (i64, Lease)>;

    /// The ids of all leases, in the order in which they end.
    fn lease_ids(&self) -> impl Iterator<Item = i64>;

    /// The keys that are attached to a lease, in order.
    fn lease_keys(&self, id: i64) -> impl Iterator<Item = Key>;

    fn has_lease_keys(&self, id: i64) -> bool;

    /// The changes of the `wanted` keys from a place on, each with its number. The place is not before
    /// [`Head::first`].
    fn changes(
        &self,
        from: Place,
        wanted: impl Fn(&[u8]) -> bool,
    ) -> impl Iterator<Item = (u64, Cow<'_, Change<Self::Record>>)>;

    /// The revisions of the history, oldest first, each with the total size of itself and all later revisions.
    fn revisions(&self) -> impl Iterator<Item = (u64, Size)>;

    fn to_kv(&self, key: &[u8], record: &Self::Record, keys_only: bool) -> KeyValue {
        let meta = record.meta();
        KeyValue {
            key: key.to_vec(),
            create_revision: meta.create_revision as i64,
            mod_revision: meta.mod_revision as i64,
            version: meta.version as i64,
            value: match keys_only {
                true => Vec::new(),
                false => self.value(record).into_owned(),
            },
            lease: meta.lease,
        }
    }
}

/// Data that can be changed. Each method changes one structure, and the caller keeps keys, leases and history
/// consistent.
pub(crate) trait Write: Read {
    fn head_mut(&mut self) -> &mut Head;

    /// Runs `change` so that a refusal leaves no writes behind. The caller must then refuse its whole command.
    fn atomically<T>(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<T, Refusal>,
    ) -> Result<T, Refusal>;

    /// Makes a record. Its value lasts until the change that replaces the record is forgotten.
    fn new_record(&mut self, meta: Meta, value: &[u8]) -> Self::Record;

    fn set(&mut self, key: &Key, record: &Self::Record, is_new: bool);

    /// Removes a key that exists.
    fn remove(&mut self, key: &Key);

    /// Lets `pairs`, which are all pairs from `start` to the last of them, disappear at once, also from their leases, and
    /// frees them later. Returns false if the caller has to remove them.
    fn hide(&mut self, _start: &[u8], _pairs: &[(Key, Self::Record)]) -> bool {
        false
    }

    /// Frees a key if it is [hidden](Self::hide). Must precede a put of the key.
    fn reclaim(&mut self, _key: &[u8]) {}

    /// Removes a key, and returns what was there.
    fn take(&mut self, key: &Key) -> Option<Self::Record>;

    /// Adds a lease that does not exist.
    fn insert_lease(&mut self, id: i64, lease: Lease);

    /// Replaces `old`, which has this id. Its keys stay attached.
    fn replace_lease(&mut self, id: i64, old: Lease, new: Lease);

    /// Removes `lease`, which has this id and no keys.
    fn remove_lease(&mut self, id: i64, lease: Lease);

    /// When the next lease ends, and its id.
    fn next_deadline(&mut self) -> Option<(u64, i64)>;

    fn attach(&mut self, id: i64, key: &Key);

    fn detach(&mut self, id: i64, key: &Key);

    /// Appends to the history.
    fn push(&mut self, change: Change<Self::Record>);

    /// Calls `visit` with the key of each change of the present call, which began at `revision`.
    fn visit_changed(&mut self, revision: u64, visit: impl FnMut(&[u8]));

    /// Discards the changes before a revision, which becomes [`Head::first`].
    fn compact(&mut self, first: u64);

    /// Whether the host refuses puts for lack of room, or soon will.
    fn is_nearly_full(&self) -> bool {
        false
    }

    /// Like [`compact`](Self::compact), for a caller that knows the size `rest` of the remaining history.
    fn trim_to(&mut self, first: u64, rest: Size);

    /// May discard old revisions without visiting each, if the remaining history still exceeds `limits`.
    fn trim_roughly(&mut self, _limits: HistoryLimits) {}
}

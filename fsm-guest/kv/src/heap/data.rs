//! The heap as the data of the store.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Bound::{Excluded, Included, Unbounded};

use imbl::OrdSet;
use rkv_kv_api::Refusal;

use super::{Heap, HeapRecord};
use crate::change::{Change, Place, Size};
use crate::data::{Counts, Head, Lease, Pair, Read, Write};
use crate::key::Key;
use crate::record::Meta;

impl Heap {
    /// The index of the first change from a revision on.
    pub(super) fn index_of(&self, revision: u64) -> usize {
        // The comparison never returns `Equal`, so that the search ends at the first change of the revision.
        let found = self
            .changes
            .binary_search_by(|change| match change.revision < revision {
                true => Ordering::Less,
                false => Ordering::Greater,
            });
        found.unwrap_or_else(|index| index)
    }
}

impl Read for Heap {
    type Record = HeapRecord;

    fn head(&self) -> &Head {
        &self.head
    }

    fn counts(&self) -> Counts {
        Counts {
            keys: self.keys.len() as u64,
            leases: self.leases.len() as u64,
            history: Size {
                changes: self.changes.len() as u64,
                bytes: self.history_bytes,
            },
        }
    }

    fn get(&self, key: &[u8]) -> Option<Cow<'_, HeapRecord>> {
        self.keys.get(&Key::from(key)).map(Cow::Borrowed)
    }

    fn value<'a>(&self, record: &'a HeapRecord) -> Cow<'a, [u8]> {
        Cow::Borrowed(record.value())
    }

    fn pairs<'a>(
        &'a self,
        start: &[u8],
        end: Option<&[u8]>,
        _: usize,
    ) -> impl Iterator<Item = Pair<'a, HeapRecord>> + use<'a> {
        let end = end.map_or(Unbounded, |end| Excluded(Key::from(end)));
        let pairs = self.keys.range((Included(Key::from(start)), end));
        pairs.map(|(key, record)| (Cow::Borrowed(key.as_bytes()), Cow::Borrowed(record)))
    }

    fn count(&self, _: &[u8], _: Option<&[u8]>, _: u64) -> Option<u64> {
        None
    }

    fn lease(&self, id: i64) -> Option<Lease> {
        self.leases.get(&id).map(|(lease, _)| *lease)
    }

    fn leases_from(&self, id: i64) -> impl Iterator<Item = (i64, Lease)> {
        self.leases
            .range(id..)
            .map(|(id, (lease, _))| (*id, *lease))
    }

    fn lease_ids(&self) -> impl Iterator<Item = i64> {
        self.deadlines.iter().map(|(_, id)| *id)
    }

    fn lease_keys(&self, id: i64) -> impl Iterator<Item = Key> {
        let lease = self.leases.get(&id);
        lease.into_iter().flat_map(|(_, keys)| keys).cloned()
    }

    fn has_lease_keys(&self, id: i64) -> bool {
        self.leases
            .get(&id)
            .is_some_and(|(_, keys)| !keys.is_empty())
    }

    fn changes(
        &self,
        from: Place,
        wanted: impl Fn(&[u8]) -> bool,
    ) -> impl Iterator<Item = (u64, Cow<'_, Change<HeapRecord>>)> {
        let start = self.index_of(from.revision).max(from.number as usize);
        (start..self.changes.len())
            .map(|index| (index as u64, Cow::Borrowed(&self.changes[index])))
            .filter(move |(_, change)| wanted(change.key.as_bytes()))
    }

    fn revisions(&self) -> impl Iterator<Item = (u64, Size)> {
        let mut rest = self.counts().history;
        let mut previous = None;
        (0..self.changes.len()).filter_map(move |index| {
            let change = &self.changes[index];
            let start = (change.revision, rest);
            rest.changes -= 1;
            rest.bytes -= change.bytes();
            (previous.replace(change.revision) != Some(change.revision)).then_some(start)
        })
    }
}

impl Write for Heap {
    fn head_mut(&mut self) -> &mut Head {
        &mut self.head
    }

    fn atomically<T>(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let mut after = self.clone();
        let result = change(&mut after)?;
        *self = after;
        Ok(result)
    }

    fn new_record(&mut self, meta: Meta, value: &[u8]) -> HeapRecord {
        HeapRecord::new(meta, value)
    }

    fn set(&mut self, key: &Key, record: &HeapRecord, _: bool) {
        self.keys.insert(key.clone(), record.clone());
    }

    fn remove(&mut self, key: &Key) {
        self.keys.remove(key);
    }

    fn take(&mut self, key: &Key) -> Option<HeapRecord> {
        self.keys.remove(key)
    }

    fn insert_lease(&mut self, id: i64, lease: Lease) {
        self.deadlines.insert((lease.deadline_ms, id));
        self.leases.insert(id, (lease, OrdSet::new()));
    }

    fn replace_lease(&mut self, id: i64, old: Lease, new: Lease) {
        self.deadlines.remove(&(old.deadline_ms, id));
        self.deadlines.insert((new.deadline_ms, id));
        if let Some((lease, _)) = self.leases.get_mut(&id) {
            *lease = new;
        }
    }

    fn remove_lease(&mut self, id: i64, lease: Lease) {
        self.deadlines.remove(&(lease.deadline_ms, id));
        self.leases.remove(&id);
    }

    fn next_deadline(&mut self) -> Option<(u64, i64)> {
        self.deadlines.get_min().copied()
    }

    fn attach(&mut self, id: i64, key: &Key) {
        if let Some((_, keys)) = self.leases.get_mut(&id) {
            keys.insert(key.clone());
        }
    }

    fn detach(&mut self, id: i64, key: &Key) {
        if let Some((_, keys)) = self.leases.get_mut(&id) {
            keys.remove(key);
        }
    }

    fn push(&mut self, change: Change<HeapRecord>) {
        self.history_bytes += change.bytes();
        self.changes.push_back(change);
    }

    fn visit_changed(&mut self, revision: u64, mut visit: impl FnMut(&[u8])) {
        // A call makes few changes, so scanning backwards is faster than a binary search.
        let newest = self.changes.iter().rev();
        let count = newest
            .take_while(|change| change.revision > revision)
            .count();
        for index in self.changes.len() - count..self.changes.len() {
            visit(self.changes[index].key.as_bytes());
        }
    }

    fn compact(&mut self, first: u64) {
        while let Some(oldest) = self.changes.front()
            && oldest.revision < first
        {
            self.history_bytes -= oldest.bytes();
            self.changes.pop_front();
        }
        self.head.first = first;
    }

    fn trim_to(&mut self, first: u64, _: Size) {
        self.compact(first);
    }
}

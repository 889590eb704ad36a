//! The host's map as the data of the store, for one call.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::Deref;

use rkv_fsm::stored::Map;
use rkv_kv_api::{HistoryLimits, Refusal};

use super::blocks::{Block, OpenBlock};
use super::header::Header;
use super::layout;
use super::record::MapRecord;
use crate::change::{Change, Place, Size};
use crate::data::{Counts, Head, Lease, Pair, Read, Write};
use crate::key::Key;
use crate::record::Meta;

/// The expected number of blocks in a scan of changes. A watch that keeps up reads few.
const EXPECTED_CHANGES: usize = 16;
/// The expected number of blocks in a scan of revisions. In a full history, a put discards one revision, and the block
/// after it gives the new size. If the limit of bytes is reached, a put may discard more.
const EXPECTED_REVISIONS: usize = 2;

/// Above this usage, the store discards history.
pub(super) fn nearly_full_bytes(quota_bytes: u64) -> u64 {
    quota_bytes / 4 * 3
}

/// `M` is `&Map` or `&mut Map`.
#[derive(Debug)]
pub(super) struct MapData<M> {
    pub(super) map: M,
    pub(super) header: Header,
    /// Whether the deadline in [`Header::next_deadline`] was removed, so that the next one must be found by a scan from
    /// there.
    is_deadline_stale: bool,
    open: OpenBlock,
    /// The keys that this call has changed.
    changed: Vec<Key>,
    /// The lease that was read last. Neighbouring keys often have the same one.
    last_lease: Cell<Option<(i64, Lease)>>,
}

impl<M: Deref<Target = Map>> MapData<M> {
    /// Reads the header of a map that was adopted.
    pub(super) fn open(map: M) -> Self {
        let header = Header::read(&map);
        Self::new(map, header.expect("`adopt` has checked the header"))
    }

    pub(super) fn new(map: M, header: Header) -> Self {
        Self {
            map,
            header,
            is_deadline_stale: false,
            open: OpenBlock::default(),
            changed: Vec::new(),
            last_lease: Cell::new(None),
        }
    }

    fn blocks(&self, from: Place, expected: usize) -> impl Iterator<Item = Block> {
        self.open.blocks(&self.map, from, expected)
    }
}

impl MapData<&mut Map> {
    /// Writes all that is still in memory, except the header, which it returns.
    pub(super) fn close(mut self) -> Header {
        self.open.close(self.map);
        self.next_deadline();
        self.header
    }

    fn write_lease(&mut self, id: i64, lease: Lease) {
        self.map
            .set(&layout::lease(id), &layout::encode_lease(lease));
        self.last_lease.set(Some((id, lease)));
        let deadline = (lease.deadline_ms, id);
        self.map.set(&layout::deadline(deadline), &[]);
        if self
            .header
            .next_deadline
            .is_none_or(|next| deadline <= next)
        {
            self.header.next_deadline = Some(deadline);
            self.is_deadline_stale = false;
        }
    }

    fn remove_deadline(&mut self, id: i64, lease: Lease) {
        let deadline = (lease.deadline_ms, id);
        self.map.delete(&layout::deadline(deadline));
        self.is_deadline_stale |= self.header.next_deadline == Some(deadline);
    }
}

impl<M: Deref<Target = Map>> Read for MapData<M> {
    type Record = MapRecord;

    fn head(&self) -> &Head {
        &self.header.head
    }

    fn counts(&self) -> Counts {
        Counts {
            keys: self.header.keys,
            leases: self.header.leases,
            history: self.header.pushed - self.header.forgotten,
        }
    }

    fn get(&self, key: &[u8]) -> Option<Cow<'_, MapRecord>> {
        let record = layout::with_key(key, |key| self.map.get(key))?;
        Some(Cow::Owned(MapRecord(record)))
    }

    fn value<'a>(&self, record: &'a MapRecord) -> Cow<'a, [u8]> {
        record.value(&self.map)
    }

    fn pairs<'a>(
        &'a self,
        start: &[u8],
        end: Option<&[u8]>,
        expected: usize,
    ) -> impl Iterator<Item = Pair<'a, MapRecord>> + use<'a, M> {
        let pairs = self.map.scan(layout::keys(start, end)).expecting(expected);
        pairs.map(|(mut key, record)| {
            key.remove(0);
            (Cow::Owned(key), Cow::Owned(MapRecord(record)))
        })
    }

    fn count(&self, start: &[u8], end: Option<&[u8]>, at_most: u64) -> Option<u64> {
        Some(self.map.count(&layout::keys(start, end), at_most))
    }

    fn lease(&self, id: i64) -> Option<Lease> {
        if let Some((_, lease)) = self.last_lease.get().filter(|(last, _)| *last == id) {
            return Some(lease);
        }
        let lease = layout::decode_lease(&self.map.get(&layout::lease(id))?);
        self.last_lease.set(Some((id, lease)));
        Some(lease)
    }

    fn leases_from(&self, id: i64) -> impl Iterator<Item = (i64, Lease)> {
        let leases = self.map.scan(layout::rest_of_table(&layout::lease(id)));
        leases.map(|(key, lease)| (layout::id_of_lease(&key), layout::decode_lease(&lease)))
    }

    fn lease_ids(&self) -> impl Iterator<Item = i64> {
        let first = self.header.next_deadline.map(layout::deadline);
        first
            .into_iter()
            .flat_map(|first| self.map.scan(layout::rest_of_table(&first)))
            .map(|(key, _)| layout::deadline_of(&key).1)
    }

    fn lease_keys(&self, id: i64) -> impl Iterator<Item = Key> {
        let members = self.map.scan(layout::members(id));
        members.map(|(member, _)| layout::key_of_member(&member).into())
    }

    fn has_lease_keys(&self, id: i64) -> bool {
        // From the back, because a range is deleted from the front.
        let mut members = self.map.scan_back(layout::members(id)).expecting(1);
        members.next().is_some()
    }

    fn changes(
        &self,
        from: Place,
        wanted: impl Fn(&[u8]) -> bool,
    ) -> impl Iterator<Item = (u64, Cow<'_, Change<MapRecord>>)> {
        let mut blocks = self.blocks(from, EXPECTED_CHANGES);
        let mut block = blocks.next();
        std::iter::from_fn(move || {
            loop {
                match block.as_mut()?.take() {
                    Some(change) if change.place.number >= from.number && wanted(change.key) => {
                        return Some((change.place.number, Cow::Owned(change.decode())));
                    }
                    Some(_) => {}
                    None => block = blocks.next(),
                }
            }
        })
    }

    fn revisions(&self) -> impl Iterator<Item = (u64, Size)> {
        let has_many_bytes = self.counts().history.bytes > self.header.head.limits.bytes;
        let expected = EXPECTED_REVISIONS + usize::from(has_many_bytes);
        let from = move |revision| self.blocks(Place::start_of(revision), expected);
        let mut blocks = from(self.header.head.first);
        let mut previous = None;
        std::iter::from_fn(move || {
            let mut block = blocks.next()?;
            if previous == Some(block.last.revision) {
                // A revision can have thousands of blocks.
                blocks = from(block.last.revision.checked_add(1)?);
                block = blocks.next()?;
            }
            previous = Some(block.last.revision);
            Some((block.last.revision, self.header.pushed - block.start))
        })
    }
}

impl Write for MapData<&mut Map> {
    fn head_mut(&mut self) -> &mut Head {
        &mut self.header.head
    }

    /// The host undoes a refused command.
    fn atomically<T>(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        change(self)
    }

    fn new_record(&mut self, meta: Meta, value: &[u8]) -> MapRecord {
        MapRecord::new(self.map, &mut self.header.last_value, meta, value)
    }

    fn set(&mut self, key: &Key, record: &MapRecord, is_new: bool) {
        layout::with_key(key.as_bytes(), |key| self.map.set(key, &record.0));
        self.header.keys += u64::from(is_new);
    }

    fn remove(&mut self, key: &Key) {
        layout::with_key(key.as_bytes(), |key| self.map.delete(key));
        self.header.keys -= 1;
    }

    fn take(&mut self, key: &Key) -> Option<MapRecord> {
        let record = self.get(key.as_bytes())?.into_owned();
        self.remove(key);
        Some(record)
    }

    fn insert_lease(&mut self, id: i64, lease: Lease) {
        self.write_lease(id, lease);
        self.header.leases += 1;
    }

    fn replace_lease(&mut self, id: i64, old: Lease, new: Lease) {
        self.remove_deadline(id, old);
        self.write_lease(id, new);
    }

    fn remove_lease(&mut self, id: i64, lease: Lease) {
        self.remove_deadline(id, lease);
        self.map.delete(&layout::lease(id));
        self.last_lease.set(None);
        self.header.leases -= 1;
    }

    fn next_deadline(&mut self) -> Option<(u64, i64)> {
        if std::mem::take(&mut self.is_deadline_stale) {
            let left = layout::deadline(self.header.next_deadline?);
            let next = self
                .map
                .scan(layout::rest_of_table(&left))
                .expecting(1)
                .next();
            self.header.next_deadline = next.map(|(key, _)| layout::deadline_of(&key));
        }
        self.header.next_deadline
    }

    fn attach(&mut self, id: i64, key: &Key) {
        self.map.set(&layout::member(id, key.as_bytes()), &[]);
    }

    fn detach(&mut self, id: i64, key: &Key) {
        self.map.delete(&layout::member(id, key.as_bytes()));
    }

    fn push(&mut self, change: Change<MapRecord>) {
        self.open.push(self.map, self.header.pushed, &change);
        self.header.pushed.changes += 1;
        self.header.pushed.bytes += change.bytes();
        self.changed.push(change.key);
    }

    fn visit_changed(&mut self, _: u64, mut visit: impl FnMut(&[u8])) {
        self.changed.drain(..).for_each(|key| visit(key.as_bytes()));
    }

    fn compact(&mut self, first: u64) {
        let oldest = self.blocks(Place::start_of(first), 1).next();
        self.header.forgotten = oldest.map_or(self.header.pushed, |block| block.start);
        self.header.head.first = first;
        // An explicit compaction frees its garbage at once, however little that is.
        self.header.is_collecting = true;
    }

    fn is_nearly_full(&self) -> bool {
        let space = self.map.usage();
        space.used_bytes > nearly_full_bytes(space.quota_bytes)
    }

    fn trim_to(&mut self, first: u64, rest: Size) {
        self.header.forgotten = self.header.pushed - rest;
        self.header.head.first = first;
    }

    fn trim_roughly(&mut self, limits: HistoryLimits) {
        let Head { revision, .. } = self.header.head;
        let mut too_late = revision;
        while self.header.head.first + 1 < too_late {
            let middle = self.header.head.first.midpoint(too_late);
            let block = self.blocks(Place::start_of(middle), 1).next();
            match block.map(|block| (block.last.revision, self.header.pushed - block.start)) {
                Some((first, rest)) if first < revision && !rest.is_within(limits) => {
                    self.trim_to(first, rest);
                }
                _ => too_late = middle,
            }
        }
    }
}

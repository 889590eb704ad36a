//! The host's map as the data of the store, for one call.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::Deref;

use rkv_fsm::stored::Map;
use rkv_kv_api::{HistoryLimits, Refusal};

use super::blocks::{Block, OpenBlock};
use super::header::Header;
use super::hidden::{Hidden, Range};
use super::layout::{self, REVIVED};
use super::record::MapRecord;
use crate::change::{Change, Place, Size};
use crate::data::{Counts, Head, Lease, Pair, Read, Write};
use crate::expiry::{LEASE_WORK, key_work};
use crate::key::Key;
use crate::record::{Meta, Record};
use crate::{lease, pace};

/// The expected number of blocks in a scan of changes. A watch that keeps up reads few.
const EXPECTED_CHANGES: usize = 16;
/// The expected number of blocks in a scan of revisions. In a full history, a put discards one revision, and the block
/// after it gives the new size. If the limit of bytes is reached, a put may discard more.
const EXPECTED_REVISIONS: usize = 2;

/// The most bytes of hidden pairs that one step reads.
const MAX_SWEPT_BYTES: u64 = 256 << 10;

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
    hidden: Hidden,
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
        let hidden = header.has_hidden.then(|| Hidden::read(&map));
        Self {
            map,
            header,
            hidden: hidden.unwrap_or_default(),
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
        self.header.has_hidden = self.hidden.close(self.map);
        self.next_deadline();
        self.header
    }

    /// Removes the first pairs of hidden keys: one step at most, which is smaller for a small `limit`. Returns the
    /// [work](crate::pace).
    pub(super) fn sweep(&mut self, limit: Size) -> u64 {
        let Some(Range { mut start, end }) = self.hidden.pop() else {
            return 0;
        };
        let keys = layout::keys(&start, Some(&end));
        let max_bytes = limit.bytes.min(MAX_SWEPT_BYTES) as u32;
        let page = (self.map).page(&keys, false, 2 * limit.changes as u32, max_bytes);
        let (mut work, mut has_more) = (0, page.more);
        for (key, record) in page.pairs {
            if work >= pace::STEP {
                has_more = true;
                break;
            }
            let (key, record) = (&key[1..], MapRecord(record));
            let revived = layout::named(REVIVED, key);
            if self.map.get(&revived).is_some() {
                self.map.delete(&revived);
            } else {
                self.remove_hidden(key, &record);
            }
            work +=
                key_work(1, key.len() as u64) + LEASE_WORK * u64::from(record.meta().lease != 0);
            start = [key, &[0]].concat();
        }
        if has_more {
            self.hidden.add(Range { start, end });
        }
        work
    }

    fn remove_hidden(&mut self, key: &[u8], record: &MapRecord) {
        lease::move_key(self, &key.into(), record.meta().lease, 0);
        layout::with_key(key, |key| self.map.delete(key));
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
        self.hidden.get(&self.map, key).map(Cow::Owned)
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
        let pairs = self.hidden.pairs(&self.map, (start, end), expected);
        pairs.map(|(key, record)| (Cow::Owned(key), Cow::Owned(record)))
    }

    fn count(&self, start: &[u8], end: Option<&[u8]>, at_most: u64) -> Option<u64> {
        let add = |count, span| count + self.map.count(&span, at_most - count);
        Some(self.hidden.spans(start, end).fold(0, add))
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
        let mut members = self.map.scan(layout::members(id));
        std::iter::from_fn(move || {
            loop {
                let (member, _) = members.next()?;
                let key = layout::key_of_member(&member);
                let Some(next) = self.hidden.skip(&self.map, key) else {
                    return Some(Key::from(key));
                };
                let mut rest = layout::members(id);
                rest.start = layout::member(id, &next);
                members = self.map.scan(rest).expecting(1);
            }
        })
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
        if is_new && self.hidden.covers(key.as_bytes()) {
            self.map.set(&layout::named(REVIVED, key.as_bytes()), &[]);
        }
    }

    fn remove(&mut self, key: &Key) {
        layout::with_key(key.as_bytes(), |key| self.map.delete(key));
        self.header.keys -= 1;
        if self.hidden.covers(key.as_bytes()) {
            self.map.delete(&layout::named(REVIVED, key.as_bytes()));
        }
    }

    fn hide(&mut self, start: &[u8], pairs: &[(Key, MapRecord)]) -> bool {
        let Some((last, _)) = pairs.last() else {
            return false;
        };
        // The history grows by the pairs before they are removed.
        let bytes = |(key, record): &(Key, MapRecord)| key.as_bytes().len() + record.0.len();
        let growth = 2 * pairs.iter().map(bytes).sum::<usize>() as u64;
        let space = self.map.usage();
        let (start, end) = (start.to_vec(), [last.as_bytes(), &[0]].concat());
        let revived = layout::revived(&start, &end);
        if space.used_bytes + growth > nearly_full_bytes(space.quota_bytes)
            || !self.hidden.add(Range { start, end })
        {
            return false;
        }
        for (key, _) in self.map.scan(revived).collect::<Vec<_>>() {
            self.map.delete(&key);
        }
        self.header.keys -= pairs.len() as u64;
        true
    }

    fn reclaim(&mut self, key: &[u8]) {
        if self.hidden.hides(self.map, key)
            && let Some(record) = layout::with_key(key, |key| self.map.get(key))
        {
            self.remove_hidden(key, &MapRecord(record));
        }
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
        #[cfg(target_arch = "wasm32")]
        super::report::to_rules(self.map, &change);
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

//! Deleted keys whose pairs are still in the map.
//!
//! Removing a pair costs much more than reading it. So a large delete writes its history, and only notes its range as
//! *hidden*. Later calls remove the pairs in steps. Two rules hold meanwhile:
//!
//! - A key in a hidden range exists only if it is listed as *revived*, which a put does.
//! - A hidden key stays in the list of its lease until its pair is removed. A put removes that pair first.

use rkv_fsm::stored::{Map, Span};

use super::layout::{self, HIDDEN, KEYS, REVIVED};
use super::record::MapRecord;
use crate::varint::{put_number, take_number};

/// Each call reads all ranges. Beyond this number, a delete removes its pairs itself.
const MAX_RANGES: usize = 32;

/// The keys from `start` to before `end`.
#[derive(Debug, Clone)]
pub(super) struct Range {
    pub(super) start: Vec<u8>,
    pub(super) end: Vec<u8>,
}

/// The hidden ranges, in order. They neither overlap nor touch.
#[derive(Debug, Default)]
pub(super) struct Hidden {
    ranges: Vec<Range>,
    is_changed: bool,
}

impl Hidden {
    pub(super) fn read(map: &Map) -> Self {
        let bytes = map.get(HIDDEN).unwrap_or_default();
        let (mut rest, mut hidden) = (&bytes[..], Self::default());
        while !rest.is_empty() {
            let [start, end] = [(); 2].map(|()| {
                let length = take_number(&mut rest) as usize;
                rest.split_off(..length).unwrap_or_default().to_vec()
            });
            hidden.ranges.push(Range { start, end });
        }
        hidden
    }

    /// Writes the ranges if they have changed. Returns whether there are any.
    pub(super) fn close(&self, map: &mut Map) -> bool {
        if self.is_changed {
            let mut bytes = Vec::new();
            for key in (self.ranges.iter()).flat_map(|range| [&range.start, &range.end]) {
                put_number(key.len() as u64, &mut bytes);
                bytes.extend_from_slice(key);
            }
            match &bytes[..] {
                [] => map.delete(HIDDEN),
                bytes => map.set(HIDDEN, bytes),
            }
        }
        !self.ranges.is_empty()
    }

    /// Hides a range, unless there would be too many. The caller must unlist its revived keys.
    pub(super) fn add(&mut self, mut new: Range) -> bool {
        let first = self.ranges.partition_point(|old| old.end < new.start);
        let after = self.ranges.partition_point(|old| old.start <= new.end);
        if first == after && self.ranges.len() >= MAX_RANGES {
            return false;
        }
        for old in self.ranges.drain(first..after) {
            (new.start, new.end) = (new.start.min(old.start), new.end.max(old.end));
        }
        self.ranges.insert(first, new);
        self.is_changed = true;
        true
    }

    /// Takes the first range, for the removal of its pairs.
    pub(super) fn pop(&mut self) -> Option<Range> {
        self.is_changed = true;
        (!self.ranges.is_empty()).then(|| self.ranges.remove(0))
    }

    fn range_of(&self, key: &[u8]) -> Option<&Range> {
        let mut ranges = self.ranges.iter();
        ranges.find(|range| (&range.start[..]..&range.end[..]).contains(&key))
    }

    pub(super) fn covers(&self, key: &[u8]) -> bool {
        self.range_of(key).is_some()
    }

    /// If `key` is hidden, the first later key that may exist.
    pub(super) fn skip(&self, map: &Map, key: &[u8]) -> Option<Vec<u8>> {
        let range = self.range_of(key).filter(|_| self.hides(map, key))?;
        let mut revived = map.scan(layout::revived(key, &range.end)).expecting(1);
        let next = revived.next().map(|(listed, _)| listed[1..].to_vec());
        next.or_else(|| Some(range.end.clone()))
    }

    /// Whether a key does not exist, even if it has a pair.
    pub(super) fn hides(&self, map: &Map, key: &[u8]) -> bool {
        self.covers(key) && map.get(&layout::named(REVIVED, key)).is_none()
    }

    pub(super) fn get(&self, map: &Map, key: &[u8]) -> Option<MapRecord> {
        if self.hides(map, key) {
            return None;
        }
        layout::with_key(key, |key| map.get(key)).map(MapRecord)
    }

    /// The keys that exist from `start` to before `end`, in order.
    pub(super) fn pairs<'a>(
        &self,
        map: &'a Map,
        (start, end): (&[u8], Option<&[u8]>),
        expected: usize,
    ) -> impl Iterator<Item = (Vec<u8>, MapRecord)> + use<'a> {
        let spans = self.spans(start, end);
        let pairs = spans.flat_map(move |span| map.scan(span).expecting(expected));
        pairs.map(|(mut key, mut record)| {
            if key[0] == REVIVED {
                key[0] = KEYS;
                record = map.get(&key).expect("a revived key has a pair");
            }
            key.remove(0);
            (key, MapRecord(record))
        })
    }

    /// The spans of the map that together have one pair for each existing key from `start` to before `end`, in order.
    pub(super) fn spans(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl Iterator<Item = Span> + use<> {
        let (mut spans, mut from) = (Vec::new(), start);
        for range in &self.ranges {
            let first = from.max(&range.start);
            let after = end.map_or(&range.end[..], |end| end.min(&range.end));
            if first < after {
                spans.push(layout::keys(from, Some(first)));
                spans.push(layout::revived(first, after));
                from = after;
            }
        }
        spans.into_iter().chain([layout::keys(from, end)])
    }
}

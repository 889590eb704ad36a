//! Lets a count jump over the pairs that an earlier count has visited.
//!
//! Each page of a list in etcd's API counts the rest of its range. So a count remembers the sizes of the *blocks* of pairs
//! that it passes, and writes keep these sizes current. Blocks are a cache: no result depends on them.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Add;
use std::ops::Bound::{Excluded, Included, Unbounded};

use crate::{MapError, Span};

/// The pairs of a new block.
const BLOCK_PAIRS: u64 = if cfg!(test) { 4 } else { 128 };

/// A block with fewer pairs is not worth its memory. With more, a count that begins in the block would be slow.
const USEFUL_PAIRS: std::ops::RangeInclusive<u64> = BLOCK_PAIRS / 4..=BLOCK_PAIRS * 4;

/// The memory of a block in addition to its two keys, in bytes.
const BLOCK_BYTES: usize = 128;

/// No blocks are added beyond this much memory, which is enough for about five million pairs.
const MAX_BYTES: usize = 8 << 20;

/// A number of pairs, with the bytes of their keys and values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Count {
    /// The number of pairs.
    pub pairs: u64,
    /// The bytes of their keys and values.
    pub bytes: u64,
}

impl Count {
    fn of(key: &[u8], value: Option<&[u8]>) -> Self {
        value.map_or_else(Self::default, |value| Self {
            pairs: 1,
            bytes: (key.len() + value.len()) as u64,
        })
    }
}

impl Add for Count {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            pairs: self.pairs + other.pairs,
            bytes: self.bytes + other.bytes,
        }
    }
}

struct Block {
    /// Exclusive.
    end: Vec<u8>,
    count: Count,
}

/// Receives the pairs of a scan for as long as it returns true.
type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> bool;

/// Ranges of the module's keys whose sizes are known.
#[derive(Default)]
pub(super) struct Counts {
    /// By their first keys. Blocks do not overlap.
    blocks: BTreeMap<Vec<u8>, Block>,
    bytes: usize,
}

impl Counts {
    /// See [`Map::count`](super::Map::count). `scan` reads the map.
    pub(super) fn count(
        &mut self,
        span: Span<'_>,
        goes_on: impl Fn(Count) -> bool,
        scan: impl Fn(Span<'_>, Visit<'_>) -> Result<(), MapError>,
    ) -> Result<Count, MapError> {
        let is_within = |key: &[u8]| span.end.is_none_or(|end| key <= end);
        let (mut start, mut total) = (span.start.to_vec(), Count::default());
        loop {
            let mut reached = &start;
            for (first, block) in self.blocks.range::<Vec<u8>, _>(&start..) {
                if first != reached || !is_within(&block.end) || !goes_on(total + block.count) {
                    break;
                }
                (reached, total) = (&block.end, total + block.count);
            }
            start = reached.clone();

            // Scan to the end of the block around `start`, or else to the next block.
            let around = self.around(&start).map(|(_, block)| &block.end);
            let mut later = self
                .blocks
                .range::<[u8], _>((Excluded(&start[..]), Unbounded));
            let is_known = around.is_some();
            let stop = around.or(later.next().map(|(first, _)| first));
            let stop = stop.filter(|stop| is_within(stop)).cloned();
            let (mut first, mut rest, mut has_ended) = (start.clone(), Count::default(), false);
            let part = Span {
                start: &start,
                end: stop.as_deref().or(span.end),
                backwards: false,
            };
            scan(part, &mut |key, value| {
                let pair = Count::of(key, Some(value));
                (total, rest) = (total + pair, rest + pair);
                if !is_known && rest.pairs == BLOCK_PAIRS {
                    let end = [key, &[0]].concat();
                    let first = std::mem::replace(&mut first, end.clone());
                    self.insert(first, end, std::mem::take(&mut rest));
                }
                has_ended = !goes_on(total);
                !has_ended
            })?;
            let Some(stop) = stop.filter(|_| !has_ended) else {
                return Ok(total);
            };
            if !is_known && first < stop {
                self.close_gap(first, stop.clone(), rest);
            }
            start = stop;
        }
    }

    /// The block that contains a key, with its first key.
    fn around(&self, key: &[u8]) -> Option<(&Vec<u8>, &Block)> {
        let mut before = self.blocks.range::<[u8], _>((Unbounded, Included(key)));
        before.next_back().filter(|(_, block)| *key < block.end[..])
    }

    fn insert(&mut self, first: Vec<u8>, end: Vec<u8>, count: Count) {
        let bytes = self.bytes + BLOCK_BYTES + first.len() + end.len();
        if bytes <= MAX_BYTES && USEFUL_PAIRS.contains(&count.pairs) {
            self.bytes = bytes;
            self.blocks.insert(first, Block { end, count });
        }
    }

    /// Adds the few pairs between two blocks to the earlier block, so that later counts need no scan there.
    fn close_gap(&mut self, start: Vec<u8>, end: Vec<u8>, count: Count) {
        let before = self.blocks.range::<Vec<u8>, _>(..&start).next_back();
        match before.filter(|(_, block)| block.end == start) {
            Some((first, block)) => {
                let (first, count) = (first.clone(), block.count + count);
                self.forget(&first);
                self.insert(first, end, count);
            }
            None => self.insert(start, end, count),
        }
    }

    /// Notes a write.
    pub(super) fn replace(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        let (old, new) = (Count::of(key, old), Count::of(key, new));
        // Usually only one of the module's tables is counted, and the ends are much faster to find than the key.
        let ends = || (self.blocks.first_key_value()).zip(self.blocks.values().next_back());
        let is_outside =
            |((first, _), last): ((&Vec<u8>, _), &Block)| *key < first[..] || *key >= last.end[..];
        if old == new || ends().is_none_or(is_outside) {
            return;
        }
        let mut before = self.blocks.range_mut::<[u8], _>((Unbounded, Included(key)));
        if let Some((_, block)) = before.next_back().filter(|(_, block)| *key < block.end[..]) {
            block.count.pairs = block.count.pairs + new.pairs - old.pairs;
            block.count.bytes = block.count.bytes + new.bytes - old.bytes;
            if !USEFUL_PAIRS.contains(&block.count.pairs) {
                self.forget(key);
            }
        }
    }

    /// Drops the block that contains a key.
    pub(super) fn forget(&mut self, key: &[u8]) {
        let first = self.around(key).map(|(first, _)| first.clone());
        if let Some((first, block)) = first.and_then(|first| self.blocks.remove_entry(&first)) {
            self.bytes -= BLOCK_BYTES + first.len() + block.end.len();
        }
    }
}

/// Omits the content, which is user data.
impl fmt::Debug for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} blocks", self.blocks.len())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::Map;

    #[test]
    fn a_count_equals_a_scan_after_any_writes_and_undos() {
        for seed in 0..20 {
            let (mut rng, mut map) = (fastrand::Rng::with_seed(seed), Map::default());
            let key = |rng: &mut fastrand::Rng| vec![rng.u8(..40); rng.usize(..4)];
            for _ in 0..500 {
                let mark = map.mark();
                for _ in 0..rng.u8(..6) {
                    let value = (rng.u8(..3) > 0).then(|| vec![1; rng.usize(..5)]);
                    map.set(&key(&mut rng), value.as_deref()).unwrap();
                }
                let (start, end) = (key(&mut rng), rng.bool().then(|| key(&mut rng)));
                let span = Span {
                    start: &start,
                    end: end.as_deref(),
                    backwards: false,
                };
                let (pairs, bytes) = (rng.u64(..150), rng.u64(..600));
                let goes_on = |count: Count| count.pairs < pairs && count.bytes < bytes;
                let mut expected = Count::default();
                let visit = |key: &[u8], value: &[u8]| {
                    expected = expected + Count::of(key, Some(value));
                    goes_on(expected)
                };
                map.scan(span, visit).unwrap();
                assert_eq!(map.count(span, goes_on).unwrap(), expected, "seed {seed}");
                if rng.u8(..4) == 0 {
                    map.undo(mark);
                }
            }
        }
    }

    #[test]
    fn a_repeated_range_count_uses_cached_counts_and_scans_only_the_range_edges() {
        let (mut map, mut counts, visits) = (Map::default(), Counts::default(), Cell::new(0));
        for key in 0..=255 {
            map.set(&[key], Some(b"")).unwrap();
        }
        let mut count_from = |start: u8| {
            let span = Span {
                start: &[start],
                ..Span::default()
            };
            let scan = |span: Span<'_>, visit: Visit<'_>| {
                map.scan(span, |key, value| {
                    visits.set(visits.get() + 1);
                    visit(key, value)
                })
            };
            let count = counts.count(span, |_| true, scan).unwrap();
            (count.pairs, visits.take())
        };
        assert_eq!(count_from(102), (154, 154));
        assert_eq!(count_from(0), (256, 102 + 2));
        assert_eq!(count_from(1), (255, 3 + 2));
    }
}

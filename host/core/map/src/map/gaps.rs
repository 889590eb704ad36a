//! Lets scans jump over deleted keys.
//!
//! A deleted key stays in a layer, and its old pair in the tree, until it is flushed. Fuel cannot pay for passing over
//! those, because nodes flush at different times. So a scan that passes over many remembers their range as a *gap*, and
//! later scans continue behind it. Gaps are a cache: no result depends on them.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{Excluded, Included, Unbounded};

use parking_lot::Mutex;

use crate::view::{Found, Layer};
use crate::{MapError, Span, View};

/// Passing over a deleted key takes about as long as checking this many bytes.
const KEY_COST: usize = 512;

/// The cost from which a run of deleted keys is slower to pass over than to jump over.
const JUMP_COST: usize = 8 * KEY_COST;

/// The memory of a gap in addition to its two keys, in bytes.
const GAP_BYTES: usize = 128;

/// All gaps are forgotten when splitting them has taken this much memory.
const MAX_SPLIT_BYTES: usize = 8 << 20;

/// Ranges of the file's keys that contain no pair.
#[derive(Default)]
pub(super) struct Gaps {
    /// Maps the start of each gap to its exclusive end. Gaps do not overlap.
    ranges: Mutex<BTreeMap<Vec<u8>, Vec<u8>>>,
    split_bytes: usize,
    /// The number of deleted keys that scans have passed over.
    #[cfg(test)]
    pub(super) passed: std::sync::atomic::AtomicUsize,
}

/// The deleted keys that a scan has passed over since its last pair.
#[derive(Default)]
struct Run {
    start: Vec<u8>,
    end: Vec<u8>,
    /// 0 if the run is empty.
    cost: usize,
}

impl Run {
    fn add(&mut self, key: &[u8], old_bytes: usize) {
        if self.cost == 0 || *key < *self.start {
            key.clone_into(&mut self.start);
        }
        if self.cost == 0 || *key >= *self.end {
            key.clone_into(&mut self.end);
            self.end.push(0);
        }
        self.cost = self.cost.saturating_add(KEY_COST + key.len() + old_bytes);
    }
}

impl Gaps {
    /// As [`View::scan`], with one more layer.
    pub(super) fn scan(
        &self,
        (view, top): (&View, &Layer),
        span: Span<'_>,
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), MapError> {
        let ((mut start, mut end), mut run) = (span.file_keys(), Run::default());
        while start < end {
            let (bounds, mut gap) = ((Included(&start[..]), Excluded(&end[..])), None);
            view.scan_all(
                Some(top),
                bounds,
                span.backwards,
                |key, found| match found {
                    Found::Value(value) => {
                        self.finish(&mut run);
                        visit(&key[1..], value)
                    }
                    Found::Deleted { old_bytes } => {
                        #[cfg(test)]
                        (self.passed).fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                        run.add(key, old_bytes);
                        if run.cost >= JUMP_COST {
                            gap = self.around(key);
                        }
                        gap.is_none()
                    }
                },
            )?;
            match gap {
                Some((gap_start, _)) if span.backwards => end = gap_start,
                Some((_, gap_end)) => start = gap_end,
                None => break,
            }
        }
        self.finish(&mut run);
        Ok(())
    }

    /// The gap that contains a key.
    fn around(&self, key: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
        let ranges = self.ranges.lock();
        let mut before = ranges.range::<[u8], _>((Unbounded, Included(key)));
        let (start, end) = before.next_back().filter(|(_, end)| *key < end[..])?;
        Some((start.clone(), end.clone()))
    }

    /// Ends a run. A long one becomes a gap, together with the gaps that it overlaps.
    fn finish(&self, run: &mut Run) {
        if std::mem::take(&mut run.cost) < JUMP_COST {
            return;
        }
        let Run {
            mut start, mut end, ..
        } = std::mem::take(run);
        if let Some((earlier, _)) = self.around(&start) {
            start = earlier;
        }
        let mut ranges = self.ranges.lock();
        for (_, other_end) in ranges.extract_if(start.clone()..end.clone(), |_, _| true) {
            end = end.max(other_end);
        }
        ranges.insert(start, end);
    }

    /// Notes that a key may have a value now.
    pub(super) fn fill(&mut self, key: &[u8]) {
        let ranges = self.ranges.get_mut();
        let mut before = ranges.range_mut::<[u8], _>((Unbounded, Included(key)));
        let Some((_, end)) = before.next_back().filter(|(_, end)| *key < end[..]) else {
            return;
        };
        let (next, end) = ([key, &[0]].concat(), std::mem::replace(end, key.to_vec()));
        // The gap has become empty if it began at the key.
        ranges.remove(key);
        if next < end {
            ranges.insert(next, end);
        }
        self.split_bytes += 2 * key.len() + GAP_BYTES;
        if self.split_bytes > MAX_SPLIT_BYTES {
            self.clear();
        }
    }

    pub(super) fn clear(&mut self) {
        self.ranges.get_mut().clear();
        self.split_bytes = 0;
    }
}

/// Omits the content, which is user data.
impl fmt::Debug for Gaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Gaps")
    }
}

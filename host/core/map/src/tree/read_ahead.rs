//! Serves short scans that slide forwards, as when a module trims a history or consumes a queue.
//!
//! Each of these scans would search the tree anew for a few pairs. After a streak of them, the next pairs are copied into a
//! *window*. A commit never changes, so a window stays valid. It is a cache: no result depends on it.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::{RangeBounds, RangeInclusive};
use std::sync::Arc;

use parking_lot::Mutex;

use super::Reader;
use crate::key::Key;
use crate::{Data, MapError};

/// The most pairs of a short scan.
const SHORT_PAIRS: usize = 8;

/// The sliding scans after which a window is read. They pay for a window that is never used.
const MIN_STREAK: usize = 16;

/// A smaller window would be read again too often.
const WINDOW_PAIRS: RangeInclusive<usize> = 32..=96;

/// A window ends before a pair of more bytes, for which the search is a small part of the cost.
const MAX_PAIR_BYTES: usize = 1 << 10;

/// All pairs from `start` up to the last of them.
struct Window {
    start: Key,
    pairs: Vec<(Key, Data)>,
}

impl Window {
    fn read(tree: &Reader, start: &Key, end: Bound<&[u8]>) -> Result<Option<Self>, MapError> {
        let (start, mut pairs) = (start.clone(), Vec::new());
        tree.scan_pages((Included(&start), end), false, |key, value| {
            let is_small = key.len() + value.len() <= MAX_PAIR_BYTES;
            pairs.extend(is_small.then(|| (key.into(), value.into())));
            is_small && pairs.len() < *WINDOW_PAIRS.end()
        })?;
        let is_useful = WINDOW_PAIRS.contains(&pairs.len());
        Ok(is_useful.then_some(Self { start, pairs }))
    }

    /// Empty if `start` is outside of the window.
    fn pairs_from(&self, start: &Key) -> &[(Key, Data)] {
        if self.start <= *start {
            &self.pairs[self.pairs.partition_point(|(key, _)| key < start)..]
        } else {
            &[]
        }
    }
}

#[derive(Default)]
pub(super) struct ReadAhead(Mutex<Recent>);

#[derive(Default)]
struct Recent {
    window: Option<Arc<Window>>,
    /// The keys of the last scan outside of the window, if that scan was short.
    previous: Option<RangeInclusive<Key>>,
    /// The consecutive scans that began within the keys of their predecessors.
    streak: usize,
}

impl ReadAhead {
    /// As [`Reader::scan`], in ascending order.
    pub(super) fn scan(
        &self,
        tree: &Reader,
        (start, end): (Key, Bound<&[u8]>),
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<bool, MapError> {
        let Some(window) = self.window_for(tree, &start, end)? else {
            let (mut pairs, mut last) = (0, None);
            let scanned = tree.scan_pages((Included(&start), end), false, |key, value| {
                pairs += 1;
                last = (pairs <= SHORT_PAIRS).then(|| Key::from(key));
                visit(key, value)
            });
            self.0.lock().previous = last.map(|last| start..=last);
            return scanned;
        };
        let mut rest: Bound<&[u8]> = Included(&start);
        for (key, value) in window.pairs_from(&start) {
            if !RangeBounds::<[u8]>::contains(&(Unbounded, end), &**key) {
                return Ok(true);
            }
            if !visit(key, value) {
                return Ok(false);
            }
            rest = Excluded(key);
        }
        tree.scan_pages((rest, end), false, visit)
    }

    /// A window that includes `start`. Reads the next window if the scans are about to leave the present one.
    fn window_for(
        &self,
        tree: &Reader,
        start: &Key,
        end: Bound<&[u8]>,
    ) -> Result<Option<Arc<Window>>, MapError> {
        let mut recent = self.0.lock();
        let left = (recent.window.as_ref()).map_or(0, |window| window.pairs_from(start).len());
        if left > SHORT_PAIRS {
            return Ok(recent.window.clone());
        }
        let slides = (recent.previous.as_ref()).is_some_and(|previous| previous.contains(start));
        recent.streak = if slides { recent.streak + 1 } else { 0 };
        if left == 0 && recent.streak < MIN_STREAK {
            return Ok(None);
        }
        recent.streak = 0;
        // The read may wait for the disk.
        drop(recent);
        let window = Window::read(tree, start, end)?.map(Arc::new);
        self.0.lock().window.clone_from(&window);
        Ok(window)
    }
}

#[cfg(test)]
mod tests {
    use redb::backends::InMemoryBackend;

    use super::*;
    use crate::tree::Tree;

    #[test]
    fn consecutive_scans_use_the_read_ahead_window_and_return_the_correct_pairs() {
        let mut rng = fastrand::Rng::with_seed(1);
        let key = |number: u32| number.to_be_bytes();
        let size = |number: u32| {
            if number.is_multiple_of(700) {
                2_000
            } else {
                20
            }
        };
        let pair = |number: u32| (key(2 * number), vec![number as u8; size(number)]);
        let pairs: Vec<_> = (0..3_000).map(pair).collect();
        let tree = Tree::create(InMemoryBackend::new(), None).unwrap();
        let writes = pairs
            .iter()
            .map(|(key, value)| (&key[..], Some(&value[..])));
        tree.commit(|writer| writer.write_all(writes)).unwrap();

        let (reader, mut in_window) = (tree.read().unwrap(), 0);
        for position in 0..6_100_u32 {
            let (start, length, wanted) = match rng.u8(..50) {
                0 => (position.saturating_sub(rng.u32(..200)), 999, 150),
                1 => (position, rng.u32(1..9), 3),
                _ => (position, 999, rng.usize(2..5)),
            };
            let (start, end) = (key(start), key(start + length));
            let (bounds, mut found) = ((Included(&start[..]), Excluded(&end[..])), Vec::new());
            let scanned = reader.scan(bounds, false, |key, value| {
                found.push((key.try_into().unwrap(), value.to_vec()));
                found.len() < wanted
            });
            let rest = &pairs[pairs.partition_point(|pair| pair.0 < start)..];
            let expected = rest.iter().take_while(|pair| pair.0 < end).take(wanted);
            assert!(found.iter().eq(expected), "from {start:?}");
            assert_eq!(scanned.unwrap(), found.len() < wanted);
            let window = reader.read_ahead.0.lock().window.clone();
            let has_start = |window: Arc<Window>| !window.pairs_from(&start[..].into()).is_empty();
            in_window += usize::from(window.is_some_and(has_start));
        }
        assert!(in_window > 5_000, "{in_window}");
    }
}

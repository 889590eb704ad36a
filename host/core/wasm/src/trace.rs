//! Records the keys that a query reads and that commands write, for live queries. No result depends on these records.
//!
//! Both records are bounded. Past the bound they cover more keys than were touched, never fewer.

use std::collections::HashSet;

/// The most ranges of one query.
const MAX_RANGES: usize = 128;

/// The longest bound of a range, in bytes.
const MAX_BOUND_BYTES: usize = 128;

/// The most memory for written keys. Each key counts with [`KEY_BYTES`] in addition.
const MAX_WRITTEN_BYTES: usize = 4 << 20;
const KEY_BYTES: usize = 32;

/// The keys from the first to before the second. Without a second, to the last key.
pub type Range = (Vec<u8>, Option<Vec<u8>>);

/// The ranges of keys on which the result of a query depends.
#[derive(Debug, Default)]
pub struct Reads(Vec<Range>);

impl Reads {
    pub(crate) fn add(&mut self, start: &[u8], end: Option<&[u8]>) {
        let start = start[..start.len().min(MAX_BOUND_BYTES)].to_vec();
        self.0.push((start, end.and_then(rounded_up)));
        if self.0.len() >= 8 * MAX_RANGES {
            self.0 = std::mem::take(self).into_ranges();
        }
    }

    /// The ranges in ascending order, without overlaps.
    pub fn into_ranges(mut self) -> Vec<Range> {
        self.0
            .retain(|(start, end)| end.as_ref().is_none_or(|end| start < end));
        self.0.sort_unstable();
        let mut ranges = self.0;
        ranges.dedup_by(|(start, end), (_, last_end)| {
            let overlaps = last_end.as_ref().is_none_or(|last_end| last_end >= start);
            if overlaps {
                *last_end = last_end
                    .take()
                    .zip(end.take())
                    .map(|(one, other)| one.max(other));
            }
            overlaps
        });
        if ranges.len() <= MAX_RANGES {
            return ranges;
        }
        // Keep the gaps between keys with the shortest common prefix, such as those between two tables.
        let shared = |at: usize| {
            let pairs = ranges[at - 1].0.iter().zip(&ranges[at].0);
            pairs.take_while(|(before, after)| before == after).count()
        };
        let mut firsts: Vec<usize> = (1..ranges.len()).collect();
        firsts.sort_by_cached_key(|at| shared(*at));
        firsts.truncate(MAX_RANGES - 1);
        firsts.extend([0, ranges.len()]);
        firsts.sort_unstable();
        let joined = firsts
            .windows(2)
            .map(|pair| (ranges[pair[0]].0.clone(), ranges[pair[1] - 1].1.clone()));
        joined.collect()
    }
}

/// An upper bound of limited length that is not below `end`.
fn rounded_up(end: &[u8]) -> Option<Vec<u8>> {
    if end.len() <= MAX_BOUND_BYTES {
        return Some(end.to_vec());
    }
    let last = end[..MAX_BOUND_BYTES]
        .iter()
        .rposition(|byte| *byte < 0xff)?;
    Some([&end[..last], &[end[last] + 1]].concat())
}

/// The keys that commands have changed, including changes that were undone. The default records nothing, and stands for all
/// keys.
#[derive(Debug, Default)]
pub struct Written {
    keys: Option<HashSet<Box<[u8]>>>,
    bytes: usize,
}

impl Written {
    pub(crate) fn add(&mut self, key: &[u8]) {
        if let Some(keys) = &mut self.keys
            && keys.insert(key.into())
        {
            self.bytes += key.len() + KEY_BYTES;
            self.keys.take_if(|_| self.bytes > MAX_WRITTEN_BYTES);
        }
    }

    /// Returns the keys since the last call, and records from now on. `None` if any key may have changed.
    pub fn take(&mut self) -> Option<HashSet<Box<[u8]>>> {
        self.bytes = 0;
        self.keys.replace(HashSet::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn covers(ranges: &[Range], key: &[u8]) -> bool {
        ranges
            .iter()
            .any(|(start, end)| **start <= *key && end.as_deref().is_none_or(|end| key < end))
    }

    #[test]
    fn recorded_read_ranges_are_limited_in_number_and_size_but_cover_every_key_read() {
        for (count, padding) in [(100_u16, 0), (5_000, 0), (300, 200)] {
            let key = |number: u16| {
                let table = [(number % 3 * 2) as u8];
                [&table[..], &number.to_be_bytes(), &vec![0xff; padding]].concat()
            };
            let mut reads = Reads::default();
            for number in 0..count {
                reads.add(&key(number), Some(&[&key(number)[..], &[0]].concat()));
            }
            let ranges = reads.into_ranges();
            assert!((0..count).all(|number| covers(&ranges, &key(number))));
            let is_short = |(start, _): &Range| start.len() <= MAX_BOUND_BYTES;
            assert!(ranges.len() <= MAX_RANGES && ranges.iter().all(is_short));
            assert!(!covers(&ranges, &[1]) && !covers(&ranges, &[3]));
        }
    }

    #[test]
    fn overlapping_ranges_are_joined() {
        let mut reads = Reads::default();
        for (start, end) in [
            ("a", Some("d")),
            ("b", Some("c")),
            ("f", Some("e")),
            ("x", None),
            ("y", Some("z")),
        ] {
            reads.add(start.as_bytes(), end.map(str::as_bytes));
        }
        assert_eq!(
            reads.into_ranges(),
            [(b"a".to_vec(), Some(b"d".to_vec())), (b"x".to_vec(), None)]
        );
    }

    #[test]
    fn too_many_written_keys_are_treated_as_a_write_to_all_keys() {
        let mut written = Written::default();
        assert_eq!(written.take(), None);
        written.add(b"a");
        assert_eq!(written.take().unwrap().len(), 1);
        (0..200_000_u32).for_each(|number| written.add(&number.to_be_bytes()));
        assert_eq!(written.take(), None);
    }
}

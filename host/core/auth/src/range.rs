//! Key ranges in etcd's notation: an empty end means a single key, and the end `\0` means no upper bound.

/// How a request accesses keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// The response reveals something about the keys.
    Read,
    /// The request modifies the keys.
    Write,
}

/// A key range, and the access that a request needs to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Need {
    /// The access needed.
    pub access: Access,
    /// The first key.
    pub key: Vec<u8>,
    /// The end of the range.
    pub range_end: Vec<u8>,
}

/// The keys from `start` (inclusive) to `end` (exclusive). `None` means no upper bound.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Range {
    start: Vec<u8>,
    end: Option<Vec<u8>>,
}

impl Range {
    pub(crate) fn of(key: &[u8], range_end: &[u8]) -> Self {
        let next = || [key, &[0]].concat();
        let end = match range_end {
            [] => Some(next()),
            [0] => None,
            // An empty range needs the right for its first key.
            end if end <= key => Some(next()),
            end => Some(end.to_vec()),
        };
        Self {
            start: key.to_vec(),
            end,
        }
    }

    /// The intersection of this range with `ranges`, as sorted, disjoint ranges in etcd's notation.
    pub(crate) fn parts_in(&self, mut ranges: Vec<Self>) -> Vec<(Vec<u8>, Vec<u8>)> {
        ranges.sort_unstable();
        let mut parts = Vec::new();
        // All keys before this one are done.
        let mut next = self.start.clone();
        for range in ranges {
            let start = range.start.max(next.clone());
            match range.end.into_iter().chain(self.end.clone()).min() {
                Some(end) if end <= start => {}
                Some(end) => {
                    next.clone_from(&end);
                    parts.push((start, end));
                }
                None => {
                    parts.push((start, vec![0]));
                    break;
                }
            }
        }
        parts
    }

    /// Whether the union of `ranges` contains this whole range.
    pub(crate) fn is_covered_by(&self, mut ranges: Vec<Self>) -> bool {
        ranges.sort_unstable();
        // All keys before this one are covered.
        let mut covered = self.start.clone();
        for range in ranges {
            if range.start > covered {
                return false;
            }
            match (range.end, &self.end) {
                (None, _) => return true,
                (Some(end), Some(wanted)) if end >= *wanted => return true,
                (Some(end), _) => covered = covered.max(end),
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(text: &str) -> Range {
        let (key, end) = text.split_once("..").unwrap_or((text, ""));
        Range::of(key.as_bytes(), end.as_bytes())
    }

    fn covers(ranges: &[&str], wanted: &str) -> bool {
        let ranges = ranges.iter().map(|text| range(text)).collect();
        range(wanted).is_covered_by(ranges)
    }

    #[test]
    fn intersecting_a_key_range_with_several_ranges_gives_non_overlapping_ranges() {
        let parts = |ranges: &[&str], wanted: &str| {
            let parts = range(wanted).parts_in(ranges.iter().map(|text| range(text)).collect());
            let text = |(start, end): (Vec<u8>, Vec<u8>)| {
                String::from_utf8([start, end].join(&b".."[..])).unwrap()
            };
            parts.into_iter().map(text).collect::<Vec<_>>()
        };
        assert_eq!(
            parts(&["x..\0", "a..c", "b..e", "c", "g"], "b..z"),
            ["b..c", "c..e", "g..g\0", "x..z"]
        );
        assert_eq!(parts(&["a..\0", "c..\0"], "b..\0"), ["b..\0"]);
        assert!(parts(&["a..b", "c..d"], "b..c").is_empty());
    }

    #[test]
    fn a_range_can_be_covered_by_the_union_of_several_ranges() {
        assert!(covers(&["r5..r9", "r1..r5"], "r1..r9"));
        assert!(!covers(&["r6..r9", "r1..r5"], "r1..r9"));
        assert!(!covers(&["r1..r5", "r5..r9"], "r1..r9\0"));
        assert!(covers(&["a..\0"], "b..\0"));
        assert!(!covers(&["a..z"], "b..\0"));
        assert!(covers(&["a"], "a"));
        assert!(!covers(&["a"], "a..b"));
        assert!(!covers(&["a"], "ab"));
        assert!(!covers(&[], "a"));
        assert!(covers(&["b"], "b..a"));
        assert!(!covers(&["a"], "b..a"));
    }

    /// Compares the result with a check of each individual key.
    #[test]
    fn a_range_is_covered_exactly_if_each_of_its_keys_is() {
        let mut random = fastrand::Rng::with_seed(7);
        let keys: Vec<Vec<u8>> = (1..=3_u8)
            .flat_map(|a| std::iter::once(vec![a]).chain((0..=3).map(move |b| vec![a, b])))
            .collect();
        let mut draw = || {
            let key = random.choice(&keys).cloned().unwrap_or_default();
            let end = match random.u8(..4) {
                0 => Vec::new(),
                1 => vec![0],
                _ => random.choice(&keys).cloned().unwrap_or_default(),
            };
            Range::of(&key, &end)
        };
        let is_in = |key: &Vec<u8>, range: &Range| {
            range.start <= *key && range.end.as_ref().is_none_or(|end| key < end)
        };
        // Greater than all keys in `keys`.
        let beyond = vec![9];
        for _ in 0..20_000 {
            let (wanted, ranges) = (draw(), vec![draw(), draw(), draw()]);
            let mut keys = keys.iter().chain([&beyond]);
            let each = keys
                .all(|key| !is_in(key, &wanted) || ranges.iter().any(|range| is_in(key, range)));
            // The ranges may leave a gap between two sample keys, which the per-key check cannot see.
            let covered = wanted.is_covered_by(ranges.clone());
            assert!(!covered || each, "{wanted:?} in {ranges:?}");
            let has_gap = ranges.iter().chain([&wanted]).any(|range| {
                let end = range.end.as_ref();
                end.is_some_and(|end| !keys_contain(end, &ranges, &wanted))
            });
            assert!(covered || !each || has_gap, "{wanted:?} in {ranges:?}");
        }
    }

    /// Whether `end` is the start of one of `ranges`, or the end of `wanted`.
    fn keys_contain(end: &Vec<u8>, ranges: &[Range], wanted: &Range) -> bool {
        ranges.iter().any(|range| range.start == *end) || wanted.end.as_ref() == Some(end)
    }
}

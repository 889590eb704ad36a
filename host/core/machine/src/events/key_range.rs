//! Which keys a listener has chosen.

/// A range of keys from `start` (inclusive) to `end` (exclusive).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRange {
    start: Vec<u8>,
    end: Option<Vec<u8>>,
}

impl KeyRange {
    /// One key.
    pub fn key(key: impl Into<Vec<u8>>) -> Self {
        let start = key.into();
        let end = [&start[..], &[0]].concat();
        Self::between(start, Some(end))
    }

    /// All keys with a prefix. An empty prefix matches every key.
    pub fn prefix(prefix: impl Into<Vec<u8>>) -> Self {
        let start = prefix.into();
        let end = end_of_prefix(&start);
        Self::between(start, end)
    }

    /// All keys from `start` (inclusive) to `end` (exclusive). `None` means no upper bound.
    pub fn between(start: Vec<u8>, end: Option<Vec<u8>>) -> Self {
        Self { start, end }
    }

    /// Whether a key is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= &self.start[..] && self.end.as_ref().is_none_or(|end| key < &end[..])
    }

    /// Whether the range is one key.
    pub(super) fn is_single(&self) -> bool {
        self.end.as_ref().and_then(|end| end.strip_suffix(&[0])) == Some(&self.start)
    }

    /// A prefix that all keys of the range have.
    pub(super) fn stem(&self) -> &[u8] {
        if self.end == end_of_prefix(&self.start) {
            return &self.start;
        }
        let pairs = self.start.iter().zip(self.end.iter().flatten());
        &self.start[..pairs.take_while(|(start, end)| start == end).count()]
    }
}

/// The smallest key that sorts after all keys with the prefix. `None` if there is no such key.
fn end_of_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < 0xff)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_key_range_matches_the_right_keys_and_reports_their_common_prefix() {
        let key = KeyRange::key("a");
        assert!(key.contains(b"a") && !key.contains(b"a\0") && !key.contains(b""));
        assert_eq!((key.is_single(), key.stem()), (true, &b"a"[..]));
        let prefix = KeyRange::prefix(b"a\xff");
        assert!(prefix.contains(b"a\xff\xff") && !prefix.contains(b"b"));
        assert_eq!((prefix.is_single(), prefix.stem()), (false, &b"a\xff"[..]));
        let all = KeyRange::prefix("");
        assert!(all.contains(b"") && all.contains(b"\xff\xff"));
        let other = KeyRange::between(b"xa".to_vec(), Some(b"xc".to_vec()));
        assert_eq!((other.is_single(), other.stem()), (false, &b"x"[..]));
        assert_eq!(KeyRange::between(b"a".to_vec(), None).stem(), b"");
    }
}

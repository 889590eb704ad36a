//! Which keys a request is about.

use std::borrow::Cow;

use rkv_kv_api::Refusal;

use crate::data::{Pair, Read};

/// A range of keys, as etcd writes it: no end for one key, `\0` for all keys from the first on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyRange<'a> {
    start: &'a [u8],
    end: &'a [u8],
}

impl<'a> KeyRange<'a> {
    pub(crate) fn new(key: &'a [u8], range_end: &'a [u8]) -> Result<Self, Refusal> {
        if key.is_empty() {
            return Err(Refusal::KeyNotProvided);
        }
        Ok(Self {
            start: key,
            end: range_end,
        })
    }

    /// The key, if the range is one key.
    pub(crate) fn single(self) -> Option<&'a [u8]> {
        self.end.is_empty().then_some(self.start)
    }

    pub(crate) fn contains(self, key: &[u8]) -> bool {
        match self.end {
            [] => key == self.start,
            [0] => key >= self.start,
            end => key >= self.start && key < end,
        }
    }

    pub(crate) fn start(self) -> &'a [u8] {
        self.start
    }

    /// The first key behind a range that is not one key, if any. Never before the start.
    pub(crate) fn end(self) -> Option<&'a [u8]> {
        (self.end != [0]).then(|| self.end.max(self.start))
    }

    /// The present keys of the range, in order. `expected` is about how many will be taken.
    pub(crate) fn pairs<D: Read>(
        self,
        data: &'a D,
        expected: usize,
    ) -> impl Iterator<Item = Pair<'a, D::Record>> {
        self.pairs_from(data, self.start, expected)
    }

    /// As [`pairs`](Self::pairs), from a key of the range on.
    pub(crate) fn pairs_from<D: Read>(
        self,
        data: &'a D,
        start: &[u8],
        expected: usize,
    ) -> impl Iterator<Item = Pair<'a, D::Record>> + use<'a, D> {
        let (mut one, mut many) = match self.single() {
            Some(key) => (
                data.get(key).map(|record| (Cow::Borrowed(key), record)),
                None,
            ),
            None => (None, Some(data.pairs(start, self.end(), expected))),
        };
        std::iter::from_fn(move || one.take().or_else(|| many.as_mut()?.next()))
    }

    /// The first key and the first one behind the range. `None`: there is no end.
    pub(crate) fn interval(self) -> (Vec<u8>, Option<Vec<u8>>) {
        let end = match self.end {
            [] => Some([self.start, &[0]].concat()),
            [0] => None,
            end => Some(end.max(self.start).to_vec()),
        };
        (self.start.to_vec(), end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_bounds_are_interpreted_as_in_etcd() {
        let contains =
            |start: &[u8], end: &[u8], key: &[u8]| KeyRange::new(start, end).unwrap().contains(key);
        assert!(contains(b"a", b"", b"a") && !contains(b"a", b"", b"ab"));
        assert!(contains(b"a", b"\0", b"zz") && !contains(b"b", b"\0", b"a"));
        assert!(contains(b"a", b"c", b"b\xff") && !contains(b"a", b"c", b"c"));
        assert!(!contains(b"c", b"a", b"b"));
        assert_eq!(KeyRange::new(b"", b"c"), Err(Refusal::KeyNotProvided));
    }
}

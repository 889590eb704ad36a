//! Reads a span page by page.

use super::{Map, Span};

/// Most scans end after a pair or two, and each pair of a page costs time and fuel.
const FIRST_PAIRS: u32 = 4;
const MAX_PAIRS: u32 = 1_024;
const GROWTH: u32 = 4;
/// The byte limit of a page is this much for each requested pair, so that pages of large values have fewer pairs.
const BYTES_PER_PAIR: u32 = 4_096;

/// The keys and values of a span. Reads a small page first, and then larger ones.
#[derive(Debug)]
#[must_use = "a scan reads nothing until it is iterated"]
pub struct Scan<'a> {
    map: &'a Map,
    /// The part of the span after the current page, if any.
    rest: Option<Span>,
    backwards: bool,
    next_pairs: u32,
    page: std::vec::IntoIter<(Vec<u8>, Vec<u8>)>,
}

impl<'a> Scan<'a> {
    pub(super) fn new(map: &'a Map, keys: Span, backwards: bool) -> Self {
        Self {
            map,
            rest: Some(keys),
            backwards,
            next_pairs: FIRST_PAIRS,
            page: Vec::new().into_iter(),
        }
    }

    /// Sets the size of the first page, which saves calls of the host. The scan can still return more pairs.
    pub fn expecting(mut self, pairs: usize) -> Self {
        self.next_pairs = pairs.clamp(1, MAX_PAIRS as usize) as u32;
        self
    }
}

impl Iterator for Scan<'_> {
    type Item = (Vec<u8>, Vec<u8>);

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(pair) = self.page.next() {
            return Some(pair);
        }
        let keys = self.rest.take()?;
        let pairs = self.next_pairs;
        let page = self
            .map
            .page(&keys, self.backwards, pairs, pairs * BYTES_PER_PAIR);
        self.next_pairs = MAX_PAIRS.min(pairs * GROWTH);
        if let Some((last, _)) = page.pairs.last().filter(|_| page.more) {
            self.rest = Some(match self.backwards {
                true => Span::between(keys.start, last.clone()),
                false => keys.after(last),
            });
        }
        self.page = page.pairs.into_iter();
        self.page.next()
    }
}

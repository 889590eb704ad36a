//! Iterates over rows as structs.

use std::marker::PhantomData;
use std::ops::RangeBounds;

use crate::scan::{Found, Scan};
use crate::typed::{Table, parse};
use crate::{Cursor, KeyPart, Page, Parts, Result, row};

/// An iterator that reads rows as they are needed. To write while going through them, collect some first.
///
/// `Rest` is the parts of the key or index that follow the prefix.
#[derive(Debug)]
#[must_use = "rows are read only when they are iterated"]
pub struct Rows<'a, T, Rest> {
    scan: Scan<'a>,
    types: PhantomData<fn(Rest) -> T>,
}

fn decode<T: Table>(found: Found) -> T {
    row::expect(T::LAYOUT, &found.key, parse(&found.json))
}

impl<'a, T: Table, Rest> Rows<'a, T, Rest> {
    pub(super) fn new(scan: Scan<'a>) -> Self {
        let types = PhantomData;
        Self { scan, types }
    }

    /// Only the rows whose next value after the prefix is in a range. `None` is in no range.
    pub fn range(self, next: impl RangeBounds<Rest::First>) -> Self
    where
        Rest: Parts,
    {
        let packed = |value: &Rest::First| {
            let mut tuple = Vec::new();
            value.pack(&mut tuple);
            tuple
        };
        let (start, end) = (next.start_bound().map(packed), next.end_bound().map(packed));
        Self::new(self.scan.range(start, end))
    }

    /// The same rows, the last one first.
    pub fn backwards(self) -> Self {
        Self::new(self.scan.backwards())
    }

    /// Up to `limit` rows after a cursor: at least one if there is any, and fewer if they have more than 4 MiB.
    ///
    /// # Errors
    ///
    /// [`MALFORMED`](crate::failure::MALFORMED) if the cursor is from another table or index.
    pub fn page(self, after: Option<Cursor>, limit: usize) -> Result<Page<T>> {
        let (rows, next) = self.scan.page(after, limit)?;
        let items = rows.into_iter().map(decode).collect();
        Ok(Page { items, next })
    }
}

impl<T: Table, Rest> Iterator for Rows<'_, T, Rest> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        self.scan.next().map(decode)
    }

    /// Counts without decoding rows. The time is still proportional to their number.
    fn count(self) -> usize {
        self.scan.count()
    }
}

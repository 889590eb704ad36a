//! Iterates over rows as structs.

use std::fmt;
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

    /// Only the rows that `keep` accepts. All other rows are still read, so prefer an index for a large table.
    pub fn filter<F: FnMut(&T) -> bool>(self, keep: F) -> Filtered<'a, T, F> {
        let rows = Rows::new(self.scan);
        Filtered { rows, keep }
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

/// The result of [`Rows::filter`].
#[must_use = "rows are read only when they are iterated"]
pub struct Filtered<'a, T, F> {
    rows: Rows<'a, T, ()>,
    keep: F,
}

impl<T: Table, F: FnMut(&T) -> bool> Filtered<'_, T, F> {
    /// Like [`Rows::page`]. The last page may be empty.
    ///
    /// # Errors
    ///
    /// As [`Rows::page`].
    pub fn page(mut self, after: Option<Cursor>, limit: usize) -> Result<Page<T>> {
        let pick = |found| -> Result<_> { Ok(Some(decode::<T>(found)).filter(&mut self.keep)) };
        let (items, next) = self.rows.scan.page_of(after, limit, pick)?;
        Ok(Page { items, next })
    }
}

impl<T: Table, F: FnMut(&T) -> bool> Iterator for Filtered<'_, T, F> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        self.rows.find(&mut self.keep)
    }
}

impl<T, F> fmt::Debug for Filtered<'_, T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Filtered").finish_non_exhaustive()
    }
}

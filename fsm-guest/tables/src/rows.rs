//! Iterates over rows in the order of the key or of an index.

use std::marker::PhantomData;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds;

use rkv_fsm::stored::{Scan, Span};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::definition::IndexInfo;
use crate::key::{end_of, numbered, skip, span_of};
use crate::{Cursor, Db, KeyPart, Parts, Result, Table};

/// A page takes no further row once it has this many bytes.
const FULL_PAGE_BYTES: usize = 4 << 20;

/// Some rows, and where the next ones begin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PageOf{T}")]
pub struct Page<T> {
    /// The rows.
    pub items: Vec<T>,
    /// Pass it on to get the next page. None at the end.
    pub next: Option<Cursor>,
}

/// An iterator that reads rows as they are needed. To write while going through them, collect some first.
///
/// `Rest` is the parts of the key or index that follow the prefix.
#[derive(Debug)]
#[must_use = "rows are read only when they are iterated"]
pub struct Rows<'a, T, Rest> {
    db: &'a Db<'a>,
    /// The id of the table or index.
    id: u32,
    index: Option<&'static IndexInfo>,
    prefix: Vec<u8>,
    span: Span,
    is_backwards: bool,
    scan: Option<Scan<'a>>,
    types: PhantomData<fn(Rest) -> T>,
}

impl<'a, T: Table, Rest> Rows<'a, T, Rest> {
    pub(crate) fn new(
        db: &'a Db<'a>,
        id: u32,
        index: Option<&'static IndexInfo>,
        prefix: Vec<u8>,
    ) -> Self {
        Self {
            db,
            id,
            index,
            span: span_of(&prefix),
            prefix,
            is_backwards: false,
            scan: None,
            types: PhantomData,
        }
    }

    /// Only the rows whose next value after the prefix is in a range.
    pub fn range(mut self, next: impl RangeBounds<Rest::First>) -> Self
    where
        Rest: Parts,
    {
        let tuple = |value: &Rest::First| {
            let mut tuple = self.prefix.clone();
            value.pack(&mut tuple);
            tuple
        };
        let (start, end) = (next.start_bound().map(tuple), next.end_bound().map(tuple));
        match start {
            Included(start) => self.start_at(start),
            Excluded(start) => self.start_at(end_of(&start)),
            Unbounded => {}
        }
        match end {
            Included(end) => self.end_before(end_of(&end)),
            Excluded(end) => self.end_before(end),
            Unbounded => {}
        }
        self
    }

    /// The same rows, the last one first.
    pub fn backwards(mut self) -> Self {
        self.is_backwards = true;
        self
    }

    /// Up to `limit` rows after a cursor: at least one if there is any, and fewer if they have more than 4 MiB.
    ///
    /// # Errors
    ///
    /// None. It returns a `Result` so that a query can end with it.
    pub fn page(mut self, after: Option<Cursor>, limit: usize) -> Result<Page<T>> {
        // A cursor omits the id of the index, so that it stays valid when the index is rebuilt under a new id.
        let number = numbered(self.id);
        match after.map(|cursor| [&number[..], &cursor.0].concat()) {
            Some(last) if self.is_backwards => self.end_before(last),
            Some(last) => self.start_at([&last[..], &[0]].concat()),
            None => {}
        }
        let (mut items, mut bytes, mut last) = (Vec::new(), 0, None);
        for (key, value) in self.start().expecting(limit.saturating_add(1)) {
            if last.is_some() && (items.len() >= limit || bytes >= FULL_PAGE_BYTES) {
                return Ok(Page { items, next: last });
            }
            let row = self.row(&key, value);
            bytes += row.len();
            items.push(self.db.decode(&row));
            last = Some(Cursor(key[number.len()..].to_vec()));
        }
        Ok(Page { items, next: None })
    }

    fn start_at(&mut self, start: Vec<u8>) {
        self.span.start = start.max(std::mem::take(&mut self.span.start));
    }

    fn end_before(&mut self, end: Vec<u8>) {
        self.span.end = self.span.end.take().min(Some(end));
    }

    fn start(&self) -> Scan<'a> {
        match self.is_backwards {
            true => self.db.map().scan_back(self.span.clone()),
            false => self.db.map().scan(self.span.clone()),
        }
    }

    /// The stored row for a pair of the table or of an index.
    fn row(&self, key: &[u8], value: Vec<u8>) -> Vec<u8> {
        let Some(index) = self.index else {
            return value;
        };
        let mut own = numbered(self.db.place::<T>().id);
        own.extend(skip(key, 1 + index.fields.len()));
        self.db.map().get(&own).expect("an entry has its row")
    }
}

impl<T: Table, Rest> Iterator for Rows<'_, T, Rest> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        if self.scan.is_none() {
            self.scan = Some(self.start());
        }
        let (key, value) = self.scan.as_mut()?.next()?;
        Some(self.db.decode(&self.row(&key, value)))
    }

    /// Counts without decoding rows. The time is still proportional to their number.
    fn count(self) -> usize {
        match self.scan {
            Some(rest) => rest.count(),
            None => self.db.map().count(&self.span, u64::MAX) as usize,
        }
    }
}

//! Iterates over rows in the order of the key or of an index, without Rust types.

use std::ops::Bound::{self, Excluded, Included, Unbounded};

use rkv_fsm::stored::{self, Span};
use rkv_tuple::{end_of, numbered, pack_null, skip};

use crate::definition::{IndexInfo, TableInfo};
use crate::key::{shown, span_of, within};
use crate::text::malformed;
use crate::{Cursor, Db, Failure, Result, row};

/// A page takes no further row once it has this many bytes.
const FULL_PAGE_BYTES: usize = 4 << 20;

/// A packed null.
const NULL: &[u8] = &[0];

/// A row that a [`Scan`] has found.
#[derive(Debug)]
pub struct Found {
    /// The key, as a tuple.
    pub key: Vec<u8>,
    /// The row, as JSON for [`RowType::read`](crate::untyped::RowType::read).
    pub json: Vec<u8>,
}

/// An iterator that reads rows as they are needed.
#[derive(Debug)]
#[must_use = "rows are read only when they are iterated"]
pub struct Scan<'a> {
    db: &'a Db<'a>,
    table: &'static TableInfo,
    index: Option<&'static IndexInfo>,
    /// The id of the table or index.
    id: u32,
    prefix: Vec<u8>,
    span: Span,
    is_backwards: bool,
    pairs: Option<stored::Scan<'a>>,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(
        db: &'a Db<'a>,
        table: &'static TableInfo,
        index: Option<&'static IndexInfo>,
        id: u32,
        prefix: &[u8],
    ) -> Self {
        let prefix = within(id, prefix);
        Self {
            db,
            table,
            index,
            id,
            span: span_of(&prefix),
            prefix,
            is_backwards: false,
            pairs: None,
        }
    }

    /// Only the rows whose next value after the prefix is within these packed bounds. A null is in no range.
    pub fn range(mut self, start: Bound<Vec<u8>>, end: Bound<Vec<u8>>) -> Self {
        let tuple = |value: Vec<u8>| [&self.prefix[..], &value].concat();
        let (start, end, mut null) = (start.map(tuple), end.map(tuple), self.prefix.clone());
        pack_null(&mut null);
        self.start_at(match start {
            Included(start) => start,
            Excluded(start) => end_of(&start),
            Unbounded => end_of(&null),
        });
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

    /// Up to `limit` rows after a cursor, and the cursor for the next page. There is at least one row if any is left, and
    /// fewer than `limit` if the rows have more than 4 MiB.
    ///
    /// With a cursor `START.END`, which a live list passes, the page ends at `END`, unless it has grown beyond twice its limit.
    ///
    /// # Errors
    ///
    /// [`MALFORMED`](crate::failure::MALFORMED) if the cursor is from another table or index.
    pub fn page(self, after: Option<Cursor>, limit: usize) -> Result<(Vec<Found>, Option<Cursor>)> {
        self.page_of(after, limit, |found| Ok(Some(found)))
    }

    /// Like [`page`](Self::page), with only the rows that `pick` accepts, in the form that it gives them. The last page may be empty.
    ///
    /// # Errors
    ///
    /// Those of [`page`](Self::page) and of `pick`.
    pub fn page_of<T, E: From<Failure>>(
        mut self,
        after: Option<Cursor>,
        limit: usize,
        mut pick: impl FnMut(Found) -> Result<Option<T>, E>,
    ) -> Result<(Vec<T>, Option<Cursor>), E> {
        // A cursor has a tag instead of the id of the index, so that it stays valid when the index is rebuilt.
        let (tag, id_bytes) = (self.tag(), numbered(self.id).len());
        let end = after
            .map(|it| self.confine(&it, &tag))
            .transpose()?
            .flatten();
        let limit = if end.is_some() {
            limit.saturating_mul(2)
        } else {
            limit
        };
        let (mut rows, mut bytes, mut last) = (Vec::new(), 0, None);
        for (key, value) in self.start().expecting(limit.saturating_add(1)) {
            if last.is_some() && (rows.len() >= limit || bytes >= FULL_PAGE_BYTES) {
                return Ok((rows, last));
            }
            let found = self.found(&key, value);
            let length = found.json.len();
            if let Some(row) = pick(found)? {
                bytes += length;
                rows.push(row);
                last = Some(Cursor([&tag, &key[id_bytes..]].concat()));
            }
        }
        Ok((rows, end))
    }

    /// Leaves only the rows between the bounds of a cursor. Returns its end.
    fn confine(&mut self, cursor: &Cursor, tag: &[u8]) -> Result<Option<Cursor>> {
        let (id, (start, end)) = (self.id, cursor.bounds());
        let key_of = |position: &[u8]| match position.strip_prefix(tag) {
            Some(rest) => Ok(within(id, rest)),
            None => Err(malformed(
                "the cursor is not the `next` of this query: begin without a cursor".to_owned(),
            )),
        };
        let behind = |key: Vec<u8>| [&key[..], &[0]].concat();
        if !start.is_empty() || end.is_none() {
            match self.is_backwards {
                true => self.end_before(key_of(start)?),
                false => self.start_at(behind(key_of(start)?)),
            }
        }
        let Some(end) = end else { return Ok(None) };
        // The pages of a list would overlap.
        if !start.is_empty() && start != end && (start > end) != self.is_backwards {
            let message =
                "the cursor is from a query with the opposite order: begin without a cursor";
            return Err(malformed(message.to_owned()));
        }
        match self.is_backwards {
            true => self.start_at(key_of(end)?),
            false => self.end_before(behind(key_of(end)?)),
        }
        Ok(Some(Cursor(end.to_vec())))
    }

    /// The FNV-1a hash of the names of the table and the index.
    fn tag(&self) -> [u8; 4] {
        let names = [
            self.table.layout.stored,
            ".",
            self.index.map_or("", |it| it.stored),
        ];
        let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        let bytes = names.into_iter().flat_map(str::bytes);
        bytes.fold(0x811c_9dc5, step).to_be_bytes()
    }

    fn start_at(&mut self, start: Vec<u8>) {
        self.span.start = start.max(std::mem::take(&mut self.span.start));
    }

    fn end_before(&mut self, end: Vec<u8>) {
        self.span.end = self.span.end.take().min(Some(end));
    }

    fn start(&self) -> stored::Scan<'a> {
        match self.is_backwards {
            true => self.db.map().scan_back(self.span.clone()),
            false => self.db.map().scan(self.span.clone()),
        }
    }

    /// The row for a pair of the table or of an index.
    fn found(&self, map_key: &[u8], value: Vec<u8>) -> Found {
        let layout = self.table.layout;
        let key = skip(map_key, 1 + self.index.map_or(0, |it| it.fields.len()));
        let stored = match self.index {
            None => value,
            Some(index) => self.db.stored(self.table, key).unwrap_or_else(|| {
                let (table, index, key) = (layout.name, index.name, shown(key));
                panic!("the index {table}.{index} has the missing row {key}: run `rkv machine verify --repair`")
            }),
        };
        let json = row::expect(
            layout,
            key,
            row::current(self.table, self.db.catalog, stored),
        );
        let key = key.to_vec();
        Found { key, json }
    }
}

impl Iterator for Scan<'_> {
    type Item = Found;

    fn next(&mut self) -> Option<Found> {
        if self.pairs.is_none() {
            self.pairs = Some(self.start());
        }
        let (key, value) = self.pairs.as_mut()?.next()?;
        Some(self.found(&key, value))
    }

    /// Counts without reading rows. The time is still proportional to their number.
    fn count(self) -> usize {
        match self.pairs {
            Some(rest) => rest.count(),
            None => self.db.map().count(&self.span, u64::MAX) as usize,
        }
    }
}

impl Db<'_> {
    /// The rows whose first values in the index at position `index` are the tuple `prefix`. Without an index, the prefix
    /// is that of the key.
    ///
    /// # Errors
    ///
    /// [`BUILDING`](crate::failure::BUILDING). [`MALFORMED`](crate::failure::MALFORMED) if the prefix begins with null, and the
    /// index lacks such rows.
    pub fn scan(
        &self,
        table: &'static TableInfo,
        index: Option<usize>,
        prefix: &[u8],
    ) -> Result<Scan<'_>> {
        let lacks_nulls =
            |at: &usize| prefix.starts_with(NULL) && !table.rows.index_options(*at).nulls;
        if let Some(at) = index.filter(lacks_nulls) {
            let (table, index) = (table.layout.name, table.layout.indexes[at].name);
            let declaration = self.definition.language.nulls(index);
            return Err(malformed(format!(
                "the index {table}.{index} lacks the rows whose first field is null: declare it with {declaration}"
            )));
        }
        let index = index.map(|at| &table.layout.indexes[at]);
        let id = match index {
            Some(index) => self.complete_index(table, index)?,
            None => self.place(table).id,
        };
        Ok(Scan::new(self, table, index, id, prefix))
    }
}

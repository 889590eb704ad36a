//! An ordered map in a temporary file, for more pairs than fit into memory.

use std::path::Path;

use rkv_map::{Data, Map, Maps, Span};

use crate::error::Result;

#[derive(Debug)]
pub(crate) struct Sorter(Map);

impl Sorter {
    /// Without a folder, the pairs stay in memory.
    pub(crate) fn new(folder: Option<&Path>) -> Result<Self> {
        Ok(Self(Maps::scratch(folder)?))
    }

    /// Sets or deletes a key, and returns its old value.
    pub(crate) fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<Option<Data>> {
        let old = self.0.set(key, value)?;
        if self.0.needs_flush_point() {
            self.0.add_flush_point(None)?;
        }
        Ok(old)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Data>> {
        Ok(self.0.peek(key)?)
    }

    /// Moves all writes from memory to the file.
    pub(crate) fn flush(&mut self) -> Result<()> {
        self.0.add_flush_point(None)?;
        if let Some(flush_point) = self.0.last_flush_point() {
            flush_point.flushed()?;
        }
        Ok(())
    }

    /// Calls `visit` with all pairs of a table. The keys lack the table's prefix.
    pub(crate) fn scan_table(
        &self,
        table: u8,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<()>,
    ) -> Result<()> {
        self.scan(&[table], |key, value| match key.strip_prefix(&[table]) {
            Some(key) => visit(key, value).map(|()| true),
            None => Ok(false),
        })
    }

    /// Calls `visit` with the pairs from `start` on, for as long as it returns true.
    pub(crate) fn scan(
        &self,
        start: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool>,
    ) -> Result<()> {
        let span = Span {
            start,
            ..Span::default()
        };
        let mut result = Ok(true);
        self.0.view().scan(span, |key, value| {
            result = visit(key, value);
            matches!(result, Ok(true))
        })?;
        result.map(drop)
    }
}

/// The key `rest` in one of several tables that share a [`Sorter`].
pub(crate) fn in_table(table: u8, rest: &[u8]) -> Vec<u8> {
    [&[table], rest].concat()
}

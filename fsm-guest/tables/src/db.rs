//! Reads tables, without Rust types.

use std::cell::{Cell, OnceCell};

use rkv_fsm::Context;
use rkv_fsm::stored::{Map, Space};
use rkv_tuple::{Element, numbered, skip};

use crate::definition::{Definition, IndexInfo, TableInfo};
use crate::end_users::NO_CLAIMS;
use crate::failure::BUILDING;
use crate::key::{span_of, within};
use crate::layout::{Catalog, Place};
use crate::{Result, Steady, Timestamp, refuse, row};

#[derive(Debug)]
pub(crate) enum Access<'a> {
    Read(&'a Map),
    Write(&'a mut Map),
}

/// A consistent, read-only view of a service's tables. Queries receive a `Db`, and a command's [`Tx`](crate::Tx)
/// dereferences to one.
///
/// Using a table that the service does not list panics.
#[derive(Debug)]
pub struct Db<'a> {
    pub(crate) access: Access<'a>,
    pub(crate) now: &'a Context,
    pub(crate) definition: &'static Definition,
    pub(crate) catalog: &'a Catalog,
    /// A JSON object.
    pub(crate) claims: &'a str,
    /// The position in the random bytes of a native test.
    pub(crate) random_blocks: Cell<u64>,
    /// Whether any outbox receives the writes of a table. Otherwise each write would look at all tables.
    pub(crate) has_feeds: OnceCell<bool>,
}

impl<'a> Db<'a> {
    pub(crate) fn new(
        access: Access<'a>,
        now: &'a Context,
        definition: &'static Definition,
        catalog: &'a Catalog,
    ) -> Self {
        Self {
            access,
            now,
            definition,
            catalog,
            claims: NO_CLAIMS,
            random_blocks: Cell::new(0),
            has_feeds: OnceCell::new(),
        }
    }

    /// The steady time of the command. In a query, the present steady time, to within a second.
    #[must_use]
    pub fn now(&self) -> Steady {
        Steady(self.now.steady_ms)
    }

    /// Like [`now`](Self::now), on the wall clock of the leader. That clock never goes back, but it can jump ahead.
    #[must_use]
    pub fn timestamp(&self) -> Timestamp {
        Timestamp::of_clock(self.now.time_ms)
    }

    /// The name of the calling user, or `ISSUER:SUBJECT` for an end user. Empty without a login, for a visitor, and in a timer.
    #[must_use]
    pub fn caller(&self) -> String {
        self.now.caller.clone().unwrap_or_default()
    }

    /// An object with the claims of an end user's token that its issuer is set to pass on. Empty for any other caller.
    #[must_use]
    pub fn claims(&self) -> serde_json::Value {
        serde_json::from_str(self.claims).unwrap_or_default()
    }

    /// The full context of the call, including the log index and a seed for random numbers.
    #[must_use]
    pub fn context(&self) -> &Context {
        self.now
    }

    /// The service's quota, and how much of it is used.
    #[must_use]
    pub fn usage(&self) -> Space {
        self.map().usage()
    }

    /// The row with a packed key, as JSON for [`RowType::read`](crate::untyped::RowType::read).
    #[must_use]
    pub fn get_json(&self, table: &TableInfo, key: &[u8]) -> Option<Vec<u8>> {
        let current = row::current(table, self.catalog, self.stored(table, key)?);
        Some(row::expect(table.layout, key, current))
    }

    pub(crate) fn index_id(&self, table: &TableInfo, index: &IndexInfo) -> u32 {
        self.place(table).indexes[index.stored]
    }

    /// The id of an index. Fails while the index is being built.
    pub(crate) fn complete_index(&self, table: &TableInfo, index: &IndexInfo) -> Result<u32> {
        let id = self.index_id(table, index);
        if self.catalog.is_building(id) {
            let (table, index) = (table.layout.name, index.name);
            return refuse(
                BUILDING,
                format!("the index {table}.{index} is still being built"),
            );
        }
        Ok(id)
    }

    pub(crate) fn stored(&self, table: &TableInfo, key: &[u8]) -> Option<Vec<u8>> {
        self.map().get(&within(self.place(table).id, key))
    }

    /// The integer with which the first key of a table or index begins, or with `reverse` the last key.
    pub(crate) fn first_number(&self, id: u32, reverse: bool) -> Option<u64> {
        let mut page = self.map().page(&span_of(&numbered(id)), reverse, 1, 0);
        let (key, _) = page.pairs.pop()?;
        Element::take(&mut skip(&key, 1))?.as_u64()
    }

    pub(crate) fn map(&self) -> &Map {
        match &self.access {
            Access::Read(map) => map,
            Access::Write(map) => map,
        }
    }

    pub(crate) fn place(&self, table: &TableInfo) -> &'a Place {
        &self.catalog.tables[table.layout.stored]
    }
}

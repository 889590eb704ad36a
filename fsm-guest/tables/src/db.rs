//! Reads tables.

use std::any::TypeId;
use std::ops::RangeBounds;

use rkv_fsm::Context;
use rkv_fsm::stored::{Map, Space};

use crate::definition::Definition;
use crate::failure::{BUILDING, NOT_FOUND};
use crate::key::{numbered, shown};
use crate::layout::{Catalog, Place};
use crate::{Index, Parts, Prefix, Result, Rows, Steady, Table, refuse, row};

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
}

impl<'a> Db<'a> {
    /// The row with a key: one value, or a tuple of them.
    #[must_use]
    pub fn get<T: Table>(&self, key: impl Prefix<T::Key, ()>) -> Option<T> {
        let row = self.map().get(&self.key_of::<T>(&key))?;
        Some(self.decode(&row))
    }

    /// As [`get`](Self::get), for a row that has to exist.
    ///
    /// # Errors
    ///
    /// [`NOT_FOUND`].
    pub fn require<T: Table>(&self, key: impl Prefix<T::Key, ()>) -> Result<T> {
        if let Some(row) = self.map().get(&self.key_of::<T>(&key)) {
            return Ok(self.decode(&row));
        }
        let (mut parts, table) = (Vec::new(), T::LAYOUT.name);
        key.pack_prefix(&mut parts);
        refuse(NOT_FOUND, format!("{table} has no row {}", shown(&parts)))
    }

    /// The rows whose key begins with a value in a range, in the order of their keys. `..` gives all.
    pub fn range<T: Table<Key: Parts>>(
        &self,
        first: impl RangeBounds<<T::Key as Parts>::First>,
    ) -> Rows<'_, T, T::Key> {
        let id = self.place::<T>().id;
        Rows::new(self, id, None, numbered(id)).range(first)
    }

    /// The rows whose first values in an index are `prefix`, in the order of that index and then of their keys. The prefix
    /// is one value, a tuple of them, or `()` for all rows. `BY_KEY` is the index of the table's own key.
    ///
    /// # Errors
    ///
    /// [`BUILDING`].
    pub fn find<T: Table, Key, Rest>(
        &self,
        index: Index<T, Key>,
        prefix: impl Prefix<Key, Rest>,
    ) -> Result<Rows<'_, T, Rest>> {
        let place = self.place::<T>();
        let index = index.position.map(|at| &T::LAYOUT.indexes[at]);
        let id = index.map_or(place.id, |index| place.indexes[index.name]);
        if let Some(index) = index.filter(|_| self.catalog.is_building(id)) {
            let (table, index) = (T::LAYOUT.name, index.name);
            let message = format!("the index {table}.{index} is still being built");
            return refuse(BUILDING, message);
        }
        let mut tuple = numbered(id);
        prefix.pack_prefix(&mut tuple);
        Ok(Rows::new(self, id, index, tuple))
    }

    /// The time of the command. In a query, that of the newest command.
    #[must_use]
    pub fn now(&self) -> Steady {
        Steady(self.now.steady_ms)
    }

    /// The name of the calling user. Empty without a login, and in a timer.
    #[must_use]
    pub fn caller(&self) -> String {
        self.now.caller.clone().unwrap_or_default()
    }

    /// The full context of the call, including the wall clock, the log index and a seed for random numbers.
    #[must_use]
    pub fn context(&self) -> &Context {
        self.now
    }

    /// The service's quota, and how much of it is used.
    #[must_use]
    pub fn usage(&self) -> Space {
        self.map().usage()
    }

    pub(crate) fn map(&self) -> &Map {
        match &self.access {
            Access::Read(map) => map,
            Access::Write(map) => map,
        }
    }

    pub(crate) fn place<T: Table>(&self) -> &'a Place {
        let listed = self.definition.table(T::LAYOUT.name);
        assert!(
            listed.is_some_and(|table| (table.type_id)() == TypeId::of::<T>()),
            "add `{}` to `#[service(tables(..))]`",
            std::any::type_name::<T>()
        );
        &self.catalog.tables[T::LAYOUT.name]
    }

    fn key_of<T: Table>(&self, key: &impl Prefix<T::Key, ()>) -> Vec<u8> {
        let mut tuple = numbered(self.place::<T>().id);
        key.pack_prefix(&mut tuple);
        tuple
    }

    /// Decodes a stored row, and converts it if it has the table's previous version.
    pub(crate) fn decode<T: Table>(&self, stored: &[u8]) -> T {
        match self.catalog.conversion(T::LAYOUT.name) {
            Some(job) if !row::is_current(T::LAYOUT, stored) => {
                row::parse(&row::convert::<T>(stored, &job.carried).row)
            }
            _ => row::parse(stored),
        }
    }
}

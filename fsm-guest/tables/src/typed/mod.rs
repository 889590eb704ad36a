//! The front end for Rust: tables whose rows are structs. The macros generate the implementations of these traits.

mod ambiguous;
mod applicable;
mod arguments;
mod flattened;
mod former;
mod lost;
mod lost_in_conversion;
mod passed_over;
mod round_trip;
mod rows;
mod strict;
mod watched;

use std::any::Any;
use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeBounds;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::definition::{Layout, Row, RowType, TableInfo};
use crate::failure::MALFORMED;
use crate::key::shown;
use crate::layout::json;
use crate::scan::Scan;
use crate::shape::flattened_names;
use crate::{Db, Parts, Prefix, Result, Tx, refuse, row};
use ambiguous::Marks;
pub use ambiguous::{mark, write_flattened};
pub use arguments::{Outcome, arguments, reply};
pub(crate) use flattened::Caches;
pub use flattened::read_flattened;
pub use former::{Former, Rewriter, WithoutSerialize, may_have_flattened};
pub use round_trip::check_data;
pub(crate) use round_trip::encode_data;
use round_trip::read_back;
pub use rows::{Page, Rows};
pub(crate) use strict::parse_reply;

/// The schema of a type, or a `$ref` to it.
pub fn referenced<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}

/// The schema of a type, never a `$ref`.
pub fn inline<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    T::json_schema(generator)
}

/// The function of a timer.
pub type Timer<T> = fn(&mut Tx<'_>, T) -> Result<()>;

/// The rows of a table. [`#[table]`](crate::table) implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a table",
    note = "write `#[table(NAME)]` above its struct"
)]
pub trait Table: Serialize + DeserializeOwned + JsonSchema + 'static {
    /// The types of the key's fields, as a tuple.
    type Key;
    #[doc(hidden)]
    const LAYOUT: &'static Layout;
    #[doc(hidden)]
    const FORMER: Option<Former<Self>>;
    #[doc(hidden)]
    fn pack_key(&self, key: &mut Vec<u8>);
    /// Appends the row's values for an index. Returns `None` if the row is not in that index.
    #[doc(hidden)]
    fn pack_index(&self, index: usize, values: &mut Vec<u8>) -> Option<()>;
    /// The function of the timer at this position.
    #[doc(hidden)]
    fn timer(index: usize) -> Option<Timer<Self>>;
}

/// Fails unless `T` reads every field of a row, at any depth.
///
/// # Errors
///
/// The message names the field.
pub fn check<T: DeserializeOwned + JsonSchema>(json: &str) -> Result<(), String> {
    strict::parse::<T>(json, true).map(drop)
}

/// Decodes a stored row.
///
/// # Errors
///
/// The message begins with the field that is wrong.
pub fn parse<T: DeserializeOwned + JsonSchema>(json: &[u8]) -> Result<T, String> {
    flattened_names::within::<T, _>(|| {
        serde_json::from_slice(json).map_err(|error| strict::locate::<T>(json, &error))
    })
}

/// The row type of the struct `T`.
struct Typed<T>(PhantomData<fn() -> T>);

/// Describes the table whose rows are `T`.
#[must_use]
pub const fn table_of<T: Table>() -> TableInfo {
    TableInfo {
        layout: T::LAYOUT,
        rows: &Typed::<T>(PhantomData),
    }
}

fn key_of(row: &impl Table) -> Vec<u8> {
    let mut key = Vec::with_capacity(32);
    row.pack_key(&mut key);
    key
}

pub(crate) fn untyped<T: Table>(row: &T) -> Row {
    with_json(row, json(row))
}

fn with_json<T: Table>(row: &T, json: Vec<u8>) -> Row {
    let of_index = |index| {
        let mut values = Vec::new();
        row.pack_index(index, &mut values).map(|()| values)
    };
    Row {
        json,
        key: key_of(row),
        values: (0..T::LAYOUT.indexes.len()).map(of_index).collect(),
    }
}

impl<T: Table> RowType for Typed<T> {
    fn describe(&self, generator: &mut SchemaGenerator) -> Schema {
        referenced::<T>(generator)
    }

    fn describe_former(&self, generator: &mut SchemaGenerator) -> Option<Schema> {
        T::FORMER.map(|former| (former.describe)(generator))
    }

    fn read(&self, json: &[u8]) -> Result<Row, String> {
        parse::<T>(json).map(|row| untyped(&row))
    }

    fn check_read(&self, json: &[u8], read: &Row) -> Result<(), String> {
        lost::expect_none(T::LAYOUT, json, &read.json, &former::rewrite::<T>)
    }

    fn read_strictly(&self, json: &str) -> Result<Row, String> {
        read_back(&strict::parse::<T>(json, false)?)
    }

    fn convert(&self, old: &[u8]) -> Result<Vec<u8>, String> {
        let former = T::FORMER.ok_or("the module has no `from` for the previous version")?;
        former.convert(old)
    }

    fn check_former(&self, json: &str) -> Result<(), String> {
        T::FORMER.map_or(Ok(()), |it| (it.check)(json))
    }

    fn fire(&self, tx: &mut Tx<'_>, index: usize, json: &[u8]) -> Result<()> {
        let function = T::timer(index).expect("the index is a timer");
        function(tx, parse(json).expect("the row was just written"))
    }
}

fn packed<Key, Rest>(prefix: &impl Prefix<Key, Rest>) -> Vec<u8> {
    let mut tuple = Vec::with_capacity(32);
    prefix.pack_prefix(&mut tuple);
    tuple
}

impl Db<'_> {
    /// The row with a key: one value, or a tuple of them.
    #[must_use]
    pub fn get<T: Table>(&self, key: impl Prefix<T::Key, ()>) -> Option<T> {
        self.get_packed(&packed(&key))
    }

    /// As [`get`](Self::get), for a row that has to exist.
    ///
    /// # Errors
    ///
    /// [`NOT_FOUND`](crate::failure::NOT_FOUND).
    pub fn require<T: Table>(&self, key: impl Prefix<T::Key, ()>) -> Result<T> {
        let key = packed(&key);
        match self.get_packed(&key) {
            Some(row) => Ok(row),
            None => row::missing(T::LAYOUT, &key),
        }
    }

    /// The rows whose key begins with a value in a range, in the order of their keys. `..` gives all.
    pub fn range<T: Table<Key: Parts>>(
        &self,
        first: impl RangeBounds<<T::Key as Parts>::First>,
    ) -> Rows<'_, T, T::Key> {
        let table = self.table::<T>();
        Rows::new(Scan::new(self, table, None, self.place(table).id, &[])).range(first)
    }

    /// The rows whose first values in an index are `prefix`, in the order of that index and then of their keys. The prefix
    /// is one value, a tuple of them, or `()` for all rows. `BY_KEY` is the index of the table's own key.
    ///
    /// # Errors
    ///
    /// [`BUILDING`](crate::failure::BUILDING).
    pub fn find<T: Table, Key, Rest>(
        &self,
        index: Index<T, Key>,
        prefix: impl Prefix<Key, Rest>,
    ) -> Result<Rows<'_, T, Rest>> {
        let scan = self.scan(self.table::<T>(), index.position, &packed(&prefix));
        scan.map(Rows::new)
    }

    fn get_packed<T: Table>(&self, key: &[u8]) -> Option<T> {
        let json = self.get_json(self.table::<T>(), key)?;
        Some(row::expect(T::LAYOUT, key, parse(&json)))
    }

    fn table<T: Table>(&self) -> &'static TableInfo {
        let listed = self.definition.table(T::LAYOUT.stored);
        let listed = listed.filter(|table| (table.rows as &dyn Any).is::<Typed<T>>());
        listed.unwrap_or_else(|| {
            panic!(
                "add `{}` to `#[service(tables(..))]`",
                std::any::type_name::<T>()
            )
        })
    }
}

impl Tx<'_> {
    /// Adds a row.
    ///
    /// # Errors
    ///
    /// [`DUPLICATE`](crate::failure::DUPLICATE) if there is one with this key, and those of [`put`](Self::put).
    pub fn insert<T: Table>(&mut self, row: &T) -> Result<()> {
        self.store_typed(row, false)
    }

    /// Adds a row, or replaces the one with its key. Fields that only another version of the service knows are kept.
    ///
    /// # Errors
    ///
    /// [`MALFORMED`] if the row could not be read back, and those of [`store`](Self::store).
    pub fn put<T: Table>(&mut self, row: &T) -> Result<()> {
        self.store_typed(row, true)
    }

    /// Deletes the row with the key of this one, if there is any.
    ///
    /// # Errors
    ///
    /// None. It returns a `Result` so that a command can end with it.
    pub fn delete<T: Table>(&mut self, row: &T) -> Result<()> {
        self.remove(self.table::<T>(), &key_of(row));
        Ok(())
    }

    /// Returns the next number of the counter of the table `T`, starting at 1. If the table's key begins with an integer,
    /// the number is also higher than that of every row.
    pub fn next_id_of<T: Table>(&mut self) -> u64 {
        self.next_id_in(self.table::<T>())
    }

    /// Makes [`next_id_of`](Self::next_id_of) continue after `last`.
    pub fn set_last_id_of<T: Table>(&mut self, last: u64) {
        self.set_last_id_in(self.table::<T>(), last);
    }

    fn store_typed<T: Table>(&mut self, row: &T, replaces: bool) -> Result<()> {
        let table = self.table::<T>();
        match read_back(row) {
            Ok(row) => self.store(table, &row, replaces),
            Err(reason) => {
                let (table, key) = (T::LAYOUT.name, shown(&key_of(row)));
                refuse(
                    MALFORMED,
                    format!("the row {key} of {table} could not be read back: {reason}"),
                )
            }
        }
    }
}

/// An index of the rows `T`, sorted by fields whose types are the tuple `Key`. A table has a constant for each index:
/// `BY_KEY`, and `BY_` followed by the name of the index.
pub struct Index<T, Key> {
    /// `None` for the table's own key.
    position: Option<usize>,
    types: PhantomData<fn(T, Key)>,
}

impl<T, Key> Index<T, Key> {
    #[doc(hidden)]
    #[must_use]
    pub const fn new(position: Option<usize>) -> Self {
        let types = PhantomData;
        Self { position, types }
    }
}

impl<T, Key> fmt::Debug for Index<T, Key> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Index").field(&self.position).finish()
    }
}

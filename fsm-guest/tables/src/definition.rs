//! The descriptions of tables and services that the macros generate.

use std::any::TypeId;
use std::fmt;
use std::marker::PhantomData;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::row::{self, Carried, Values};
use crate::{Db, Result, Tx, timers};

/// Returns the schema of a type.
pub(crate) type Describe = fn(&mut SchemaGenerator) -> Schema;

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
    /// Clears the field of a timer, and returns the timer's function.
    #[doc(hidden)]
    fn disarm(&mut self, index: usize) -> Option<Timer<Self>>;
}

/// The declaration of a table. Fields are listed by their stored names.
#[derive(Debug)]
pub struct Layout {
    /// The name of the table.
    pub name: &'static str,
    /// The version of the table, starting at 1.
    pub version: u32,
    /// The fields of the key.
    pub key: &'static [&'static str],
    /// The indexes, including those of timers.
    pub indexes: &'static [IndexInfo],
    /// Whether each write is an event.
    pub emits_changes: bool,
}

/// The declaration of an index.
#[derive(Debug, Serialize)]
pub struct IndexInfo {
    /// The name of the index.
    #[serde(skip)]
    pub name: &'static str,
    /// The fields that the index sorts by.
    pub fields: &'static [&'static str],
    /// Whether no two rows may have the same values in these fields.
    pub unique: bool,
    /// Whether the index is a timer: its field is a time at which a function is called.
    pub timer: bool,
}

/// How to read rows of the table's previous version.
#[derive(Debug)]
pub struct Former<T> {
    /// The schema of the previous row type.
    pub describe: Describe,
    /// Decodes a row of the previous version, and converts it.
    pub read: fn(&[u8]) -> serde_json::Result<T>,
}

/// A table with its row type erased.
#[derive(Debug)]
pub struct TableInfo {
    pub(crate) layout: &'static Layout,
    pub(crate) type_id: fn() -> TypeId,
    pub(crate) describe: Describe,
    pub(crate) describe_former: Option<Describe>,
    /// Computes a stored row's values for each index.
    pub(crate) values: fn(&Db<'_>, &[u8]) -> Values,
    pub(crate) convert: fn(&[u8], &Carried) -> row::Converted,
    /// Runs a timer for a stored row.
    pub(crate) fire: fn(&mut Tx<'_>, usize, &[u8]),
}

impl TableInfo {
    /// Describes the table whose rows are `T`.
    #[must_use]
    pub const fn of<T: Table>() -> Self {
        Self {
            layout: T::LAYOUT,
            type_id: TypeId::of::<T>,
            describe: referenced::<T>,
            describe_former: match T::FORMER {
                Some(former) => Some(former.describe),
                None => None,
            },
            values: |db, bytes| row::values(&db.decode::<T>(bytes)),
            convert: row::convert::<T>,
            fire: timers::fire::<T>,
        }
    }
}

/// A command or query.
#[derive(Debug)]
pub struct Call<Run> {
    /// The name of the function.
    pub name: &'static str,
    /// The function's documentation.
    pub doc: &'static str,
    /// The schema of the arguments, which are one JSON object.
    pub arguments: Describe,
    /// The schema of the result.
    pub result: Describe,
    /// Parses the JSON arguments, calls the function, and encodes its result as JSON.
    pub run: Run,
}

type Command = Call<fn(&mut Tx<'_>, &str) -> Result<Vec<u8>>>;
type Query = Call<fn(&Db<'_>, &str) -> Result<Vec<u8>>>;

/// The declaration of a service.
#[derive(Debug)]
pub struct Definition {
    /// The name of the service, which must be the same in all versions.
    pub name: &'static str,
    /// The version of the Cargo package.
    pub version: &'static str,
    /// The protocols that the service supports in addition to the protocol of tables.
    pub protocols: &'static [&'static str],
    /// The tables that it uses.
    pub tables: &'static [TableInfo],
    /// The names of the tables that an activation deletes.
    pub dropped: &'static [&'static str],
    /// Its commands.
    pub commands: &'static [Command],
    /// Its queries.
    pub queries: &'static [Query],
    /// Its events by name.
    pub events: &'static [(&'static str, Describe)],
}

impl Definition {
    pub(crate) fn table(&self, name: &str) -> Option<&'static TableInfo> {
        self.tables.iter().find(|table| table.layout.name == name)
    }
}

/// Tables with their commands and queries. [`#[service]`](crate::service) implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a service",
    note = "write `#[service(tables(..))]` above its `impl`"
)]
pub trait Service: 'static {
    #[doc(hidden)]
    const DEFINITION: &'static Definition;
}

/// An index of the rows `T`, sorted by fields whose types are the tuple `Key`. A table has a constant for each index:
/// `BY_KEY`, and `BY_` followed by the name of the index.
pub struct Index<T, Key> {
    /// `None` for the table's own key.
    pub(crate) position: Option<usize>,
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

/// A kind of event whose data is a `T`. A service has a constant for each kind.
#[derive(Debug)]
pub struct Event<T> {
    pub(crate) name: &'static str,
    data: PhantomData<fn(T)>,
}

impl<T> Event<T> {
    #[doc(hidden)]
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        let data = PhantomData;
        Self { name, data }
    }
}

//! What the macros say about tables and services.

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

/// The schema of a type, which may be a reference.
pub fn referenced<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}

/// The schema of a type itself.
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
    /// `None` if the row has no entry.
    #[doc(hidden)]
    fn pack_index(&self, index: usize, values: &mut Vec<u8>) -> Option<()>;
    /// Clears the field of a timer.
    #[doc(hidden)]
    fn disarm(&mut self, index: usize) -> Option<Timer<Self>>;
}

/// A table as it is declared. Fields have their stored names.
#[derive(Debug)]
pub struct Layout {
    /// Its name.
    pub name: &'static str,
    /// From 1.
    pub version: u32,
    /// The fields of the key.
    pub key: &'static [&'static str],
    /// With the timers.
    pub indexes: &'static [IndexInfo],
    /// Whether each write is an event.
    pub emits_changes: bool,
}

/// An index as it is declared.
#[derive(Debug, Serialize)]
pub struct IndexInfo {
    /// Its name.
    #[serde(skip)]
    pub name: &'static str,
    /// What it sorts by.
    pub fields: &'static [&'static str],
    /// Whether two rows must differ in these.
    pub unique: bool,
    /// Whether a function is called at the time in its field.
    pub timer: bool,
}

/// The rows of the version before.
#[derive(Debug)]
pub struct Former<T> {
    /// Their type.
    pub describe: Describe,
    /// Reads one, and converts it.
    pub read: fn(&[u8]) -> serde_json::Result<T>,
}

/// A table without its type.
#[derive(Debug)]
pub struct TableInfo {
    pub(crate) layout: &'static Layout,
    pub(crate) type_id: fn() -> TypeId,
    pub(crate) describe: Describe,
    pub(crate) describe_former: Option<Describe>,
    /// What a stored row has in each index.
    pub(crate) values: fn(&Db<'_>, &[u8]) -> Values,
    pub(crate) convert: fn(&[u8], &Carried) -> row::Converted,
    /// Runs a timer for a stored row.
    pub(crate) fire: fn(&mut Tx<'_>, usize, &[u8]),
}

impl TableInfo {
    /// That of a type.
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
    /// That of its function.
    pub name: &'static str,
    /// The function's documentation.
    pub doc: &'static str,
    /// An object.
    pub arguments: Describe,
    /// What it returns.
    pub result: Describe,
    /// From the arguments as JSON to the result as JSON.
    pub run: Run,
}

type Command = Call<fn(&mut Tx<'_>, &str) -> Result<Vec<u8>>>;
type Query = Call<fn(&Db<'_>, &str) -> Result<Vec<u8>>>;

/// A service as it is declared.
#[derive(Debug)]
pub struct Definition {
    /// All versions have the same.
    pub name: &'static str,
    /// That of its package.
    pub version: &'static str,
    /// Beside that of tables.
    pub protocols: &'static [&'static str],
    /// The tables that it uses.
    pub tables: &'static [TableInfo],
    /// The names of those whose rows are deleted.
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

/// An order of the rows `T`, by fields with the types of the tuple `Key`. A table has a constant for each: `BY_KEY`, and
/// `BY_` with the name of an index.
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

/// A kind of events, whose data is a `T`. A service has a constant for each.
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

//! The description of a service, without Rust types. The macros generate one at compile time. Another front end can build
//! one at run time, and leak it.

use std::any::Any;
use std::fmt;

use schemars::{Schema, SchemaGenerator};
use serde::Serialize;

use crate::end_users::Allowed;
use crate::language::Language;
use crate::{Db, Result, Tx};

/// Returns the JSON Schema of a type. It may refer to definitions that it adds to the generator.
pub type Describe = &'static dyn Fn(&mut SchemaGenerator) -> Schema;

/// A row that its type has accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// A JSON object with all fields, under their declared names.
    pub json: Vec<u8>,
    /// The key, as a tuple.
    pub key: Vec<u8>,
    /// The values for each index of the table, as tuples. `None` if the row is not in the index. An index on a list has one
    /// tuple after the other.
    pub values: Vec<Option<Vec<u8>>>,
}

/// All that the core needs to know about the type of a table's rows. Errors are messages that begin with the field.
pub trait RowType: Any {
    /// The schema of a row.
    fn describe(&self, generator: &mut SchemaGenerator) -> Schema;

    /// The schema of a row of the table's previous version, if this type can convert such rows.
    fn describe_former(&self, generator: &mut SchemaGenerator) -> Option<Schema>;

    /// Reads a JSON object. Accepts fields under their stored names too, and ignores fields that it does not know.
    ///
    /// # Errors
    ///
    /// If the object is not a row of this type.
    fn read(&self, json: &[u8]) -> Result<Row, String>;

    /// Like [`read`](Self::read), for input of an operator. Also refuses unknown fields at any depth.
    ///
    /// # Errors
    ///
    /// If the object is not a row of this type.
    fn read_strictly(&self, json: &str) -> Result<Row, String>;

    /// Converts a row of the table's previous version to a JSON object that [`read`](Self::read) accepts.
    ///
    /// # Errors
    ///
    /// If the object is not a row of the previous version.
    fn convert(&self, json: &[u8]) -> Result<Vec<u8>, String>;

    /// Checks input of an operator before [`convert`](Self::convert).
    ///
    /// # Errors
    ///
    /// If the object has a field, at any depth, that the conversion would ignore.
    fn check_former(&self, json: &str) -> Result<(), String>;

    /// Calls the function of the timer at position `index` with a row whose timer field is already cleared.
    ///
    /// # Errors
    ///
    /// The error that the timer's function returns.
    fn fire(&self, tx: &mut Tx<'_>, index: usize, json: &[u8]) -> Result<()>;

    /// How [`read`](Self::read) derives the values for the index at this position.
    fn index_options(&self, index: usize) -> IndexOptions {
        _ = index;
        IndexOptions::default()
    }
}

/// A declaration, such as an outbox, that stands in for the row type of a table of this crate.
pub(crate) trait BuiltIn: Any {
    const ROWS: &'static dyn RowType;
}

impl<T: BuiltIn> RowType for T {
    fn describe(&self, generator: &mut SchemaGenerator) -> Schema {
        T::ROWS.describe(generator)
    }

    fn describe_former(&self, _: &mut SchemaGenerator) -> Option<Schema> {
        None
    }

    fn read(&self, json: &[u8]) -> Result<Row, String> {
        T::ROWS.read(json)
    }

    fn read_strictly(&self, json: &str) -> Result<Row, String> {
        T::ROWS.read_strictly(json)
    }

    fn convert(&self, json: &[u8]) -> Result<Vec<u8>, String> {
        T::ROWS.convert(json)
    }

    fn check_former(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn fire(&self, tx: &mut Tx<'_>, index: usize, json: &[u8]) -> Result<()> {
        T::ROWS.fire(tx, index, json)
    }
}

/// The declaration of a table. Fields are listed by their declared names.
#[derive(Debug)]
pub struct Layout {
    /// The name of the table.
    pub name: &'static str,
    /// The name under which the rows are stored. It differs from `name` after a rename.
    pub stored: &'static str,
    /// The version of the table, starting at 1.
    pub version: u32,
    /// All fields.
    pub fields: &'static [FieldInfo],
    /// The fields of the key.
    pub key: &'static [&'static str],
    /// The indexes, including those of timers.
    pub indexes: &'static [IndexInfo],
    /// Whether each write is an event.
    pub emits_changes: bool,
}

impl Layout {
    /// The name under which a field is stored.
    pub(crate) fn stored_name<'a>(&self, field: &'a str) -> &'a str {
        let found = self.fields.iter().find(|info| info.name == field);
        found.map_or(field, |info| info.stored)
    }

    /// Whether a field has this declared or stored name.
    pub(crate) fn has_field(&self, name: &str) -> bool {
        let mut fields = self.fields.iter();
        fields.any(|field| field.name == name || field.stored == name)
    }

    pub(crate) fn stored_names(&self, fields: &[&str]) -> Vec<String> {
        let names = fields.iter().map(|field| self.stored_name(field));
        names.map(str::to_owned).collect()
    }

    pub(crate) fn renamed(&self) -> impl Iterator<Item = &FieldInfo> {
        // Comparing the addresses is much faster, and usually enough.
        (self.fields.iter())
            .filter(|info| !std::ptr::eq(info.name, info.stored) && info.name != info.stored)
    }
}

/// The declaration of a field.
#[derive(Debug)]
pub struct FieldInfo {
    /// The name of the field.
    pub name: &'static str,
    /// The name under which the field is stored. It differs from `name` after a rename.
    pub stored: &'static str,
    /// The type as the author wrote it. Two types with one schema can still accept different values, so a change of this
    /// text makes an activation more careful.
    pub type_name: &'static str,
}

impl FieldInfo {
    pub(crate) fn is_builtin(&self) -> bool {
        is_builtin(self.type_name)
    }
}

/// Whether a type name consists of types whose schemas tell all that they demand of a value.
pub(crate) fn is_builtin(type_name: &str) -> bool {
    const NAMES: &str = "Option Vec String bool Steady Timestamp Decimal Uuid Bytes Finite \
                         u8 u16 u32 u64 u128 i8 i16 i32 i64 i128";
    let mut words = type_name.split(|char: char| !char.is_alphanumeric() && char != '_');
    words.all(|word| word.is_empty() || NAMES.split(' ').any(|name| name == word))
}

/// The declaration of an index.
#[derive(Debug, Serialize)]
pub struct IndexInfo {
    /// The name of the index.
    #[serde(skip)]
    pub name: &'static str,
    /// The name under which the index is stored. It differs from `name` after a rename of its field.
    #[serde(skip)]
    pub stored: &'static str,
    /// The fields that the index sorts by.
    pub fields: &'static [&'static str],
    /// Whether no two rows may have the same values in these fields.
    pub unique: bool,
    /// Whether the index is a timer: its field is a time at which a function is called.
    pub timer: bool,
}

/// The options of an index that its [`IndexInfo`] does not have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct IndexOptions {
    /// Whether a row whose first field is null has an entry.
    pub nulls: bool,
    /// Whether one field is a list, with an entry for each item.
    pub has_list: bool,
}

/// A table.
pub struct TableInfo {
    /// Its key and indexes.
    pub layout: &'static Layout,
    /// The type of its rows.
    pub rows: &'static dyn RowType,
}

/// A command or query.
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

/// A command.
pub type Command = Call<&'static dyn Fn(&mut Tx<'_>, &str) -> Result<Vec<u8>>>;

/// A query.
pub type Query = Call<&'static dyn Fn(&Db<'_>, &str) -> Result<Vec<u8>>>;

/// A function that rkv calls without arguments.
pub type Routine = &'static dyn Fn(&mut Tx<'_>) -> Result<()>;

/// The declaration of a service.
pub struct Definition {
    /// The name of the service, which must be the same in all versions.
    pub name: &'static str,
    /// The version of the service.
    pub version: &'static str,
    /// The language for messages to its author.
    pub language: Language,
    /// The protocols that the service supports in addition to the protocols of tables.
    pub protocols: &'static [&'static str],
    /// The tables that it uses.
    pub tables: &'static [TableInfo],
    /// The tables that an activation deletes, by their latest or their stored names.
    pub dropped: &'static [&'static str],
    /// Its commands.
    pub commands: &'static [Command],
    /// Its queries.
    pub queries: &'static [Query],
    /// Its events by name.
    pub events: &'static [(&'static str, Describe)],
}

impl Definition {
    /// The table whose rows are stored under this name.
    pub(crate) fn table(&self, stored: &str) -> Option<&'static TableInfo> {
        self.tables
            .iter()
            .find(|table| table.layout.stored == stored)
    }
}

/// Tables with their commands and queries. [`#[service]`](crate::service) implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a service",
    note = "write `#[service(tables(..))]` above its `impl`"
)]
pub trait Service: 'static {
    /// The declaration, which must be the same at every call.
    fn definition() -> &'static Definition;

    /// The function that runs once for each machine, in the first activation of a version that has one.
    #[must_use]
    fn init() -> Option<Routine> {
        None
    }

    /// The commands and queries that end users or visitors may call.
    #[must_use]
    fn allowed() -> Allowed {
        &[]
    }
}

impl fmt::Debug for TableInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TableInfo").field(&self.layout.name).finish()
    }
}

impl<Run> fmt::Debug for Call<Run> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Call").field(&self.name).finish()
    }
}

impl fmt::Debug for Definition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Definition").field(&self.name).finish()
    }
}

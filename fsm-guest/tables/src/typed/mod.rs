//! Converts between Rust types and the JSON of rows, arguments and messages. The macros generate the implementations of these traits.

mod arguments;
mod exact;
mod former;
mod input;
pub(crate) mod marks;
mod round_trip;

use std::marker::PhantomData;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::definition::{IndexOptions, Layout, Row, RowType, TableInfo};
use crate::layout::json;
use crate::text::{brief, without_position};
use crate::{Result, Tx};
pub use arguments::{Outcome, arguments, reply};
pub use exact::{FieldOf, Inexact};
pub use former::{Checker, Former, WithoutSerialize};
pub use input::{check_data, parse_message};
pub(crate) use round_trip::{encode_data, read_back};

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
    /// For each index. May be shorter.
    #[doc(hidden)]
    const INDEX_OPTIONS: &'static [IndexOptions] = &[];
    /// Whether every row is read back as it was written.
    #[doc(hidden)]
    const IS_EXACT: bool = false;
    #[doc(hidden)]
    fn pack_key(&self, key: &mut Vec<u8>);
    /// Appends the row's values for an index. Returns `None` if the row is not in that index.
    #[doc(hidden)]
    fn pack_index(&self, index: usize, values: &mut Vec<u8>) -> Option<()>;
    /// The function of the timer at this position.
    #[doc(hidden)]
    fn timer(index: usize) -> Option<Timer<Self>>;
}

/// Decodes a stored row.
///
/// # Errors
///
/// The message begins with the field that is wrong.
pub fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, String> {
    // `from_slice` would check each name and each string by itself.
    let text = str::from_utf8(json).map_err(|error| error.to_string())?;
    serde_json::from_str(text).map_err(|error| locate::<T>(json, &error))
}

/// Parses `json` again, to prefix the message of `error` with the path of the field.
fn locate<T: DeserializeOwned>(json: &[u8], error: &serde_json::Error) -> String {
    let reader = &mut serde_json::Deserializer::from_slice(json);
    let located = serde_path_to_error::deserialize::<_, T>(reader).err();
    let reason = located.map_or_else(|| error.to_string(), |located| located.to_string());
    let reason = without_position(&reason);
    // The path of a deeply nested value would leave no room for the cause.
    match reason.split_once(": ") {
        Some((path, cause)) => brief(&format!("{path:.80}: {cause}")),
        None => brief(reason),
    }
}

/// The row type of the struct `T`.
pub(crate) struct Typed<T>(PhantomData<fn() -> T>);

/// Describes the table whose rows are `T`.
#[must_use]
pub const fn table_of<T: Table>() -> TableInfo {
    TableInfo {
        layout: T::LAYOUT,
        rows: &Typed::<T>(PhantomData),
    }
}

pub(crate) fn key_of(row: &impl Table) -> Vec<u8> {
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

    fn read_strictly(&self, json: &str) -> Result<Row, String> {
        read_back(&input::parse_strictly::<T>(json, true)?)
    }

    fn convert(&self, old: &[u8]) -> Result<Vec<u8>, String> {
        let former = T::FORMER.ok_or("the module has no `from` for the previous version")?;
        former.convert(old)
    }

    fn check_former(&self, json: &str) -> Result<(), String> {
        T::FORMER.map_or(Ok(()), |former| (former.check)(json))
    }

    fn fire(&self, tx: &mut Tx<'_>, index: usize, json: &[u8]) -> Result<()> {
        let function = T::timer(index).expect("the index is a timer");
        function(tx, parse(json).expect("the row was just written"))
    }

    fn index_options(&self, index: usize) -> IndexOptions {
        T::INDEX_OPTIONS.get(index).copied().unwrap_or_default()
    }
}

//! Lets a schema refer to a function that reads a value with the real type. A schema alone cannot show which variant of an untagged
//! enum reads a value, or whether a flattened `Option` does.

use std::any::type_name;
use std::cell::RefCell;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use super::flattened_names;

/// The keyword for the name of the reader of a variant.
const VARIANT: &str = "x-note variant";

/// Returns whether the variant, or the content of the `Option`, reads the value.
pub(crate) type Reader = fn(&Value) -> bool;

thread_local! {
    static READERS: RefCell<BTreeMap<String, Reader>> = const { RefCell::new(BTreeMap::new()) };
}

pub(crate) fn register(name: &str, reader: Reader) {
    READERS.with_borrow_mut(|all| all.insert(name.to_owned(), reader));
}

/// The reader whose name is in a note.
pub(crate) fn named(note: &Value) -> Option<Reader> {
    READERS.with_borrow(|all| all.get(note.as_str()?).copied())
}

/// Call this after each call of the service, as [`flattened_names::forget`].
pub(crate) fn forget() {
    READERS.take();
}

/// Only the variants with fields of an untagged `#[data]` enum without generic parameters have a reader.
pub(crate) fn of_variant(schema: &Value) -> Option<Reader> {
    named(&schema[VARIANT])
}

/// Registers the reader of a variant of the enum `T`, and returns the note for the schema of that variant.
#[must_use]
pub fn variant_note<T>(variant: &str, reader: Reader) -> String {
    let name = format!("{}::{variant}", type_name::<T>());
    register(&name, reader);
    name
}

/// Reads an enum for the reader of one of its variants.
#[must_use]
pub fn read_variant<T: Deserialize<'static> + JsonSchema>(value: &Value) -> Option<T> {
    flattened_names::within::<T, _>(|| T::deserialize(value.clone()).ok())
}

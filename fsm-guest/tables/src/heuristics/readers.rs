//! Lets a schema refer to a function that reads a value with the real type. A schema alone cannot show which variant of an untagged
//! enum reads a value, or whether a flattened `Option` does.

use std::any::type_name;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Deserialize;
use serde_json::Value;

use super::flattened_names::{self, Names};
use crate::json_schema::{Types, entries, is_untagged_enum, items, parts, schema_of_any_name};
use crate::members::member_text;

/// The keyword for the name of the reader of a variant.
const VARIANT: &str = "x-note variant";

/// Returns whether the variant, or the content of the `Option`, reads a text from [`input`].
pub(crate) type Reader = fn(&str) -> bool;

/// A schema, and the types that it refers to.
pub(crate) struct Generated {
    pub(crate) root: Value,
    pub(crate) types: Types,
    names: OnceCell<Names>,
    has_flattened_map: OnceCell<bool>,
    has_untagged_enum: OnceCell<bool>,
}

impl Generated {
    pub(crate) fn names(&self) -> &Names {
        self.names
            .get_or_init(|| Names::in_schema(&self.root, &self.types))
    }

    /// Whether an object at any depth may have both declared fields and members of any name.
    pub(crate) fn has_flattened_map(&self) -> bool {
        let mut all = self.types.values().chain([&self.root]);
        *self
            .has_flattened_map
            .get_or_init(|| all.any(has_flattened_map))
    }

    /// Whether a value at any depth may be an untagged enum.
    pub(crate) fn has_untagged_enum(&self) -> bool {
        let find = || {
            parts(&self.root, &self.types)
                .into_iter()
                .any(is_untagged_enum)
        };
        *self.has_untagged_enum.get_or_init(find)
    }
}

fn has_flattened_map(schema: &Value) -> bool {
    const FIELDS: [&str; 4] = ["properties", "allOf", "anyOf", "oneOf"];
    let has_fields = || FIELDS.iter().any(|it| schema.get(it).is_some());
    let mut parts = items(schema).chain(entries(schema).map(|it| it.1));
    (schema.is_object() && has_fields() && schema_of_any_name(schema).is_some())
        || parts.any(has_flattened_map)
}

thread_local! {
    static READERS: RefCell<BTreeMap<String, Reader>> = const { RefCell::new(BTreeMap::new()) };
    /// By the address of the function that describes the type. One call can check a thousand replies or rows.
    static SCHEMAS: RefCell<BTreeMap<usize, Rc<Generated>>> = const { RefCell::new(BTreeMap::new()) };
}

/// The schema of a type. The readers of its variants are registered.
pub(crate) fn schema(describe: fn(&mut SchemaGenerator) -> Schema) -> Rc<Generated> {
    let address = describe as usize;
    SCHEMAS
        .with_borrow(|all| all.get(&address).cloned())
        .unwrap_or_else(|| {
            let mut generator = SchemaGenerator::default();
            let generated = Rc::new(Generated {
                root: describe(&mut generator).to_value(),
                types: generator.take_definitions(false),
                names: OnceCell::new(),
                has_flattened_map: OnceCell::new(),
                has_untagged_enum: OnceCell::new(),
            });
            SCHEMAS.with_borrow_mut(|all| all.insert(address, Rc::clone(&generated)));
            generated
        })
}

/// The JSON of a value, without its own members that are not wanted. Scalars come first in each object: a recursive untagged enum needs
/// exponential time if its variants fail only after they have read the nested values.
pub(crate) fn input(value: &Value, is_wanted: &dyn Fn(&str) -> bool) -> String {
    let whole = |it| input(it, &|_| true);
    match value {
        Value::Array(all) => format!("[{}]", Vec::from_iter(all.iter().map(whole)).join(",")),
        Value::Object(all) => {
            let mut members: Vec<_> = all.iter().filter(|it| is_wanted(it.0)).collect();
            members.sort_by_key(|it| it.1.is_object() || it.1.is_array());
            let members = members.iter().map(|it| member_text(it.0, &whole(it.1)));
            format!("{{{}}}", Vec::from_iter(members).join(","))
        }
        scalar => scalar.to_string(),
    }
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
    SCHEMAS.take();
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
pub fn read_variant<T: Deserialize<'static> + JsonSchema>(json: &str) -> Option<T> {
    // This deserializer lends nothing, so it serves a type with any lifetime.
    let from = &mut serde_json::Deserializer::from_reader(json.as_bytes());
    flattened_names::within::<T, _>(|| T::deserialize(from).ok())
}

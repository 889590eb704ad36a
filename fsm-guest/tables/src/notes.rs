//! The facts that `#[data]` adds to a schema for the activation, under keywords such as `x-note type Contact.email`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::Deref;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::json_schema::{
    ALIASES, Types, constants, entries, is_untagged_enum, items, parts, referred,
};

const PREFIX: &str = "x-note ";

/// The keyword for the default of a field in a tuple or with `skip_serializing_if`, which schemars leaves out.
pub(crate) const DEFAULT: &str = "x-note default";

/// Each `#[data]` or `#[table]` type has this keyword.
const DATA: &str = "x-note data";

/// The keyword of a type with an attribute of serde whose effect its schema does not show.
const CUSTOM: &str = "x-note custom";

/// The keyword of a type with a flattened field.
const FLATTENS: &str = "x-note flattens";

/// The keyword of the first variant of an untagged enum that [marks](crate::typed::marks) its variant. `#[serde(flatten)]` can
/// separate the variants from the other keywords of their enum.
const MARKED: &str = "x-note marked";

/// Notes by the names of their fields.
pub(crate) type Notes = BTreeMap<String, String>;

/// The variants of enums, by the names of the enums.
pub(crate) type MapKeys = BTreeMap<String, BTreeSet<String>>;

/// The types of the fields in the parts of a schema.
pub(crate) fn field_types(parts: &[&Value]) -> Notes {
    let note = |(name, value): (&str, &Value)| {
        Some((
            name.strip_prefix("type ")?.to_owned(),
            value.as_str()?.to_owned(),
        ))
    };
    all(parts).filter_map(note).collect()
}

/// Whether a type can drop or change a value in a way that its schema does not show, apart from the types that it refers to.
pub(crate) fn is_custom_itself(schema: &Value) -> bool {
    let of_keys = all(std::slice::from_ref(&schema)).flat_map(|(_, note)| items(note));
    schema[DATA] != true || of_keys.chain([schema]).any(|part| part[CUSTOM] == true)
}

/// Whether a schema has, at any depth, a type for which [`is_custom_itself`] holds.
pub(crate) fn is_custom(schema: &Value, types: &Types) -> bool {
    parts(schema, types).into_iter().any(|part| {
        part[CUSTOM] == true || referred(part, types).is_some_and(|(_, own)| is_custom_itself(own))
    })
}

/// Whether one of the parts of a schema has a flattened field.
pub(crate) fn flattens(parts: &[&Value]) -> bool {
    parts.iter().any(|part| part[FLATTENS] == true)
}

/// Whether one of the parts of a schema is an untagged enum whose variant a write cannot see.
pub(crate) fn has_unmarked_enum(parts: &[&Value]) -> bool {
    let is_unmarked = |part: &&Value| is_untagged_enum(part) && part["anyOf"][0][MARKED] != true;
    parts.iter().any(is_unmarked)
}

/// Notes in the schema of an untagged enum that the enum marks its variant.
pub fn note_marked(schema: &mut Schema) {
    let first = schema.pointer_mut("/anyOf/0");
    if let Some(first) = first.and_then(|first| <&mut Schema>::try_from(first).ok()) {
        first.insert(MARKED.to_owned(), true.into());
    }
}

/// The enums that are keys of the maps in the parts of a schema.
pub(crate) fn map_keys(parts: &[&Value]) -> MapKeys {
    let lists = all(parts).filter(|it| it.0.starts_with("keys"));
    let enums = lists
        .flat_map(|it| items(it.1))
        .filter_map(|it| Deserialize::deserialize(it).ok());
    enums
        .filter(|it: &(String, BTreeSet<String>)| !it.1.is_empty())
        .collect()
}

/// The notes in the parts of a schema, without their prefix.
fn all<'a>(parts: &[&'a Value]) -> impl Iterator<Item = (&'a str, &'a Value)> {
    let keywords = parts.iter().flat_map(|part| entries(part));
    keywords.filter_map(|(keyword, value)| Some((keyword.strip_prefix(PREFIX)?, value)))
}

/// The name of `K`, and if it is an enum, the names and aliases of its variants.
#[must_use]
pub fn key_names<K: JsonSchema>() -> Value {
    let mut generator = SchemaGenerator::default();
    let schema = K::json_schema(&mut generator).to_value();
    let schema = referred(&schema, generator.definitions()).map_or(&schema, |it| it.1);
    let names =
        items(&schema["oneOf"]).flat_map(|it| constants(it).into_iter().chain(items(&it[ALIASES])));
    let names: Vec<_> = names.chain(items(&schema["enum"])).collect();
    json!([K::schema_name(), names])
}

/// The schema of the keys of a map, which the schema of the map lacks. A named type may read two keys as one.
#[must_use]
pub fn key_schema<K: JsonSchema>() -> Value {
    let schema = K::json_schema(&mut SchemaGenerator::default());
    json!({ CUSTOM: !K::inline_schema(), "schema": schema })
}

/// Removes the notes from a schema that clients will see.
pub(crate) fn remove(schema: &mut Schema) {
    if let Some(keywords) = schema.as_object_mut() {
        keywords.retain(|keyword, _| !keyword.starts_with(PREFIX));
    }
}

/// A default for a note, which is JSON. A field with `#[serde(with)]` may have a type without `Serialize`: the call of `text`
/// then reaches [`Printed`], and without `Debug` [`Unwritable`]. The field's own serializer is not used, because it may panic
/// on a value that is always skipped.
#[derive(Debug)]
pub struct Noted<T>(Printed<T>);

impl<T> Noted<T> {
    /// `source` names the function that has returned `value`, as JSON.
    pub fn new(value: T, source: &'static str) -> Self {
        Self(Printed(value, Unwritable(source)))
    }
}

impl<T: Serialize> Noted<T> {
    /// The default.
    pub fn text(&self) -> Option<String> {
        serde_json::to_string(&self.0.0).ok()
    }
}

impl<T> Deref for Noted<T> {
    type Target = Printed<T>;

    fn deref(&self) -> &Printed<T> {
        &self.0
    }
}

/// A default that cannot be written as JSON.
#[derive(Debug)]
pub struct Printed<T>(T, Unwritable);

impl<T: Debug> Printed<T> {
    /// The default as `Debug` prints it.
    pub fn text(&self) -> String {
        Value::from(format!("{:?}", self.0)).to_string()
    }
}

impl<T> Deref for Printed<T> {
    type Target = Unwritable;

    fn deref(&self) -> &Unwritable {
        &self.1
    }
}

/// A default that cannot be printed either.
#[derive(Debug)]
pub struct Unwritable(&'static str);

impl Unwritable {
    /// The name of the function that returns the default.
    #[must_use]
    pub fn text(&self) -> &'static str {
        self.0
    }
}

/// Adds the list of names that an enum without fields would have without its aliases. schemars takes the keys of a map
/// from that list, and stored maps were described with it.
pub fn list_variants(schema: &mut Schema) {
    let variants = || items(&schema.as_value()["oneOf"]);
    let is_plain = |it: &Value| {
        entries(it)
            .all(|(keyword, _)| ["type", "enum", "const", ALIASES].contains(&keyword.as_str()))
    };
    if variants().next().is_some() && variants().all(|it| it["type"] == "string" && is_plain(it)) {
        let names = variants().flat_map(constants).cloned().collect();
        schema.insert("type".to_owned(), "string".into());
        schema.insert("enum".to_owned(), names);
    }
}

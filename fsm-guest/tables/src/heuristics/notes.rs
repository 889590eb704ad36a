//! The facts that `#[data]` adds to a schema for the activation, under keywords such as `x-note type Contact.email`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::Deref;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::untagged;
use crate::json_schema::{ALIASES, constants, entries, items, referred};

const PREFIX: &str = "x-note ";

/// The keyword for the default of a field in a tuple or with `skip_serializing_if`, which schemars leaves out.
pub(crate) const DEFAULT: &str = "x-note default";

/// The keyword for a field that serde requires even if it is an `Option`.
pub(crate) const REQUIRED: &str = "x-note required";

/// The keyword for a field with its own deserializer, if the field is not [`REQUIRED`].
pub(crate) const DESERIALIZER: &str = "x-note deserializer";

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

/// The names under which serde reads the field `name` of the struct or variant `owner`, apart from the effect of `rename_all`.
pub(super) fn serde_names<'a>(schema: &'a Value, owner: &str, name: &'a str) -> Vec<&'a str> {
    match schema.get(format!("{PREFIX}names {owner}.{name}")) {
        Some(noted) => items(noted).filter_map(Value::as_str).collect(),
        None => vec![name.trim_start_matches("r#")],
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
pub(super) fn all<'a>(parts: &[&'a Value]) -> impl Iterator<Item = (&'a str, &'a Value)> {
    let keywords = parts.iter().flat_map(|it| entries(it));
    keywords.filter_map(|(keyword, value)| Some((keyword.strip_prefix(PREFIX)?, value)))
}

/// The name of `K`, and if it is an enum, the names and aliases of its variants. An ambiguous untagged enum gives a note.
#[must_use]
pub fn key_names<K: JsonSchema>() -> Value {
    let mut generator = SchemaGenerator::default();
    let schema = K::json_schema(&mut generator).to_value();
    let schema = referred(&schema, generator.definitions()).map_or(&schema, |it| it.1);
    if untagged::is_ambiguous(schema, generator.definitions()) {
        return json!({ untagged::KEY: K::schema_name() });
    }
    let names =
        items(&schema["oneOf"]).flat_map(|it| constants(it).into_iter().chain(items(&it[ALIASES])));
    let names: Vec<_> = names.chain(items(&schema["enum"])).collect();
    json!([K::schema_name(), names])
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

//! The facts that `#[data]` adds to a schema for the activation, under keywords such as `x-note type Contact.email`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use schemars::Schema;
use serde::Serialize;
use serde_json::Value;

use super::{ALIASES, Types, entries, items, referred};

const PREFIX: &str = "x-note ";

/// The keyword for the default of a field in a tuple or with `skip_serializing_if`, which schemars leaves out.
pub(super) const DEFAULT: &str = "x-note default";

/// Notes by the names of their fields.
pub(crate) type Notes = BTreeMap<String, String>;

/// The types of the fields in a schema at any depth.
pub(super) fn field_types(schema: &Value, types: &Types) -> Notes {
    let note = |(keyword, value): (&String, &Value)| {
        let name = keyword.strip_prefix(PREFIX)?.strip_prefix("type ")?;
        Some((name.to_owned(), value.as_str()?.to_owned()))
    };
    let (mut found, mut visited, mut unread) = (Notes::new(), BTreeSet::new(), vec![schema]);
    while let Some(schema) = unread.pop() {
        found.extend(entries(schema).filter_map(note));
        unread.extend(items(schema).chain(entries(schema).map(|it| it.1)));
        let target = referred(schema, types).filter(|it| visited.insert(it.0));
        unread.extend(target.map(|it| it.1));
    }
    found
}

/// Removes the notes from a schema that clients will see.
pub(crate) fn remove(schema: &mut Schema) {
    if let Some(keywords) = schema.as_object_mut() {
        keywords.retain(|keyword, _| !keyword.starts_with(PREFIX));
    }
}

/// A default for a note. A field with `#[serde(with)]` may have a type without `Serialize`: the call of `text` then
/// reaches [`Unwritable`]. The field's own serializer is not used, because it may panic on a value that is always skipped.
#[derive(Debug)]
pub struct Noted<T>(pub T);

impl<T: Serialize> Noted<T> {
    /// The default as JSON.
    pub fn text(&self) -> Option<String> {
        serde_json::to_string(&self.0).ok()
    }
}

impl<T> Deref for Noted<T> {
    type Target = Unwritable;

    fn deref(&self) -> &Unwritable {
        &Unwritable
    }
}

/// A default that cannot be written as JSON.
#[derive(Debug)]
pub struct Unwritable;

impl Unwritable {
    /// Always `None`.
    pub fn text(&self) -> Option<String> {
        None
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
        let names = variants().flat_map(|it| items(&it["enum"]).chain(it.get("const")));
        let names = names.cloned().collect();
        schema.insert("type".to_owned(), "string".into());
        schema.insert("enum".to_owned(), names);
    }
}

//! Flattened `Option`s. The schema shows their fields as optional, but if serde cannot read one of them, or misses a required one,
//! it reads `None` and drops all of them without an error.

use std::cell::Cell;
use std::collections::BTreeMap;

use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Field, Form, entries, items, notes, referred};
use crate::definition::is_builtin;

/// The fields of the struct in a flattened `Option`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Flattened {
    all: Vec<String>,
    required: Vec<String>,
    /// The types of the fields, by their names in Rust.
    types: notes::Notes,
}

/// The note for a flattened field of the type `T`. Null unless `T` is an `Option`.
#[must_use]
pub fn flattened_fields<T: JsonSchema>() -> Value {
    thread_local! {
        /// `T` can contain the type whose schema needs this note.
        static IS_NESTED: Cell<bool> = const { Cell::new(false) };
    }
    if IS_NESTED.replace(true) {
        return Value::Null;
    }
    let mut generator = SchemaGenerator::default();
    let option = T::json_schema(&mut generator).to_value();
    IS_NESTED.set(false);
    let content = referred(&option["anyOf"][0], generator.definitions());
    let Some((_, schema)) = content.filter(|_| option["anyOf"][1]["type"] == "null") else {
        return Value::Null;
    };
    let fields = || entries(&schema["properties"]);
    let required = fields().filter(|(name, field)| {
        field[notes::REQUIRED] == true || items(&schema["required"]).any(|it| it == *name)
    });
    let types = notes::field_types(&[schema]);
    let types = types
        .iter()
        .filter_map(|(name, it)| Some((name.rsplit_once('.')?.1, it)));
    json!({
        "types": types.collect::<BTreeMap<_, _>>(),
        "all": fields().map(|it| it.0).collect::<Vec<_>>(),
        "required": required.map(|it| it.0).collect::<Vec<_>>(),
    })
}

impl Flattened {
    /// The flattened `Option`s in the parts of a schema.
    pub(crate) fn in_parts(parts: &[&Value]) -> Vec<Self> {
        let notes = notes::all(parts).filter(|it| it.0.starts_with("flattened "));
        notes
            .filter_map(|it| Self::deserialize(it.1).ok())
            .collect()
    }

    /// Describes a stored field that this `Option` would drop. `was_declared` tells the fields of the stored object, and `former`
    /// has the flattened `Option`s of the module that has written it.
    pub(crate) fn loss(
        &self,
        was_declared: impl Fn(&str) -> bool,
        former: &[Self],
    ) -> Option<String> {
        if former.contains(self) {
            return None;
        }
        let mut stored = self.all.iter().filter(|it| was_declared(it));
        stored.find_map(|stored| {
            let is_own = |it: &&Self| it.all.contains(stored) && it.all.iter().all(|it| was_declared(it));
            let own = former.iter().find(is_own);
            let may_lack = |name: &&String| {
                !was_declared(name) || own.is_some_and(|it| !it.required.contains(name))
            };
            let mut others = self.required.iter().filter(|it| *it != stored);
            let Some(added) = others.find(may_lack) else {
                return self.retyped(own?);
            };
            Some(format!("a flattened `Option` would lose `{stored}`, because it needs a default for `{added}`"))
        })
    }

    /// A type of the author can be stricter than its schema. Reading the stored values would not show that here.
    fn retyped(&self, old: &Self) -> Option<String> {
        self.types.iter().find_map(|(name, new)| {
            let old = old.types.get(name)?;
            let new = own_types(new).find(|new| own_types(old).all(|old| old != *new))?;
            Some(format!(
                "a flattened `Option` would be `None` wherever `{name}` is no valid `{new}` (its stored type is `{old}`)"
            ))
        })
    }
}

/// The author's types in the name of a type, without their modules.
fn own_types(name: &str) -> impl Iterator<Item = &str> {
    let paths = name.split(|it: char| !it.is_alphanumeric() && !"_:".contains(it));
    let names = paths.filter_map(|it| it.rsplit(':').next());
    names.filter(|it| !is_builtin(it))
}

impl Field {
    /// If a flattened `Option` of this field could drop values of `old`, the cause as text.
    pub(crate) fn flattened_loss(&self, old: &Self) -> Option<String> {
        let has = |form: &Form, name: &str| form.parts.contains_key(&format!("properties/{name}"));
        self.flattened.iter().find_map(|option| {
            let in_form = |new: &Form, stored: &Form| {
                let is_here = option.all.iter().all(|it| has(new, it));
                is_here.then(|| option.loss(|it| has(stored, it), &old.flattened))?
            };
            self.shape.find_change(&old.shape, &in_form)
        })
    }
}

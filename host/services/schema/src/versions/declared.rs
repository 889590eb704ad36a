//! Compares JSON of two versions of a service, apart from the renames and the new or removed fields that they declare.
//!
//! Many results have no declared type, so a change is recognised by the names alone, wherever they appear.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::Mismatch;
use crate::Schema;

/// Stands for a member or an item that does not exist.
const NOTHING: &str = "nothing";

#[derive(Debug, Default)]
pub(super) struct Declared {
    /// The new names of tables, fields and variants, by their old names.
    renamed: BTreeMap<String, BTreeSet<String>>,
    added: BTreeSet<String>,
    removed: BTreeSet<String>,
}

/// Visits each object of a schema, with the name under which its parent has it.
fn walk<'a>(name: &'a str, value: &'a Value, visit: &mut impl FnMut(&'a str, &'a Value)) {
    for item in value.as_array().into_iter().flatten() {
        walk("", item, visit);
    }
    if let Some(members) = value.as_object() {
        visit(name, value);
        for (name, member) in members {
            walk(name, member, visit);
        }
    }
}

fn properties(schema: &Value) -> impl Iterator<Item = (&String, &Value)> {
    schema["properties"].as_object().into_iter().flatten()
}

impl Declared {
    pub(super) fn between(old: &Schema, new: &Schema) -> Self {
        let mut declared = Self::default();
        let mut surplus = BTreeMap::<String, i64>::new();
        for (schema, weight) in [(old, -1), (new, 1)] {
            let document = serde_json::to_value(schema).unwrap_or_default();
            walk("", &document, &mut |name, part| {
                for (field, _) in properties(part) {
                    *surplus.entry(field.clone()).or_default() += weight;
                }
                declared.note_aliases(name, part, weight > 0);
            });
        }
        let added = surplus.into_iter().filter(|(_, count)| *count > 0);
        declared.added.extend(added.map(|(field, _)| field));
        for (name, table) in &old.tables {
            let mut tables = new.tables.iter();
            let found = tables
                .find(|(new_name, new_table)| new_table.stored(new_name) == table.stored(name));
            let Some((new_name, new_table)) = found else {
                continue;
            };
            declared.rename(name, new_name);
            let columns = new.columns_of(new_table);
            for column in old.columns_of(table) {
                let stored = table.stored_field(column.name);
                match (columns.iter()).find(|column| new_table.stored_field(column.name) == stored)
                {
                    Some(same) => declared.rename(column.name, same.name),
                    None => drop(declared.removed.insert(column.name.to_owned())),
                }
            }
        }
        declared
    }

    fn rename(&mut self, old: &str, new: &str) {
        if old != new {
            let names = self.renamed.entry(old.to_owned()).or_default();
            names.insert(new.to_owned());
        }
    }

    /// `part` describes the field `name`, or a variant: a text, an object with a tag, or an object with one member.
    fn note_aliases(&mut self, name: &str, part: &Value, is_new: bool) {
        let aliases = part["x-aliases"].as_array().into_iter().flatten();
        for alias in aliases.filter_map(Value::as_str) {
            let tags = properties(part).map(|(_, property)| &property["enum"][0]);
            let variants = tags.chain([&part["enum"][0], &part["required"][0]]);
            let names: Vec<&str> = match name {
                "" => variants.filter_map(Value::as_str).collect(),
                field => vec![field],
            };
            for name in names {
                if is_new {
                    self.rename(alias, name)
                } else {
                    self.rename(name, alias)
                }
            }
        }
    }

    pub(super) fn is_same_name(&self, old: &str, new: &str) -> bool {
        old == new
            || self
                .renamed
                .get(old)
                .is_some_and(|names| names.contains(new))
    }

    /// The first difference. Its place is a path such as `.items[0].total`.
    pub(super) fn compare(&self, old: &Value, new: &Value) -> Option<Mismatch> {
        let is_same = match (old, new) {
            (Value::Object(old), Value::Object(new)) => return self.compare_members(old, new),
            (Value::Array(old), Value::Array(new)) => {
                return (0..old.len().max(new.len())).find_map(|at| {
                    let found = self.compare_optional(old.get(at), new.get(at))?;
                    Some(found.within(format_args!("[{at}]")))
                });
            }
            (Value::String(old), Value::String(new)) => self.is_same_name(old, new),
            // Rust writes 1.0 where TypeScript writes 1.
            (Value::Number(old), Value::Number(new)) if old.is_f64() || new.is_f64() => {
                old.as_f64() == new.as_f64()
            }
            _ => old == new,
        };
        (!is_same).then(|| Mismatch::of(old.to_string(), new.to_string()))
    }

    fn compare_optional(&self, old: Option<&Value>, new: Option<&Value>) -> Option<Mismatch> {
        let text = |value: Option<&Value>| value.map_or(NOTHING.to_owned(), Value::to_string);
        match old.zip(new) {
            Some((old, new)) => self.compare(old, new),
            None => Some(Mismatch::of(text(old), text(new))),
        }
    }

    fn compare_members(
        &self,
        old: &Map<String, Value>,
        new: &Map<String, Value>,
    ) -> Option<Mismatch> {
        let mut unmatched: BTreeSet<&String> = new.keys().collect();
        for (name, value) in old {
            let renamed = self.renamed.get(name).into_iter().flatten();
            let mut names = std::iter::once(name).chain(renamed);
            let same = names.find_map(|name| new.get_key_value(name));
            match same {
                Some((name, _)) => drop(unmatched.remove(name)),
                None if self.removed.contains(name) => continue,
                None => {}
            }
            if let Some(found) = self.compare_optional(Some(value), same.map(|(_, value)| value)) {
                return Some(found.within(format_args!(".{name}")));
            }
        }
        let name = unmatched
            .into_iter()
            .find(|name| !self.added.contains(*name))?;
        let found = self.compare_optional(None, new.get(name))?;
        Some(found.within(format_args!(".{name}")))
    }
}

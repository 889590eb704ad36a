//! Lists the members of a JSON text that are missing after a type has read the text and written it again.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::strict::{property, schema_of_any_name};
use crate::definition::FieldInfo;
use crate::members::{Children, MAX_DEPTH, children};
use crate::shape::flattened::Flattened;
use crate::shape::{Types, entries, items, referred};

/// A member that is not written back, neither under its name nor under a name that the schema gives for it.
pub(super) struct Unwritten<'a> {
    pub(super) path: &'a [String],
    /// A slice of the text that is searched.
    pub(super) value: &'a str,
    /// Whether the schema has a field of this name, or allows any name as for a map. False in a map that respells its keys, which
    /// [`crate::map_keys`] checks.
    pub(super) is_declared: bool,
    /// Whether the same value is written under a name that the given object lacks.
    pub(super) seems_renamed: bool,
}

/// A text, and the JSON of the value that a type reads from it.
#[derive(Clone, Copy)]
pub(super) struct Texts<'a> {
    pub(super) given: &'a str,
    pub(super) written: &'a str,
    /// The fields of a table. A write keeps the other top-level members of a row. Empty for any other type.
    pub(super) columns: &'static [FieldInfo],
}

impl Texts<'_> {
    /// Calls `visit` for each unwritten member that is not null, until it fails.
    pub(super) fn search(
        self,
        schema: Option<(&Value, &Types)>,
        visit: &mut Visit<'_>,
    ) -> Result<(), String> {
        let mut search = Search {
            columns: self.columns,
            types: schema.map(|it| it.1),
            visit,
            path: Vec::new(),
        };
        search.value(
            schema.iter().map(|it| it.0).collect(),
            self.given.trim(),
            self.written,
        )
    }
}

type Visit<'a> = dyn FnMut(Unwritten<'_>) -> Result<(), String> + 'a;

struct Search<'a, 'b> {
    columns: &'static [FieldInfo],
    types: Option<&'a Types>,
    visit: &'a mut Visit<'b>,
    path: Vec<String>,
}

impl<'a> Search<'a, '_> {
    fn value(&mut self, schemas: Vec<&'a Value>, given: &str, written: &str) -> Result<(), String> {
        let is_comparable = given != written
            && given.chars().next() == written.chars().next()
            && self.path.len() <= MAX_DEPTH as usize;
        let both = is_comparable.then(|| children(given).zip(children(written)));
        let Some((own, written)) = both.flatten() else {
            return Ok(());
        };
        let parts = self.parts(schemas, &own);
        match given.starts_with('{') {
            true => self.object(&parts, &own, &written),
            false => self.list(&parts, &own, &written),
        }
    }

    fn object(
        &mut self,
        parts: &[&'a Value],
        given: &Children<'_>,
        written: &Children<'_>,
    ) -> Result<(), String> {
        let (given, written) = (named(given), named(written));
        let added = || written.iter().filter(|it| !given.contains_key(it.0));
        let added_values: BTreeSet<&str> = added().map(|it| *it.1).collect();
        let keeps_any_name = added().all(|it| property(parts, it.0).is_some())
            && (schema_of_any_name(parts).is_some() || Flattened::has_any_fields(parts));
        let columns = Some(self.columns).filter(|it| self.path.is_empty() && !it.is_empty());
        for (&name, &value) in &given {
            let column = columns.and_then(|all| all.iter().find(|it| it.stored == name));
            let mut names = vec![column.map_or(name, |it| it.name)];
            let mut schemas = Vec::new();
            for &part in parts {
                match property(&[part], names[0]) {
                    Some((present, schema)) => {
                        names.push(present);
                        schemas.push(schema);
                    }
                    None => schemas.extend(schema_of_any_name(&[part])),
                }
            }
            self.path.push(name.to_owned());
            match names.iter().find_map(|it| written.get(it)) {
                Some(written) => self.value(schemas, value, written)?,
                None if columns.is_some() || value == "null" => {}
                None => (self.visit)(Unwritten {
                    path: &self.path,
                    value,
                    is_declared: names.len() > 1 || keeps_any_name,
                    seems_renamed: added_values.contains(value),
                })?,
            }
            self.path.pop();
        }
        Ok(())
    }

    /// A set can be written in another order. So equal items are paired first, and then the others by their order.
    fn list(
        &mut self,
        parts: &[&'a Value],
        given: &Children<'_>,
        written: &Children<'_>,
    ) -> Result<(), String> {
        for ((at, item), (_, written)) in unequal(given, written).zip(unequal(written, given)) {
            let own = |part: &&'a Value| part["prefixItems"].get(at).or(part.get("items"));
            self.path.push(at.to_string());
            self.value(parts.iter().filter_map(own).collect(), item, written)?;
            self.path.pop();
        }
        Ok(())
    }

    /// The schemas that may apply to a value with these members. Of an enum, these are all variants unless a tag selects one.
    fn parts(&self, mut unread: Vec<&'a Value>, members: &Children<'_>) -> Vec<&'a Value> {
        let is_selected = |variant: &&Value| {
            members.iter().any(|(name, value)| {
                let tags = entries(&variant["properties"]).filter(|it| Some(it.0) == name.as_ref());
                let mut tags = tags.filter_map(|it| it.1.get("const"));
                tags.any(|tag| serde_json::from_str::<Value>(value).is_ok_and(|it| it == *tag))
            })
        };
        let mut found: Vec<&Value> = Vec::new();
        while let Some(schema) = unread.pop() {
            if found.iter().any(|it| std::ptr::eq(*it, schema)) {
                continue;
            }
            found.push(schema);
            unread.extend(
                self.types
                    .and_then(|it| referred(schema, it))
                    .map(|it| it.1),
            );
            unread.extend(items(&schema["allOf"]).chain(items(&schema["anyOf"])));
            let variants = || items(&schema["oneOf"]);
            match variants().find(is_selected) {
                Some(variant) => unread.push(variant),
                None => unread.extend(variants()),
            }
        }
        found
    }
}

fn named<'a, 'b>(members: &'b Children<'a>) -> BTreeMap<&'b str, &'a str> {
    let with_name = |(name, value): &'b (Option<String>, &'a str)| Some((name.as_deref()?, *value));
    members.iter().filter_map(with_name).collect()
}

/// The items of `own`, with their positions, that are left after each item of `other` has taken an equal one.
fn unequal<'a>(own: &Children<'a>, other: &Children<'a>) -> impl Iterator<Item = (usize, &'a str)> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for (_, item) in other {
        *counts.entry(item).or_default() += 1;
    }
    let all = own.iter().map(|it| it.1).enumerate();
    all.filter(move |(_, item)| {
        let count = counts.get_mut(item).filter(|it| **it > 0);
        count.map(|it| *it -= 1).is_none()
    })
}

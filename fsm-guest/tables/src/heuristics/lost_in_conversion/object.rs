//! Describes how the old type probably reads one object of a row, and which of its members are in doubt.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Search, hash};
use crate::heuristics::applicable::Applicable;
use crate::heuristics::flattened_names::Names;
use crate::heuristics::lost::EMPTY;
use crate::json_schema::{Types, schema_of_any_name};
use crate::members::children;

pub(super) struct Object<'a> {
    /// A slice of the row.
    pub(super) text: &'a str,
    schema: Option<&'a Value>,
    declared: OnceCell<Names>,
    pub(super) own: Option<&'a Applicable<'a>>,
    pub(super) has_map: bool,
    /// The name of an entry of that map that the converted row lacks.
    pub(super) missing_entry: Option<String>,
    /// For each flattened enum, the members that are its variants, in the order of the object. serde gives the first one to the enum.
    pub(super) variants: Vec<Vec<String>>,
    /// The names that any variant declares, if the type has a map, and a flattened `Option` may have failed and left them to that map.
    pub(super) doubted: BTreeSet<String>,
    /// Equal for objects that have the same schemas, fields and empty fields, and of which the old type writes the same fields back.
    pub(super) kind: u64,
}

impl<'a> Object<'a> {
    /// `all` has the members of `text`, which is at the current path of `search`.
    pub(super) fn of<'r>(
        text: &'a str,
        schema: Option<&'a Value>,
        own: Option<&'a Applicable<'a>>,
        all: &BTreeMap<String, &'r str>,
        search: &Search<'r>,
    ) -> Self {
        let depth = search.path.len();
        let parts = own.map_or(&[][..], |it| &it.parts);
        let present = |names: Vec<&str>| {
            let all = children(text).into_iter().flatten().filter_map(|it| it.0);
            Vec::from_iter(all.filter(|it| names.contains(&it.as_str())))
        };
        let mut object = Self {
            text,
            schema,
            declared: OnceCell::new(),
            own,
            has_map: parts.iter().any(|it| schema_of_any_name(it).is_some()),
            missing_entry: None,
            variants: own
                .into_iter()
                .flat_map(Applicable::variant_names)
                .map(present)
                .collect(),
            doubted: BTreeSet::new(),
            kind: 0,
        };
        let (entries, fields): (Vec<_>, Vec<_>) = all.iter().partition(|it| object.is_entry(it.0));
        let fields = fields.into_iter().map(|(name, text)| {
            let old = search.rewritten.as_ref();
            (name, old.map(|it| it.missing(depth, name, text).signum()))
        });
        let mut missing = entries
            .iter()
            .filter(|it| search.converted.lacks(depth, it.0, it.1));
        object.missing_entry = missing.next().map(|it| it.0.clone());

        let mut empty = Vec::new();
        if (own.is_none() || object.missing_entry.is_some())
            && let declared = object.declared(search.types)
            && declared.takes_any
        {
            // An empty field can make a variant fail that has no other field to test. The fields outside of all variants select no variant.
            let is_of_variant = |name: &String| {
                declared.fields.contains(name) && !own.is_some_and(|it| it.is_outer_field(name))
            };
            empty.extend(
                all.iter()
                    .filter(|it| is_of_variant(it.0) && EMPTY.contains(it.1)),
            );
            let is_unsure = |it: &Applicable<'_>| it.lacks_variant() || it.has_rivals();
            if declared.has_untagged || !empty.is_empty() || own.is_none_or(is_unsure) {
                object.doubted = declared.fields.clone();
            }
        }
        let schemas = Vec::from_iter(parts.iter().map(|it| std::ptr::from_ref(*it)));
        let fields = Vec::from_iter(fields);
        object.kind = hash((search.path.first(), depth, schemas, fields, empty));
        object
    }

    /// The names in all variants of the object's type.
    pub(super) fn declared(&self, types: &Types) -> &Names {
        let names = || self.schema.map(|it| Names::in_schema(it, types));
        self.declared.get_or_init(|| names().unwrap_or_default())
    }

    pub(super) fn is_entry(&self, name: &str) -> bool {
        let is_field = |it: &Applicable<'_>| it.property(name).is_some();
        self.has_map && self.variants_from(name).is_none() && !self.own.is_some_and(is_field)
    }

    /// How many variants of a flattened enum the object has, if the member `name` is the first one.
    pub(super) fn variants_from(&self, name: &str) -> Option<usize> {
        let own = self
            .variants
            .iter()
            .find(|all| all.first().is_some_and(|it| it == name));
        own.map(Vec::len)
    }
}

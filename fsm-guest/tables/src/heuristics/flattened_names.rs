//! Tells the reader of a flattened field which names its type declares.
//!
//! That reader cannot require a schema of its type, because a generic `#[data]` type must be readable without one. Instead, the caller
//! names the outermost type with [`within`], and generating the schema of that type registers each flattened type in it.

use std::any::type_name;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ptr;
use std::rc::Rc;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::Value;

use super::notes;
use crate::json_schema::{
    Types, entries, is_untagged_enum, items, names_of, referred, schema_of_any_name,
};

type Describe = fn(&mut SchemaGenerator) -> Schema;

thread_local! {
    static OUTERMOST: Cell<Option<Describe>> = const { Cell::new(None) };
    static REGISTERED: RefCell<BTreeMap<&'static str, Describe>> = const { RefCell::new(BTreeMap::new()) };
    /// Generating schemas takes much longer than reading a row.
    static KNOWN: RefCell<BTreeMap<&'static str, Option<Rc<Names>>>> = const { RefCell::new(BTreeMap::new()) };
}

/// The members that a type reads from an object, in any of its variants.
#[derive(Default)]
pub(crate) struct Names {
    /// The names and aliases of fields, tags and variants.
    pub(crate) fields: BTreeSet<String>,
    /// The fields that at least one struct or variant does not require. Only `#[data]` shows the required fields of a flattened `Option`.
    pub(crate) optional: BTreeSet<String>,
    /// Whether the type is or flattens an enum with an untagged variant.
    pub(crate) has_untagged: bool,
    /// Whether the type also takes all other members, as a map does.
    pub(crate) takes_any: bool,
}

/// Runs `read`, which decodes a `T`.
pub(crate) fn within<T: JsonSchema, R>(read: impl FnOnce() -> R) -> R {
    let outer = OUTERMOST.replace(Some(T::json_schema));
    let result = read();
    OUTERMOST.set(outer);
    result
}

pub(crate) fn is_within() -> bool {
    OUTERMOST.get().is_some()
}

pub(super) fn register<T: JsonSchema>() {
    REGISTERED.with_borrow_mut(|all| all.insert(type_name::<T>(), T::json_schema));
}

/// Call this after each call of the service. Otherwise its fuel would depend on the calls that this node has run before.
pub(crate) fn forget() {
    REGISTERED.take();
    KNOWN.take();
}

/// `None` if the schema of the outermost type does not include the type with this [`type_name`], or outside of [`within`].
pub(crate) fn of(type_name: &'static str) -> Option<Rc<Names>> {
    let outermost = OUTERMOST.get()?;
    if let Some(known) = KNOWN.with_borrow(|all| all.get(type_name).cloned()) {
        return known;
    }
    let registered = || REGISTERED.with_borrow(|all| all.get(type_name).copied());
    let describe = registered().or_else(|| {
        outermost(&mut SchemaGenerator::default());
        registered()
    });
    let names = describe.map(|it| Rc::new(Names::of(it)));
    KNOWN.with_borrow_mut(|all| all.insert(type_name, names.clone()));
    names
}

impl Names {
    pub(crate) fn of(describe: Describe) -> Self {
        let mut generator = SchemaGenerator::default();
        let schema = describe(&mut generator);
        Self::in_schema(schema.as_value(), generator.definitions())
    }

    pub(crate) fn in_schema(schema: &Value, types: &Types) -> Self {
        Self::in_variants(schema, types, &[])
    }

    /// Leaves out the other variants of each tagged enum that has a variant among the schemas in `selected`. All variants of an untagged
    /// enum count, because serde tries the next one if a value is wrong.
    pub(crate) fn in_variants(schema: &Value, types: &Types, selected: &[&Value]) -> Self {
        const KEYWORDS: [&str; 6] = ["type", "$ref", "properties", "allOf", "anyOf", "oneOf"];
        let (mut names, mut visited) = (Self::default(), BTreeSet::new());
        let is_selected = |variant: &Value| selected.iter().any(|it| ptr::eq(*it, variant));
        let mut unread = vec![schema];
        while let Some(part) = unread.pop() {
            let target = referred(part, types);
            unread.extend(target.filter(|it| visited.insert(it.0)).map(|it| it.1));
            unread.extend(items(&part["allOf"]).chain(items(&part["anyOf"])));
            match items(&part["oneOf"]).find(|it| is_selected(it)) {
                Some(variant) => unread.push(variant),
                None => unread.extend(items(&part["oneOf"])),
            }
            let all = entries(&part["properties"]).flat_map(|it| names_of(part, it.0));
            names.fields.extend(all.map(str::to_owned));
            let lists = notes::all(std::slice::from_ref(&part))
                .map(|it| it.1)
                .chain([part]);
            let required = Vec::from_iter(lists.flat_map(|it| items(&it["required"])));
            let optional = entries(&part["properties"])
                .filter(|(name, _)| !required.iter().any(|it| it == name));
            names.optional.extend(
                optional
                    .flat_map(|it| names_of(part, it.0))
                    .map(str::to_owned),
            );

            let is_typed = KEYWORDS.iter().any(|it| part.get(it).is_some());
            // An empty object stands for the `None` of a flattened `Option`.
            let is_any = *part == true || (!is_typed && entries(part).next().is_some());
            names.has_untagged |= is_untagged_enum(part);
            names.takes_any |= is_any || schema_of_any_name(part).is_some();
        }
        names
    }
}

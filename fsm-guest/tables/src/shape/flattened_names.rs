//! Tells the reader of a flattened field which names its type declares.
//!
//! That reader cannot require a schema of its type, because a generic `#[data]` type must be readable without one. Instead, the caller
//! names the outermost type with [`within`], and generating the schema of that type registers each flattened type in it.

use std::any::type_name;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::Value;

use super::{ALIASES, entries, items, referred};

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
        const COMPOSITIONS: [&str; 3] = ["allOf", "anyOf", "oneOf"];
        let mut generator = SchemaGenerator::default();
        let schema = describe(&mut generator);
        let (mut names, mut visited) = (Self::default(), BTreeSet::new());
        let mut unread = vec![schema.as_value()];
        while let Some(part) = unread.pop() {
            let target = referred(part, generator.definitions());
            unread.extend(target.filter(|it| visited.insert(it.0)).map(|it| it.1));
            unread.extend(COMPOSITIONS.iter().flat_map(|it| items(&part[it])));
            // A variant without a tag has no other property than its name.
            let of_variant =
                items(&part[ALIASES]).filter(|_| part["additionalProperties"] == false);
            let fields = entries(&part["properties"]);
            let aliases = entries(&part["properties"]).flat_map(|it| items(&it.1[ALIASES]));
            let aliases = aliases.chain(of_variant).filter_map(Value::as_str);
            let all = fields.map(|it| it.0.as_str()).chain(aliases);
            names.fields.extend(all.map(str::to_owned));

            let has = |keyword: &&str| part.get(keyword).is_some_and(|it| *it != false);
            let others = [
                "additionalProperties",
                "unevaluatedProperties",
                "patternProperties",
            ];
            let is_typed = ["type", "$ref", "properties"]
                .iter()
                .chain(&COMPOSITIONS)
                .any(has);
            // An empty object stands for the `None` of a flattened `Option`.
            let is_any = *part == true || (!is_typed && entries(part).next().is_some());
            names.takes_any |= is_any || others.iter().any(has);
        }
        names
    }
}

//! Finds the schemas that apply to a value: those of its type, of flattened types, and of the variants that read it.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::shape::{
    ALIASES, Types, constants, entries, items, names_of, readers, referred, schema_of_any_name,
};

/// Bounds the expansion of a schema that refers to itself.
const MAX_REFERENCES: usize = 16;

/// The names and positions that lead to a member.
pub(super) type Path = Vec<String>;

pub(super) struct Applicable<'a> {
    types: &'a Types,
    value: &'a Value,
    pub(super) parts: Vec<&'a Value>,
    /// Each variant of an untagged enum that fits the value but cannot read it, with the later variant that reads it.
    passed_over: Vec<[&'a Value; 2]>,
}

impl<'a> Applicable<'a> {
    /// `None` if `value` does not fit.
    pub(super) fn of(schema: &'a Value, value: &'a Value, types: &'a Types) -> Option<Self> {
        let mut found = Self {
            types,
            value,
            parts: Vec::new(),
            passed_over: Vec::new(),
        };
        found.add(schema, 0).then_some(found)
    }

    /// The present name and the schema of the property that has this name or alias.
    pub(super) fn property(&self, name: &str) -> Option<(&'a String, &'a Value)> {
        property(&self.parts, name)
    }

    /// The schema of the item at a position of a list.
    pub(super) fn item(&self, at: usize) -> Option<&'a Value> {
        let own = |part: &&'a Value| part["prefixItems"].get(at).or(part.get("items"));
        self.parts.iter().find_map(own)
    }

    /// The members, at any depth, that only a variant with a wrong value declares. A later variant that declares a member of its own
    /// is not a substitute for the earlier one, as in `{"id": "", "error": "declined"}`.
    pub(super) fn passed_members(&self) -> Vec<Path> {
        let mut passed = Vec::new();
        for pair in &self.passed_over {
            let [earlier, reading] = pair.map(|variant| {
                let mut found = BTreeSet::new();
                declared(variant, self.value, self.types, &mut Vec::new(), &mut found);
                found
            });
            if reading.is_subset(&earlier) {
                passed.extend(earlier.difference(&reading).cloned());
            }
        }
        passed
    }

    /// Adds a schema and the schemas that it is built from. Adds nothing, and returns false, if the value does not fit.
    fn add(&mut self, schema: &'a Value, depth: usize) -> bool {
        if depth > MAX_REFERENCES || !fits(schema, self.value) {
            return false;
        }
        let before = self.lengths();
        self.parts.push(schema);
        let target = referred(schema, self.types).map(|it| it.1);
        let mut required = target.into_iter().chain(items(&schema["allOf"]));
        let mut enums = ["oneOf", "anyOf"].iter().filter_map(|it| schema.get(it));
        let is_fit = required.all(|it| self.add(it, depth + 1))
            && enums.all(|it| self.add_variant(it, depth + 1));
        if !is_fit {
            self.truncate(before);
        }
        is_fit
    }

    /// Adds the variant that reads the value. If the enum cannot be asked, that is the first variant that fits.
    fn add_variant(&mut self, variants: &'a Value, depth: usize) -> bool {
        if !items(variants).any(|it| readers::of_variant(it).is_some()) {
            return items(variants).any(|it| self.add(it, depth));
        }
        let (before, mut inner) = (self.lengths(), Vec::new());
        let fitting = items(variants).filter(|it| {
            let is_fit = self.add(it, depth);
            inner.extend_from_slice(&self.parts[before.0..]);
            self.truncate(before);
            is_fit
        });
        let fitting: Vec<_> = fitting.collect();
        let mut at = 0;
        if fitting.len() > 1 {
            let mut own = self.value.clone();
            // A flattened enum does not get the members that the object around it has taken.
            if let Some(members) = own.as_object_mut() {
                members
                    .retain(|it, _| self.property(it).is_none() || property(&inner, it).is_some());
            }
            let reads = |it: &&Value| readers::of_variant(it).is_some_and(|reads| reads(&own));
            at = fitting.iter().position(reads).unwrap_or(0);
        }
        let passed = fitting[..at].iter().map(|it| [*it, fitting[at]]);
        self.passed_over.extend(passed);
        fitting.get(at).is_some_and(|it| self.add(it, depth))
    }

    fn lengths(&self) -> (usize, usize) {
        (self.parts.len(), self.passed_over.len())
    }

    fn truncate(&mut self, (parts, passed_over): (usize, usize)) {
        self.parts.truncate(parts);
        self.passed_over.truncate(passed_over);
    }
}

/// Collects the members of `value` that `schema` reads and that are not null. The parser has bounded the depth of `value`.
fn declared(
    schema: &Value,
    value: &Value,
    types: &Types,
    path: &mut Path,
    found: &mut BTreeSet<Path>,
) {
    const ANY: &Value = &Value::Bool(true);
    if !value.is_object() && !value.is_array() {
        return;
    }
    // A value that does not fit, or has no type, may be read as a whole.
    let has_type = |it: &Applicable<'_>| it.parts.iter().any(|part| part.get("type").is_some());
    let own = Applicable::of(schema, value, types).filter(has_type);
    for (at, item) in items(value).enumerate() {
        let schema = own.as_ref().and_then(|it| it.item(at));
        path.push(at.to_string());
        declared(schema.unwrap_or(ANY), item, types, path, found);
        path.pop();
    }
    for (name, member) in entries(value).filter(|it| !it.1.is_null()) {
        let schema = own.as_ref().map_or(Some(ANY), |own| {
            let named = own.property(name).map(|it| it.1);
            named.or_else(|| own.parts.iter().find_map(|it| schema_of_any_name(it)))
        });
        if let Some(schema) = schema {
            path.push(name.clone());
            found.insert(path.clone());
            declared(schema, member, types, path, found);
            path.pop();
        }
    }
}

fn property<'a>(parts: &[&'a Value], name: &str) -> Option<(&'a String, &'a Value)> {
    parts.iter().find_map(|part| {
        let mut properties = entries(&part["properties"]);
        properties.find(|(own, _)| names_of(part, own).any(|it| it == name))
    })
}

/// Whether the type, the required fields, the tags and the constants of a schema agree with an object, an array or a string.
fn fits(schema: &Value, value: &Value) -> bool {
    let kind = match value {
        Value::Object(_) => "object",
        Value::Array(_) => "array",
        _ => "string",
    };
    let declared = &schema["type"];
    let is_any_of = |names: Vec<&Value>, given: &Value| {
        names.is_empty() || items(&schema[ALIASES]).chain(names).any(|it| it == given)
    };
    let has_tag = |(name, property): (&String, &Value)| {
        is_any_of(property.get("const").into_iter().collect(), &value[name])
    };
    let has_field = |name: &str| names_of(schema, name).any(|it| value.get(it).is_some());
    (declared.is_null() || declared == kind || items(declared).any(|it| it == kind))
        && items(&schema["required"])
            .filter_map(Value::as_str)
            .all(has_field)
        && entries(&schema["properties"]).all(has_tag)
        // An enum with aliases has them only in its `oneOf`.
        && (!value.is_string() || schema.get("oneOf").is_some() || is_any_of(constants(schema), value))
}

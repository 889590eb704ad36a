//! Finds the schemas that apply to a value: those of its type, of flattened types, and of the variants that read it.

use std::cmp::Ordering;

use serde_json::{Map, Value};

use super::flattened_names::Names;
use super::{notes, readers, untagged};
use crate::json_schema::{
    ALIASES, Types, constants, entries, is_untagged_enum, is_variant, items, names_of, referred,
    schema_of_any_name,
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
    pub(super) passed_over: Vec<[&'a Value; 2]>,
}

impl<'a> Applicable<'a> {
    /// `None` if `value` does not fit.
    pub(super) fn of(schema: &'a Value, value: &'a Value, types: &'a Types) -> Option<Self> {
        let mut found = Self::empty(value, types);
        found.add(schema, 0).then_some(found)
    }

    /// As [`Self::of`] for a value that its type is known to read. Such a value can still fit no variant of a flattened enum, for example
    /// with `#[serde(other)]`. The parts that fit are then used without that enum.
    pub(super) fn of_readable(schema: &'a Value, value: &'a Value, types: &'a Types) -> Self {
        let mut found = Self::empty(value, types);
        let mut unread = vec![(schema, 0)];
        while let Some((part, depth)) = unread.pop() {
            if depth <= MAX_REFERENCES && !found.add(part, depth) {
                found.parts.push(part);
                if let Some(variants) = part.get("anyOf")
                    && !found.add_variant(variants, depth + 1)
                {
                    unread.extend(items(variants).map(|it| (it, depth + 1)));
                }
                let target = referred(part, types).map(|it| it.1);
                // A deserializer can read one item in place of a list.
                let inner = target.into_iter().chain(part.get("items"));
                unread.extend(inner.chain(items(&part["allOf"])).map(|it| (it, depth + 1)));
            }
        }
        found
    }

    fn empty(value: &'a Value, types: &'a Types) -> Self {
        Self {
            types,
            value,
            parts: Vec::new(),
            passed_over: Vec::new(),
        }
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

    /// The schema of the member with this name, which is a property or an entry of a map.
    pub(super) fn member(&self, name: &str) -> Option<&'a Value> {
        let named = self.property(name).map(|it| it.1);
        named.or_else(|| self.parts.iter().find_map(|it| schema_of_any_name(it)))
    }

    /// Whether the schema takes any JSON.
    pub(super) fn is_untyped(&self) -> bool {
        self.parts.iter().all(|it| it.get("type").is_none())
    }

    /// Whether a flattened `Option` of an enum has no variant that fits. Its `None` is an empty schema.
    pub(super) fn lacks_variant(&self) -> bool {
        self.parts
            .iter()
            .any(|it| it.as_object().is_some_and(Map::is_empty))
    }

    /// Whether the object has a field of this name or alias outside of all flattened enums.
    pub(super) fn is_outer_field(&self, name: &str) -> bool {
        let outer = self.parts.iter().find(|it| it["type"] == "object");
        outer.is_some_and(|it| property(&[it], name).is_some())
    }

    /// Whether two parts may compete for a member, so that serde reads other variants than those that fit: the parts declare the same
    /// member, or they are two enums.
    pub(super) fn has_rivals(&self) -> bool {
        let tagged = self.parts.iter().filter(|it| it.get("oneOf").is_some());
        let untagged = self.parts.iter().filter(|it| is_untagged_enum(it));
        let is_shared = |name: &str| {
            self.parts
                .chunks(1)
                .filter(|it| property(it, name).is_some())
                .count()
                > 1
        };
        tagged.chain(untagged).count() > 1 || entries(self.value).any(|it| is_shared(it.0))
    }

    /// As [`Self::passed_over`], but with all possible pairs of each enum that cannot be asked which variant reads the value.
    pub(super) fn possibly_passed_over(&self) -> Vec<[&'a Value; 2]> {
        let mut pairs = Vec::new();
        for own in self.parts.iter().filter(|it| is_untagged_enum(it)) {
            let can_ask = has_readers(&own["anyOf"]);
            let variants = items(&own["anyOf"]).filter(|it| is_variant(it));
            let possible = Vec::from_iter(variants.filter(|it| self.may_try(it, can_ask)));
            for (at, later) in possible.iter().enumerate() {
                if !can_ask || self.parts.iter().any(|it| std::ptr::eq(*it, *later)) {
                    pairs.extend(possible[..at].iter().map(|earlier| [*earlier, *later]));
                }
            }
        }
        pairs
    }

    /// Whether the value may have the form of this variant. A schema shows no `#[serde(other)]` of a flattened enum, and
    /// without `#[data]` no aliases.
    fn may_try(&self, variant: &Value, can_ask: bool) -> bool {
        let fits = |value| Applicable::of(variant, value, self.types).is_some();
        let target = referred(variant, self.types).map(|it| it.1);
        let content = target.unwrap_or(variant);
        let is_plain = target.is_some_and(|it| notes::field_types(&[it]).is_empty());
        let flattens_enum = ["oneOf", "allOf"]
            .iter()
            .any(|it| content.get(it).is_some());
        let hides_names =
            !can_ask || (content.get("properties").is_some() && (is_plain || flattens_enum));
        let reads =
            || readers::of_variant(variant).is_some_and(|reads| reads(&self.value.to_string()));
        // Nor does it show a deserializer that reads a number from a string.
        let number = Value::from(0);
        fits(self.value)
            || (hides_names && may_be_meant_for(variant, self.value, self.types))
            || (self.value.is_string() && fits(&number) && !reads())
    }

    /// Whether a field, other than a unit variant, is null or not stored under its present name.
    pub(super) fn lacks_field(&self) -> bool {
        let mut fields = self.parts.iter().flat_map(|it| entries(&it["properties"]));
        fields.any(|(name, field)| self.value[name].is_null() && field["type"] != "null")
    }

    /// For each flattened enum without an inner tag, the names and aliases of its variants, except the names that another part reads.
    pub(super) fn variant_names(&self) -> impl Iterator<Item = Vec<&'a str>> {
        let names = |variant: &'a Value| {
            let [(name, content)] = Vec::from_iter(entries(&variant["properties"]))[..] else {
                return None;
            };
            let aliases = items(&variant[ALIASES]).filter_map(Value::as_str);
            content
                .get("const")
                .is_none()
                .then(|| aliases.chain([name.as_str()]))
        };
        let enums = self.parts.iter().filter_map(|it| it.get("oneOf"));
        enums.map(move |variants| {
            let mut others = self.parts.clone();
            others.retain(|part| !items(variants).any(|it| std::ptr::eq(it, *part)));
            let all = items(variants).filter_map(names).flatten();
            all.filter(|it| property(&others, it).is_none()).collect()
        })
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
        let is_fit = required.all(|it| self.add(it, depth + 1))
            && schema
                .get("oneOf")
                .is_none_or(|all| items(all).any(|it| self.add(it, depth + 1)))
            && schema
                .get("anyOf")
                .is_none_or(|all| self.add_variant(all, depth + 1));
        if !is_fit {
            self.truncate(before);
        }
        is_fit
    }

    /// Adds the variant of an untagged enum that reads the value. If the enum cannot be asked, that is the first variant that fits
    /// and has no wrong scalar.
    fn add_variant(&mut self, variants: &'a Value, depth: usize) -> bool {
        if !has_readers(variants) {
            // Only the notes of `#[data]` show which fields have their own deserializer.
            let has_wrong = |it: &&Value| match referred(it, self.types) {
                Some((_, content)) => {
                    has_wrong_scalar(content, self.value)
                        && !notes::field_types(&[content]).is_empty()
                }
                None => untagged::is_of_data(variants) && has_wrong_scalar(it, self.value),
            };
            let (others, likely): (Vec<_>, Vec<_>) = items(variants).partition(has_wrong);
            return likely
                .into_iter()
                .chain(others)
                .any(|it| self.add(it, depth));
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
            // A flattened enum does not get the members that the object around it has taken.
            let own = readers::input(self.value, &|it| {
                self.property(it).is_none() || property(&inner, it).is_some()
            });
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

/// Whether a value fits a schema, or is an object where the schema has fields. Such an object may lack a field, or use an alias, which
/// only the schema of a `#[data]` type shows.
pub(super) fn may_be_meant_for(schema: &Value, value: &Value, types: &Types) -> bool {
    Applicable::of(schema, value, types).is_some()
        || (value.is_object() && !Names::in_schema(schema, types).fields.is_empty())
}

fn has_readers(variants: &Value) -> bool {
    items(variants).any(|it| readers::of_variant(it).is_some())
}

/// Whether a member of an object certainly has another type than its field, which is a plain string, number or boolean.
fn has_wrong_scalar(schema: &Value, object: &Value) -> bool {
    entries(&schema["properties"]).any(|(name, field)| {
        let (Some(value), None) = (
            object.get(name),
            field
                .get(notes::REQUIRED)
                .or(field.get(notes::DESERIALIZER)),
        ) else {
            return false;
        };
        match field["type"].as_str() {
            Some("string") => field.get("format").is_none() && !value.is_string(),
            Some("boolean") => !value.is_boolean(),
            Some("integer" | "number") => {
                let exceeds = |limit: &str, side| {
                    value
                        .as_f64()
                        .partial_cmp(&field[limit].as_f64().or(value.as_f64()))
                        == Some(side)
                };
                !value.is_number()
                    || exceeds("minimum", Ordering::Less)
                    || exceeds("maximum", Ordering::Greater)
            }
            _ => false,
        }
    })
}

fn property<'a>(parts: &[&'a Value], name: &str) -> Option<(&'a String, &'a Value)> {
    parts.iter().find_map(|part| {
        let mut properties = entries(&part["properties"]);
        properties.find(|(own, _)| names_of(part, own).any(|it| it == name))
    })
}

/// Whether the type, the required fields, the tags and the constants of a schema agree with a value that is not null.
fn fits(schema: &Value, value: &Value) -> bool {
    let kind = match value {
        Value::Object(_) => "object",
        Value::Array(_) => "array",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) | Value::Null => "string",
    };
    let declared = &schema["type"];
    let is_kind = |it: &Value| it == kind || (it == "integer" && value.is_number());
    let is_any_of = |names: Vec<&Value>, given: &Value| {
        names.is_empty() || items(&schema[ALIASES]).chain(names).any(|it| it == given)
    };
    let has_tag = |(name, property): (&String, &Value)| {
        is_any_of(property.get("const").into_iter().collect(), &value[name])
    };
    let has_field = |name: &str| names_of(schema, name).any(|it| value.get(it).is_some());
    (declared.is_null() || is_kind(declared) || items(declared).any(is_kind))
        && items(&schema["required"])
            .filter_map(Value::as_str)
            .all(has_field)
        && entries(&schema["properties"]).all(has_tag)
        // An enum with aliases has them only in its `oneOf`.
        && (!value.is_string() || schema.get("oneOf").is_some() || is_any_of(constants(schema), value))
}

//! Parses input, and refuses fields that the type would ignore.
//!
//! `serde_ignored` finds most such fields. It cannot see into tagged and untagged enums or flattened structs, because
//! serde copies those to a buffer first. For them, the input is compared with the type's schema.

use std::collections::BTreeSet;

use schemars::{JsonSchema, SchemaGenerator};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::call::{brief, without_position};
use crate::members::may_be_nested;
use crate::shape::{ALIASES, Types, entries, items, referred};

/// Bounds the expansion of a schema that refers to itself.
const MAX_REFERENCES: usize = 16;

/// `may_be_enum` is false if `T` is known to be a plain struct, so that only nested objects need the schema.
pub(super) fn parse<T: DeserializeOwned + JsonSchema>(
    json: &str,
    may_be_enum: bool,
) -> Result<T, String> {
    let mut unknown = None;
    let note = |path: serde_ignored::Path<'_>| unknown = Some(path.to_string().replace(".?", ""));
    let parsed = serde_ignored::deserialize(&mut serde_json::Deserializer::from_str(json), note);
    let parsed = parsed.map_err(|error| locate::<T>(json.as_bytes(), &error))?;
    if unknown.is_none() && (may_be_enum || may_be_nested(json.as_bytes())) {
        unknown = unknown_to_schema::<T>(json);
    }
    match unknown {
        Some(path) => Err(format!("unknown field `{}`", brief(&path))),
        None => Ok(parsed),
    }
}

/// Parses `json` again, to prefix the message of `error` with the path of the field.
pub(super) fn locate<T: DeserializeOwned>(json: &[u8], error: &serde_json::Error) -> String {
    let reader = &mut serde_json::Deserializer::from_slice(json);
    let located = serde_path_to_error::deserialize::<_, T>(reader).err();
    let reason = located.map_or_else(|| error.to_string(), |it| it.to_string());
    let reason = without_position(&reason);
    // The path of a deeply nested value would leave no room for the cause.
    match reason.split_once(": ") {
        Some((path, cause)) => brief(&format!("{path:.80}: {cause}")),
        None => brief(reason),
    }
}

fn unknown_to_schema<T: DeserializeOwned + JsonSchema>(json: &str) -> Option<String> {
    let input: Value = serde_json::from_str(json).ok()?;
    let mut generator = SchemaGenerator::default();
    let schema = T::json_schema(&mut generator);
    let mut walk = Walk {
        types: generator.definitions(),
        input: &input,
        accepts: |value| T::deserialize(value).is_ok(),
        aliases: BTreeSet::new(),
        path: Vec::new(),
    };
    walk.has_unknown(schema.as_value(), &input)
        .then(|| walk.path.join("."))
}

struct Walk<'a> {
    types: &'a Types,
    input: &'a Value,
    accepts: fn(&Value) -> bool,
    /// The names that the schema lacks but the type reads, each with the address of its object's schema.
    aliases: BTreeSet<(*const Value, &'a str)>,
    path: Vec<String>,
}

impl<'a> Walk<'a> {
    /// Leaves the path of the first unknown field in `self.path`.
    fn has_unknown(&mut self, schema: &'a Value, value: &'a Value) -> bool {
        let mut parts = Vec::new();
        if !(value.is_object() || value.is_array()) || !self.expand(schema, value, &mut parts, 0) {
            return false;
        }
        for (at, item) in items(value).enumerate() {
            let own = |part: &&'a Value| part["prefixItems"].get(at).or(part.get("items"));
            self.path.push(at.to_string());
            if parts
                .iter()
                .find_map(own)
                .is_some_and(|it| self.has_unknown(it, item))
            {
                return true;
            }
            self.path.pop();
        }
        let is_struct = parts.iter().any(|part| part["type"] == "object");
        for (name, member) in entries(value).filter(|_| is_struct) {
            self.path.push(name.clone());
            let is_unknown = match schema_of_member(&parts, name) {
                Some(own) => self.has_unknown(own, member),
                None => self.is_ignored(schema, name),
            };
            if is_unknown {
                return true;
            }
            self.path.pop();
        }
        false
    }

    /// Collects the schemas that apply to `value`. Of the variants of an enum, that is the first one that fits, as in
    /// serde. Returns false if `value` does not fit.
    fn expand(
        &self,
        schema: &'a Value,
        value: &Value,
        parts: &mut Vec<&'a Value>,
        depth: usize,
    ) -> bool {
        if depth > MAX_REFERENCES || !fits(schema, value) {
            return false;
        }
        let before = parts.len();
        parts.push(schema);
        let target = referred(schema, self.types).map(|it| it.1);
        let mut expand = |part| self.expand(part, value, parts, depth + 1);
        let mut variants = ["oneOf", "anyOf"]
            .into_iter()
            .filter_map(|it| schema.get(it));
        let is_fit = target
            .into_iter()
            .chain(items(&schema["allOf"]))
            .all(&mut expand)
            && variants.all(|list| items(list).any(&mut expand));
        if !is_fit {
            parts.truncate(before);
        }
        is_fit
    }

    /// Whether the type ignores the field at `self.path`. A schema lists no aliases, so test that: no type of a field
    /// except `Value` accepts both of these replacements.
    fn is_ignored(&mut self, schema: &Value, name: &'a str) -> bool {
        if !self.aliases.insert((schema, name)) {
            return false;
        }
        let escaped = |part: &String| format!("/{}", part.replace('~', "~0").replace('/', "~1"));
        let (pointer, mut input) = (
            self.path.iter().map(escaped).collect::<String>(),
            self.input.clone(),
        );
        [json!(true), json!([[]])].into_iter().all(|replacement| {
            let member = input.pointer_mut(&pointer);
            member.map(|it| *it = replacement).is_some() && (self.accepts)(&input)
        })
    }
}

/// The schema of an object's member, or `None` if no part allows a member with this name.
fn schema_of_member<'a>(parts: &[&'a Value], name: &str) -> Option<&'a Value> {
    let of_any_name = |part: &&'a Value| {
        let others = ["additionalProperties", "unevaluatedProperties"]
            .into_iter()
            .filter_map(|it| part.get(it));
        let by_pattern = entries(&part["patternProperties"]).map(|it| it.1);
        by_pattern.chain(others).find(|it| **it != false)
    };
    let named = parts
        .iter()
        .flat_map(|part| entries(&part["properties"]))
        .find(|(own, it)| *own == name || items(&it[ALIASES]).any(|alias| alias == name))
        .map(|it| it.1);
    named.or_else(|| parts.iter().find_map(of_any_name))
}

/// Whether the type, the required fields and the tags of a schema agree with an object or array.
fn fits(schema: &Value, value: &Value) -> bool {
    let kind = if value.is_object() { "object" } else { "array" };
    let declared = &schema["type"];
    let has_tag = |(name, property): (&String, &Value)| {
        property.get("const").is_none_or(|tag| {
            items(&schema[ALIASES])
                .chain([tag])
                .any(|it| value[name] == *it)
        })
    };
    let has_field = |name: &str| {
        let aliases = items(&schema["properties"][name][ALIASES]).filter_map(Value::as_str);
        aliases.chain([name]).any(|it| value.get(it).is_some())
    };
    (declared.is_null() || declared == kind || items(declared).any(|it| it == kind))
        && items(&schema["required"])
            .filter_map(Value::as_str)
            .all(has_field)
        && entries(&schema["properties"]).all(has_tag)
}

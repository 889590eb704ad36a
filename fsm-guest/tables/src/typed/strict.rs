//! Parses input, and refuses fields that the type would ignore.
//!
//! `serde_ignored` finds most such fields. It cannot see into tagged and untagged enums or flattened structs, because
//! serde copies those to a buffer first. For them, the input is compared with the type's schema.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use schemars::{JsonSchema, SchemaGenerator};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::flattened::read_input;
use crate::call::{brief, without_position};
use crate::members::may_be_nested;
use crate::shape::flattened::Flattened;
use crate::shape::flattened_names::Names;
use crate::shape::{ALIASES, Types, constants, entries, items, notes, referred, untagged};

/// Bounds the expansion of a schema that refers to itself.
const MAX_REFERENCES: usize = 16;

/// `may_be_enum` is false if `T` is known to be a plain struct, so that only nested objects need the schema.
pub(super) fn parse<T: DeserializeOwned + JsonSchema>(
    json: &str,
    may_be_enum: bool,
) -> Result<T, String> {
    let parsed = parse_unbuffered(json)?;
    let needs_schema = may_be_enum || may_be_nested(json.as_bytes());
    match needs_schema.then(|| unknown_to_schema::<T>(json, None)) {
        Some(Some(path)) => Err(unknown_field(&path)),
        _ => Ok(parsed),
    }
}

/// Fails unless `T` reads all of `json` under the names that an activation compares: the present names of fields, and the variants
/// that the schema lists. `written` is the JSON of the value that `T` reads from `json`.
pub(super) fn expect_declared<T: DeserializeOwned + JsonSchema>(
    json: &str,
    written: &Value,
) -> Result<(), String> {
    parse_unbuffered::<T>(json)?;
    match unknown_to_schema::<T>(json, Some(written)).as_deref() {
        Some("") => Err("it has a former name, or is not read".to_owned()),
        Some(path) => Err(format!(
            "`{}` has a former name, or is not read",
            brief(path)
        )),
        None => Ok(()),
    }
}

/// Whether `whole` equals `part`, apart from further members of its objects. The parser has bounded the depth of both.
pub(super) fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Object(whole), Value::Object(part)) => part
            .iter()
            .all(|(name, part)| whole.get(name).is_some_and(|it| contains(it, part))),
        (Value::Array(whole), Value::Array(part)) => {
            whole.len() == part.len() && whole.iter().zip(part).all(|it| contains(it.0, it.1))
        }
        _ => whole == part,
    }
}

/// Refuses the unknown fields that are not in one of serde's buffers.
fn parse_unbuffered<T: DeserializeOwned + JsonSchema>(json: &str) -> Result<T, String> {
    let mut unknown = None;
    let note = |path: serde_ignored::Path<'_>| unknown = Some(path.to_string().replace(".?", ""));
    let parsed = read_input(|| {
        let parsed =
            serde_ignored::deserialize(&mut serde_json::Deserializer::from_str(json), note);
        parsed.map_err(|error| locate::<T>(json.as_bytes(), &error))
    })?;
    unknown.map_or(Ok(parsed), |path| Err(unknown_field(&path)))
}

fn unknown_field(path: &str) -> String {
    format!("unknown field `{}`", brief(path))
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

/// With `written`, the rules of [`expect_declared`] apply.
fn unknown_to_schema<T: DeserializeOwned + JsonSchema>(
    json: &str,
    written: Option<&Value>,
) -> Option<String> {
    let input: Value = serde_json::from_str(json).ok()?;
    let mut generator = SchemaGenerator::default();
    let schema = T::json_schema(&mut generator);
    let mut walk = Walk {
        types: generator.definitions(),
        input: &input,
        is_exact: written.is_some(),
        accepts: |value| read_input(|| T::deserialize(value).map_err(|_| String::new())).is_ok(),
        aliases: BTreeSet::new(),
        path: Vec::new(),
    };
    // An alias that the schema lacks must not turn off the check of all arguments.
    if written.is_none() && !walk.expand(schema.as_value(), &input, &mut Vec::new(), 0) {
        let declared = Names::of(T::json_schema);
        let mut others = entries(&input)
            .map(|it| it.0)
            .filter(|it| !declared.takes_any && !declared.fields.contains(*it));
        return others
            .find(|name| {
                walk.path = vec![(*name).clone()];
                walk.is_ignored(schema.as_value(), name)
            })
            .cloned();
    }
    walk.has_unknown(schema.as_value(), &input, written)
        .then(|| walk.path.join("."))
}

struct Walk<'a> {
    types: &'a Types,
    input: &'a Value,
    /// Whether the rules of [`expect_declared`] apply.
    is_exact: bool,
    accepts: fn(&Value) -> bool,
    /// The names that the schema lacks but the type reads, each with the address of its object's schema.
    aliases: BTreeSet<(*const Value, &'a str)>,
    path: Vec<String>,
}

impl<'a> Walk<'a> {
    /// Leaves the path of the first unknown field in `self.path`. `written` is the part of the type's own JSON at that path.
    fn has_unknown(
        &mut self,
        schema: &'a Value,
        value: &'a Value,
        written: Option<&Value>,
    ) -> bool {
        let (mut parts, is_exact) = (Vec::new(), self.is_exact);
        let has_names = value.is_object() || value.is_array() || (is_exact && value.is_string());
        if !has_names || written.is_some_and(|it| contains(it, value)) {
            return false;
        }
        // The type has read the value, so a value that does not fit has a name that the schema lacks.
        if !self.expand(schema, value, &mut parts, 0) {
            return is_exact;
        }
        if is_exact && parts.iter().any(|it| has_uncompared_alias(it, value)) {
            return true;
        }
        for (at, item) in items(value).enumerate() {
            let own = |part: &&'a Value| part["prefixItems"].get(at).or(part.get("items"));
            self.path.push(at.to_string());
            if parts
                .iter()
                .find_map(own)
                .is_some_and(|it| self.has_unknown(it, item, written.and_then(|it| it.get(at))))
            {
                return true;
            }
            self.path.pop();
        }
        let is_struct = parts.iter().any(|part| part["type"] == "object");
        for (name, member) in entries(value).filter(|_| is_struct) {
            self.path.push(name.clone());
            let named = property(&parts, name);
            let written = written.and_then(|it| it.get(named.map_or(name, |it| it.0)));
            let is_unwritten = is_exact && written.is_none();
            let is_unknown = match (named, schema_of_any_name(&parts)) {
                (Some((_, own)), _) if is_exact && has_alias(own, name) => true,
                // `fits` has checked the tag, whose aliases are listed with its variant.
                (Some((_, own)), _) if own.get("const").is_some() => false,
                // A flattened `Option` or an untagged enum can ignore a declared field that it cannot read.
                (Some((_, own)), _) => {
                    let is_suspect = (is_unwritten && !is_default(own, member))
                        || (!member.is_null() && Flattened::is_incomplete(&parts, value, name));
                    (is_suspect && self.is_ignored(schema, name))
                        || self.has_unknown(own, member, written)
                }
                (None, Some(own)) => is_unwritten || self.has_unknown(own, member, written),
                (None, None) => {
                    is_exact || is_other_variant(&parts, name) || self.is_ignored(schema, name)
                }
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
            && variants.all(|list| {
                // An untagged enum passes over a variant that has a wrong value, and the next one may ignore that field.
                // Only the notes of `#[data]` show which fields have their own deserializer.
                let has_wrong = |it: &'a Value| match referred(it, self.types) {
                    Some((_, content)) => {
                        !notes::field_types(&[content]).is_empty()
                            && has_wrong_scalar(content, value)
                    }
                    None => untagged::is_of_data(list) && has_wrong_scalar(it, value),
                };
                let (others, likely): (Vec<_>, Vec<_>) = items(list).partition(|it| has_wrong(it));
                likely.into_iter().chain(others).any(&mut expand)
            });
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

/// The present name and the schema of the property that has this name or alias.
fn property<'a>(parts: &[&'a Value], name: &str) -> Option<(&'a String, &'a Value)> {
    parts.iter().find_map(|part| {
        let mut properties = entries(&part["properties"]);
        properties.find(|(own, _)| names_of(part, own).any(|it| it == name))
    })
}

/// Whether a member that is no property names a variant of a flattened enum. serde reads only the first of several variants, and the
/// fields of a variant with an alias would not be checked.
fn is_other_variant(parts: &[&Value], name: &str) -> bool {
    let in_options = parts.iter().flat_map(|it| items(&it["anyOf"]));
    let enums = in_options.chain(parts.iter().copied());
    let mut variants = enums.flat_map(|it| items(&it["oneOf"]));
    variants.any(|it| items(&it["required"]).eq([name]) || has_alias(it, name))
}

/// The schema of the members that are no properties, or `None` if no part allows such members.
fn schema_of_any_name<'a>(parts: &[&'a Value]) -> Option<&'a Value> {
    parts.iter().find_map(|part| {
        let others = ["additionalProperties", "unevaluatedProperties"]
            .into_iter()
            .filter_map(|it| part.get(it));
        let by_pattern = entries(&part["patternProperties"]).map(|it| it.1);
        by_pattern.chain(others).find(|it| **it != false)
    })
}

/// Whether `value` names a variant by an alias, in an enum that is flattened or has an untagged variant. An activation does not
/// compare these aliases.
fn has_uncompared_alias(schema: &Value, value: &Value) -> bool {
    let flattened = items(&schema["oneOf"]).filter(|_| schema.get("properties").is_some());
    flattened.chain(items(&schema["anyOf"])).any(|variant| {
        let tags = entries(&variant["properties"]).filter(|it| it.1.get("const").is_some());
        let tags = tags
            .map(|it| &value[it.0])
            .chain([value])
            .filter_map(Value::as_str);
        let has_tag = entries(&variant["properties"]).any(|it| it.1.get("const").is_some());
        let keys = entries(value).filter(|_| !has_tag).map(|it| it.0.as_str());
        tags.chain(keys).any(|it| has_alias(variant, it))
    })
}

/// Whether a field that is missing gets this value, so that the type may skip it.
fn is_default(field: &Value, value: &Value) -> bool {
    let noted = field[notes::DEFAULT]
        .as_str()
        .and_then(|it| serde_json::from_str::<Value>(it).ok());
    noted.unwrap_or_default() == *value
}

fn has_alias(schema: &Value, name: &str) -> bool {
    items(&schema[ALIASES]).any(|alias| alias == name)
}

/// The name and the aliases of a property. The only property of a variant without a tag has the aliases of that variant.
fn names_of<'a>(object: &'a Value, property: &'a str) -> impl Iterator<Item = &'a str> {
    let is_variant =
        object["additionalProperties"] == false && entries(&object["properties"]).count() == 1;
    let of_variant = items(&object[ALIASES]).filter(move |_| is_variant);
    let aliases = items(&object["properties"][property][ALIASES]).chain(of_variant);
    aliases.filter_map(Value::as_str).chain([property])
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

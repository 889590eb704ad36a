//! Parses input, and refuses fields that the type would ignore.
//!
//! `serde_ignored` finds most such fields. It cannot see into tagged and untagged enums or flattened structs, because
//! serde copies those to a buffer first. For them, the input is compared with the type's schema.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::applicable::{Applicable, Path};
use super::flattened_names::{self, Names};
use super::flattened_options::Flattened;
use super::flattened_reader::read_input;
use super::{notes, passed_over, readers};
use crate::json_schema::{ALIASES, Types, entries, items, schema_of_any_name};
use crate::members::may_be_nested;
use crate::text::{brief, without_position};

/// `may_be_enum` is false if `T` is known to be a plain struct, so that only nested objects need the schema.
pub(crate) fn parse<T: DeserializeOwned + JsonSchema>(
    json: &str,
    may_be_enum: bool,
) -> Result<T, String> {
    let parsed = parse_unbuffered(json)?;
    let needs_schema = may_be_enum || may_be_nested(json.as_bytes());
    match needs_schema.then(|| unread_by_schema::<T>(json, Rules::Input, None)) {
        Some(Some(unread)) => Err(unread.message()),
        _ => Ok(parsed),
    }
}

/// Parses the reply to a message. Unknown fields are ignored, but not a declared field with a wrong value.
pub(crate) fn parse_reply<T: DeserializeOwned + JsonSchema>(json: &str) -> Result<T, String> {
    let parsed = read_input(|| {
        serde_json::from_str(json).map_err(|error| locate::<T>(json.as_bytes(), &error))
    })?;
    match json
        .contains('{')
        .then(|| unread_by_schema::<T>(json, Rules::Reply, None))
    {
        Some(Some(unread)) => Err(unread.message()),
        _ => Ok(parsed),
    }
}

/// Fails unless `T` reads all of `json` under the names that an activation compares: the present names of fields, and the variants
/// that the schema lists. `written` is the JSON of the value that `T` reads from `json`.
pub(crate) fn expect_declared<T: DeserializeOwned + JsonSchema>(
    json: &str,
    written: &Value,
) -> Result<(), String> {
    parse_unbuffered::<T>(json)?;
    let unread = unread_by_schema::<T>(json, Rules::Exact, Some(written));
    match unread.as_ref().map(|it| it.path.as_str()) {
        Some("") => Err("it has a former name, or is not read".to_owned()),
        Some(path) => Err(format!(
            "`{}` has a former name, or is not read",
            brief(path)
        )),
        None => Ok(()),
    }
}

/// Whether `whole` equals `part`, apart from further members of its objects. The parser has bounded the depth of both.
pub(crate) fn contains(whole: &Value, part: &Value) -> bool {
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
pub(crate) fn locate<T: DeserializeOwned>(json: &[u8], error: &serde_json::Error) -> String {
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

/// The kind of input, which decides the members that are refused.
#[derive(Clone, Copy, PartialEq)]
enum Rules {
    /// Each member must be read.
    Input,
    /// Only the members that the type declares must be read.
    Reply,
    /// As in [`expect_declared`].
    Exact,
}

/// A member that the type does not read.
struct Unread {
    path: String,
    /// Whether the type declares the member, but a value is wrong or missing.
    is_declared: bool,
}

impl Unread {
    fn message(&self) -> String {
        match self.is_declared {
            true => format!(
                "`{}` would be lost, because this or another field of its variant or flattened `Option` is wrong or missing",
                brief(&self.path)
            ),
            false => unknown_field(&self.path),
        }
    }
}

/// `written` is given only with [`Rules::Exact`].
fn unread_by_schema<T: DeserializeOwned + JsonSchema>(
    json: &str,
    rules: Rules,
    written: Option<&Value>,
) -> Option<Unread> {
    let input: Value = serde_json::from_str(json).ok()?;
    let generated = readers::schema(T::json_schema);
    let (schema, types) = (&generated.root, &generated.types);
    let mut walk = Walk {
        types,
        input: &input,
        rules,
        accepts: |value| read_input(|| T::deserialize(value).map_err(|_| String::new())).is_ok(),
        probed: BTreeSet::new(),
        path: Vec::new(),
        is_declared: false,
    };
    let is_found = flattened_names::within::<T, _>(|| walk.has_unread(schema, &input, written));
    is_found.then(|| Unread {
        path: walk.path.join("."),
        is_declared: walk.is_declared,
    })
}

struct Walk<'a> {
    types: &'a Types,
    input: &'a Value,
    rules: Rules,
    accepts: fn(&Value) -> bool,
    /// The names that [`Self::is_ignored`] has tested, each with the addresses of the schemas of its object.
    probed: BTreeSet<(Vec<*const Value>, String)>,
    /// After a finding, these two are the fields of [`Unread`].
    path: Path,
    is_declared: bool,
}

impl<'a> Walk<'a> {
    /// Stops at the first member that is not read. `written` is the part of the type's own JSON at `self.path`.
    fn has_unread(&mut self, schema: &'a Value, value: &'a Value, written: Option<&Value>) -> bool {
        let is_exact = self.rules == Rules::Exact;
        let has_names = value.is_object() || value.is_array() || (is_exact && value.is_string());
        if !has_names || written.is_some_and(|it| contains(it, value)) {
            return false;
        }
        // The type has read the value, so a value that does not fit has a name that the schema lacks.
        let Some(own) = Applicable::of(schema, value, self.types) else {
            let are_arguments = self.rules == Rules::Input && self.path.is_empty();
            return is_exact || (are_arguments && self.has_undeclared(schema));
        };
        if is_exact && own.parts.iter().any(|it| has_uncompared_alias(it, value)) {
            return true;
        }
        let types = self.types;
        for member in own
            .passed_over
            .iter()
            .flat_map(|it| passed_over::members(*it, value, types))
        {
            let depth = self.path.len();
            self.path.extend(member);
            if self.is_lost(&own.parts) {
                return true;
            }
            self.path.truncate(depth);
        }
        for (at, item) in items(value).enumerate() {
            self.path.push(at.to_string());
            let written = written.and_then(|it| it.get(at));
            if own
                .item(at)
                .is_some_and(|it| self.has_unread(it, item, written))
            {
                return true;
            }
            self.path.pop();
        }
        let is_struct = own.parts.iter().any(|part| part["type"] == "object");
        let of_other_names = own.parts.iter().find_map(|it| schema_of_any_name(it));
        let unread_options =
            Flattened::unread_members(&own.parts, value, self.rules != Rules::Reply);
        for (name, member) in entries(value).filter(|_| is_struct) {
            self.path.push(name.clone());
            let named = own.property(name);
            // An enum has the notes of all its variants, and `named` is only from the variant that is read.
            if named.is_some() && unread_options.contains(name) && self.is_lost(&own.parts) {
                return true;
            }
            let written = written.and_then(|it| it.get(named.map_or(name, |it| it.0)));
            let is_unwritten = is_exact && written.is_none();
            let is_unread = match (named, of_other_names) {
                (Some((_, field)), _) if is_exact && has_alias(field, name) => true,
                // The tag fits, and its aliases are listed with its variant.
                (Some((_, field)), _) if field.get("const").is_some() => false,
                // A flattened `Option` or an untagged enum can ignore a declared field that it cannot read.
                (Some((_, field)), _) => {
                    (is_unwritten && !is_default(field, member) && self.is_ignored(&own.parts))
                        || self.has_unread(field, member, written)
                }
                (None, Some(entry)) => is_unwritten || self.has_unread(entry, member, written),
                (None, None) => match self.rules {
                    Rules::Input => {
                        is_other_variant(&own.parts, name) || self.is_ignored(&own.parts)
                    }
                    Rules::Reply => false,
                    Rules::Exact => true,
                },
            };
            if is_unread {
                return true;
            }
            self.path.pop();
        }
        false
    }

    /// Checks only the names of the arguments. An alias that the schema lacks must not turn off the check of all arguments.
    fn has_undeclared(&mut self, schema: &Value) -> bool {
        let declared = Names::in_schema(schema, self.types);
        let names = entries(self.input).map(|it| it.0);
        let mut others = names.filter(|it| !declared.takes_any && !declared.fields.contains(*it));
        others.any(|name| {
            self.path = vec![name.clone()];
            self.is_ignored(&[schema])
        })
    }

    /// As [`Self::is_ignored`], for a member that the type declares.
    fn is_lost(&mut self, parts: &[&Value]) -> bool {
        self.is_declared = self.is_ignored(parts);
        self.is_declared
    }

    /// Whether the type ignores the member at `self.path`. A schema does not list all aliases, so test that: no type of a field
    /// except `Value` accepts both of these replacements. A name is tested once for all objects with the schemas `parts`.
    fn is_ignored(&mut self, parts: &[&Value]) -> bool {
        let addresses = parts.iter().map(|it| std::ptr::from_ref(*it)).collect();
        let name = self.path.last().cloned().unwrap_or_default();
        if !self.probed.insert((addresses, name)) {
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

/// Whether a member that is no property names a variant of a flattened enum. serde reads only the first of several variants, and the
/// fields of a variant with an alias would not be checked.
fn is_other_variant(parts: &[&Value], name: &str) -> bool {
    let in_options = parts.iter().flat_map(|it| items(&it["anyOf"]));
    let enums = in_options.chain(parts.iter().copied());
    let mut variants = enums.flat_map(|it| items(&it["oneOf"]));
    variants.any(|it| items(&it["required"]).eq([name]) || has_alias(it, name))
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

//! Parses what a client or an operator sends, and refuses the members that its type would ignore.
//!
//! `serde_ignored` finds most of them. It cannot see into tagged and untagged enums, flattened fields and maps, so
//! [`loss::ignored`] looks at nested input too.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::round_trip::{encode, rewrite};
use super::{locate, parse};
use crate::json_schema::{ALIASES, entries, items, parts};
use crate::loss::{self, Node};
use crate::members::may_be_nested;
use crate::notes;
use crate::text::brief;

/// Refuses unknown fields at any depth. `is_struct` is true if `T` is known to be a struct without flattened fields.
pub(super) fn parse_strictly<T: Serialize + DeserializeOwned + JsonSchema>(
    json: &str,
    is_struct: bool,
) -> Result<T, String> {
    let parsed = parse_known_fields::<T>(json)?;
    let is_checked = is_struct && !may_be_nested(json.as_bytes());
    let Some(written) = (!is_checked).then(|| encode(&parsed).ok()).flatten() else {
        return Ok(parsed);
    };
    let declared = LazyCell::new(Declared::of::<T>);
    // Many clients send an absent value as fields that are null.
    let is_wanted =
        |member: &Node<'_>, _: &str| !member.is_empty() || !declared.has(member.name.as_ref());
    match loss::ignored([json.as_bytes(), &written], &rewrite::<T>, &is_wanted) {
        None => Ok(parsed),
        Some(ignored) if ignored.is_displaced || declared.may_drop(ignored.path.last()) => {
            Err(ignored.message())
        }
        Some(ignored) => Err(unknown_field(&ignored.path.join("."))),
    }
}

/// Refuses the unknown fields that `serde_ignored` can see.
fn parse_known_fields<T: DeserializeOwned>(json: &str) -> Result<T, String> {
    let mut unknown = None;
    let note = |path: serde_ignored::Path<'_>| unknown = Some(path.to_string().replace(".?", ""));
    let parsed = serde_ignored::deserialize(&mut serde_json::Deserializer::from_str(json), note)
        .map_err(|error| locate::<T>(json.as_bytes(), &error))?;
    unknown.map_or(Ok(parsed), |path| Err(unknown_field(&path)))
}

/// Parses the data of a message, or its reply. Ignores unknown fields, but not a declared field that a custom type would drop.
///
/// # Errors
///
/// The message names the field.
pub fn parse_message<T: Serialize + DeserializeOwned + JsonSchema>(
    json: &str,
) -> Result<T, String> {
    let parsed = parse::<T>(json.as_bytes())?;
    let Some(written) = json.contains('{').then(|| encode(&parsed).ok()).flatten() else {
        return Ok(parsed);
    };
    let declared = LazyCell::new(Declared::of::<T>);
    // Many senders write an empty text in place of an absent member.
    let is_wanted = |member: &Node<'_>, _: &str| {
        !member.is_empty() && member.text != r#""""# && declared.may_drop(member.name.as_ref())
    };
    let ignored = loss::ignored([json.as_bytes(), &written], &rewrite::<T>, &is_wanted);
    ignored.map_or(Ok(parsed), |ignored| Err(ignored.message()))
}

/// Fails unless `T` reads all of the data of a message without the alias of a field, which a later version could drop unnoticed. Accepts
/// the fields that `T` writes without reading them, such as the tag of a struct.
///
/// # Errors
///
/// The message names the field.
pub fn check_data<T: Serialize + DeserializeOwned + JsonSchema>(data: &str) -> Result<(), String> {
    let (again, declared) = (
        rewrite::<T>(data.as_bytes())?,
        LazyCell::new(Declared::of::<T>),
    );
    let is_variant = |name: &str| declared.variant_aliases.contains(name);
    let renamed = loss::renamed([data.as_bytes(), &again], &rewrite::<T>, &is_variant);
    // A variant can also be a string.
    let is_replaced = |name: &&String| {
        let count = |json: &str| {
            json.matches(&Value::from(name.as_str()).to_string())
                .count()
        };
        !is_variant(name) && count(data) > count(&String::from_utf8_lossy(&again))
    };
    let replaced = || declared.aliases.iter().find(is_replaced).cloned();
    let Some(path) = renamed.or_else(|| (data.as_bytes() != again).then(replaced)?) else {
        return Ok(());
    };
    parse_known_fields::<T>(data)?;
    Err(format!(
        "`{}` has a former name, or is not read",
        brief(&path)
    ))
}

fn unknown_field(path: &str) -> String {
    format!("unknown field `{}`", brief(path))
}

/// The names and notes in the schema of a type, at any depth.
struct Declared {
    /// The names of fields and variants.
    names: BTreeSet<String>,
    aliases: BTreeSet<String>,
    /// An activation compares these aliases, so no version drops them unnoticed.
    variant_aliases: BTreeSet<String>,
    is_custom: bool,
}

impl Declared {
    fn of<T: JsonSchema>() -> Self {
        let mut generator = SchemaGenerator::default();
        let schema = T::json_schema(&mut generator);
        let (schema, types) = (schema.as_value(), generator.definitions());
        let parts = parts(schema, types);
        let fields = parts.iter().flat_map(|part| entries(&part["properties"]));
        let aliases = parts.iter().flat_map(|part| aliases_of(part));
        let enums = parts.iter().filter(|part| part.get("properties").is_none());
        let variants = enums.flat_map(|part| items(&part["oneOf"]));
        Self {
            names: fields.map(|(name, _)| name.clone()).collect(),
            aliases: aliases.collect(),
            variant_aliases: variants.flat_map(aliases_of).collect(),
            is_custom: notes::is_custom(schema, types)
                || !T::inline_schema() && notes::is_custom_itself(schema),
        }
    }

    fn has(&self, name: Option<&String>) -> bool {
        name.is_some_and(|name| self.names.contains(name) || self.aliases.contains(name))
    }

    /// Whether the type declares a member, and may still drop it.
    fn may_drop(&self, name: Option<&String>) -> bool {
        self.is_custom && self.has(name)
    }
}

fn aliases_of(schema: &Value) -> impl Iterator<Item = String> {
    items(&schema[ALIASES]).filter_map(|alias| Some(alias.as_str()?.to_owned()))
}

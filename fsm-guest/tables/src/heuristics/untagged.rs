//! Finds the untagged enums that may be read back as another variant without a write noticing it.
//!
//! A write is refused if the row that is read back has other JSON, or if an enum with `#[data]` reports another variant (see
//! [`ambiguous`](super::ambiguous)). For any other enum, the schema must therefore show that no two variants write the same JSON.

use std::collections::BTreeMap;

use schemars::Schema;
use serde_json::Value;

use super::readers;
use crate::json_schema::{Types, constants, entries, items, parts, referred};

const CHECKED: &str = "x-note checked";

/// The keyword for the name of an overlapping enum that is the key of a map.
pub(super) const KEY: &str = "x-note untagged key";

/// The keyword of a number that is never written as an integer.
const FLOAT: &str = "x-note float";

/// The keywords that build a schema from other schemas.
const COMPOSITIONS: [&str; 4] = ["$ref", "allOf", "anyOf", "oneOf"];

/// Schemas that still agree after this many steps count as overlapping.
const MAX_STEPS: u32 = 12;

/// The depth to which two variants of an input are compared. Two recursive enums multiply the work at each step.
const MAX_COMPARED_STEPS: u32 = 6;

/// Marks the schema of an enum that reports its variant. The note is on a variant, because `#[serde(flatten)]` can separate
/// the variants from the other keywords of their enum.
pub fn note_checked(schema: &mut Schema) {
    let first = schema.pointer_mut("/anyOf/0");
    if let Some(first) = first.and_then(|it| <&mut Schema>::try_from(it).ok()) {
        first.insert(CHECKED.to_owned(), true.into());
    }
}

/// Whether these are the variants of an untagged enum that reports its variant.
pub(crate) fn is_of_data(variants: &Value) -> bool {
    variants[0][CHECKED] == true
}

/// Whether the schema is that of an untagged enum which does not report its variant, and whose variants overlap.
pub(super) fn is_ambiguous(schema: &Value, types: &Types) -> bool {
    // An empty object stands for the `None` of a flattened `Option`.
    let is_variant = |it: &&Value| it.as_object().is_none_or(|it| !it.is_empty());
    let variants: Vec<_> = items(&schema["anyOf"]).filter(is_variant).collect();
    let overlaps_earlier = |at: usize| {
        variants[..at]
            .iter()
            .any(|it| may_equal([it, variants[at]], types, MAX_STEPS))
    };
    schema["anyOf"][0].get(CHECKED).is_none() && (1..variants.len()).any(overlaps_earlier)
}

/// The fields of a row that contain an unchecked enum with overlapping variants, each with a description of that enum.
/// `row` must describe how the row is serialized.
pub(crate) fn overlaps(row: &Value, types: &Types) -> BTreeMap<String, String> {
    let of_part = |part: &Value| {
        let name = types
            .iter()
            .find(|it| std::ptr::eq(it.1, part))
            .map(|it| it.0.as_str());
        let overlaps = !is_option(part, name) && is_ambiguous(part, types);
        let key = part[KEY].as_str();
        (overlaps || key.is_some()).then(|| match key.or(name) {
            Some(name) if key.is_none() && part.get("properties").is_some() => {
                format!("an untagged enum that is flattened into {name}")
            }
            Some(name) => format!("the untagged enum {name}"),
            None => "an untagged enum".to_owned(),
        })
    };
    let row = referred(row, types).map_or(row, |it| it.1);
    let of_field = |(name, field): (&String, _)| {
        Some((
            name.clone(),
            parts(field, types).into_iter().find_map(of_part)?,
        ))
    };
    entries(&row["properties"]).filter_map(of_field).collect()
}

/// The way in which an untagged enum in an argument or a reply can drop a field without an error.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Risk {
    /// A variant accepts the values of a later one.
    Shadowed,
    /// A later variant ignores a field with a wrong value, and the enum cannot be asked which variant it reads.
    Unchecked,
}

impl Risk {
    /// The first risk of an enum in a schema, at any depth.
    pub(crate) fn in_schema(schema: &Value, types: &Types) -> Option<Self> {
        parts(schema, types).into_iter().find_map(|part| {
            let variants: Vec<_> = items(&part["anyOf"]).collect();
            let mut pairs =
                (1..variants.len()).flat_map(|at| variants[..at].iter().map(move |it| (*it, at)));
            let is_checked = variants.iter().any(|it| readers::of_variant(it).is_some());
            pairs.find_map(|(earlier, at)| {
                let applies = |risk: Self, pair| {
                    risk.drops_field(pair, types, MAX_COMPARED_STEPS)
                        .then_some(risk)
                };
                applies(Self::Shadowed, [earlier, variants[at]]).or_else(|| {
                    applies(Self::Unchecked, [variants[at], earlier]).filter(|_| !is_checked)
                })
            })
        })
    }

    /// Whether the first schema may accept an object that is meant for the second, and ignore one of its fields.
    fn drops_field(self, schemas: [&Value; 2], types: &Types, steps: u32) -> bool {
        let [own, other] = schemas.map(|it| referred(it, types).map_or(it, |it| it.1));
        let Some(steps) = steps.checked_sub(1).filter(|_| own != other) else {
            return false;
        };
        let [tags, others] = schemas.map(|it| tags(it, types));
        let separates = |(name, tag): (&&String, &&Value)| {
            others
                .get(name)
                .map_or(self == Self::Shadowed, |it| it != tag)
        };
        if tags.iter().any(separates) {
            return false;
        }
        let contents = ["items", "additionalProperties"]
            .iter()
            .filter_map(|it| Some([own.get(it)?, other.get(it)?]));
        let mut pairs = (variants(own).map(|it| [it, other]))
            .chain(variants(other).map(|it| [own, it]))
            .chain(contents);
        if pairs.any(|it| self.drops_field(it, types, steps)) {
            return true;
        }
        // A sender can add the fields of another variant, as in `{"data": .., "errors": []}`.
        let may_be_given = |name: &str| match other["properties"].get(name) {
            Some(field) => may_equal([&own["properties"][name], field], types, MAX_STEPS),
            None => self == Self::Unchecked,
        };
        let is_ignored = |(name, field): (&String, &Value)| match own["properties"].get(name) {
            Some(own) => self.drops_field([own, field], types, steps),
            None => !has_further_properties(own) && own.get("additionalProperties").is_none(),
        };
        own["type"] == "object"
            && items(&own["required"])
                .filter_map(Value::as_str)
                .all(may_be_given)
            && entries(&other["properties"]).any(is_ignored)
    }
}

/// The required properties that allow only one value. The tag of a variant that wraps a struct stands beside the reference to that struct.
fn tags<'a>(schema: &'a Value, types: &'a Types) -> BTreeMap<&'a String, &'a Value> {
    let target = |schema: &'a Value| referred(schema, types).map_or(schema, |it| it.1);
    let mut tags = BTreeMap::new();
    for object in [schema, target(schema)] {
        for (name, field) in entries(&object["properties"]) {
            if let [only] = constants(target(field))[..]
                && items(&object["required"]).any(|it| it == name)
            {
                tags.insert(name, only);
            }
        }
    }
    tags
}

fn variants(schema: &Value) -> impl Iterator<Item = &Value> {
    items(&schema["anyOf"]).chain(items(&schema["oneOf"]))
}

/// Whether the schema is that of an `Option`, whose `Some` a write checks. An enum with a last variant without fields has a
/// similar schema. An `Option` has a name only as the field of a newtype.
fn is_option(schema: &Value, name: Option<&str>) -> bool {
    let is_composed = |it: &Value| COMPOSITIONS.iter().any(|keyword| it.get(keyword).is_some());
    let is_newtype =
        || entries(schema).any(|it| it.0.starts_with("x-note type ") && !it.0.contains("::"));
    let variants: Vec<_> = items(&schema["anyOf"]).collect();
    matches!(variants[..], [some, none] if is_composed(some) && none["type"] == "null")
        && (name.is_none() || is_newtype())
}

/// False only if no JSON fits both schemas.
fn may_equal([left, right]: [&Value; 2], types: &Types, steps: u32) -> bool {
    let Some(steps) = steps.checked_sub(1) else {
        return true;
    };
    let both = [[left, right], [right, left]];
    for [own, other] in both
        .into_iter()
        .filter(|it| it[0].get("properties").is_none())
    {
        let target = referred(own, types).map(|it| it.1);
        let mut choices = items(&own["oneOf"])
            .chain(items(&own["anyOf"]))
            .chain(target)
            .peekable();
        if choices.peek().is_some() {
            return choices.any(|it| may_equal([it, other], types, steps));
        }
    }
    let [constants, others] = [left, right].map(constants);
    if !constants.is_empty() && !others.is_empty() {
        return constants.iter().any(|it| others.contains(it));
    }
    let has_required = |[own, other]: [&Value; 2]| {
        let mut required = items(&own["required"]).filter_map(Value::as_str);
        required.all(|name| match other["properties"].get(name) {
            Some(value) => may_equal([&own["properties"][name], value], types, steps),
            None => has_further_properties(other),
        })
    };
    let is_short_enough = |[own, other]: [&Value; 2]| {
        own["minItems"].as_u64() <= other["maxItems"].as_u64().or(Some(u64::MAX))
    };
    let has_equal_items = || {
        let pairs = items(&left["prefixItems"]).zip(items(&right["prefixItems"]));
        let shared = left["minItems"]
            .as_u64()
            .max(right["minItems"].as_u64())
            .unwrap_or_default();
        (0..shared)
            .zip(pairs)
            .all(|(_, pair)| may_equal(pair.into(), types, steps))
    };
    let [kinds, others] = [left, right].map(kinds);
    let mut shared = kinds.iter().filter(|it| others.contains(it));
    kinds.is_empty()
        || others.is_empty()
        || shared.any(|kind| match *kind {
            "object" => both.into_iter().all(has_required),
            "array" => both.into_iter().all(is_short_enough) && has_equal_items(),
            "string" => !both.into_iter().any(excludes_by_format),
            _ => true,
        })
}

/// Whether the format of `own` allows no string of `other`. A decimal can also be base64.
fn excludes_by_format([own, other]: [&Value; 2]) -> bool {
    let is_word = |it: &&Value| {
        it.as_str()
            .is_some_and(|it| !it.contains(|char: char| char.is_ascii_digit() || char == '-'))
    };
    let has_only_words =
        Some(constants(other)).is_some_and(|it| !it.is_empty() && it.iter().all(is_word));
    match own["format"].as_str() {
        Some(format @ ("uuid" | "date-time")) => {
            has_only_words || other.get("format").is_some_and(|it| it != format)
        }
        Some("decimal") => has_only_words,
        _ => false,
    }
}

/// The JSON types of a schema. Empty if it allows any.
fn kinds(schema: &Value) -> Vec<&str> {
    let own = items(&schema["type"]).chain([&schema["type"]]);
    let mut kinds: Vec<_> = own.filter_map(Value::as_str).collect();
    if kinds.contains(&"number") && schema.get(FLOAT).is_none() {
        kinds.push("integer");
    }
    kinds
}

/// Whether an object may have properties that its schema does not name: it is a map, or has flattened fields.
fn has_further_properties(object: &Value) -> bool {
    let keywords = [
        "additionalProperties",
        "patternProperties",
        "unevaluatedProperties",
    ];
    keywords
        .iter()
        .chain(&COMPOSITIONS)
        .any(|it| object.get(it).is_some_and(|it| *it != false))
}

//! Rewrites any JSON Schema as a Schema Object of OpenAPI 3.0, which allows only a fixed set of keywords.
//!
//! A constraint that OpenAPI 3.0 cannot express is loosened or left out.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

const COMPONENTS: &str = "#/components/schemas/";

const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];

type Keywords = Map<String, Value>;

/// Converts the schemas of one service.
pub(super) struct Dialect<'a> {
    types: &'a Map<String, Value>,
    /// The name of the component for each type.
    names: BTreeMap<&'a str, String>,
}

impl<'a> Dialect<'a> {
    /// No type gets the name `reserved`.
    pub(super) fn new(types: &'a Map<String, Value>, reserved: &str) -> Self {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
        let (mut names, mut taken) = (BTreeMap::new(), BTreeSet::from([reserved.to_owned()]));
        for (number, name) in types.keys().enumerate() {
            let mut component = name.replace(|letter: char| !is_allowed(letter), "_");
            while component.is_empty()
                || taken.contains(&component)
                || (component != *name && types.contains_key(&component))
            {
                component = format!("{component}_{number}");
            }
            taken.insert(component.clone());
            names.insert(name.as_str(), component);
        }
        Self { types, names }
    }

    pub(super) fn components(&self) -> Map<String, Value> {
        let all = self.names.iter();
        all.map(|(name, component)| (component.clone(), self.schema(&self.types[*name])))
            .collect()
    }

    pub(super) fn schema(&self, schema: &Value) -> Value {
        match schema {
            Value::Object(keywords) => self.object(keywords),
            Value::Bool(false) => json!({ "not": {} }),
            _ => json!({}),
        }
    }

    pub(super) fn object(&self, old: &Keywords) -> Value {
        let mut new = Keywords::new();
        for (keyword, value) in old {
            new.extend(
                self.keyword(keyword, value)
                    .map(|value| (keyword.clone(), value)),
            );
        }
        convert_values(old, &mut new);
        self.convert_collections(old, &mut new);
        convert_type(old, &mut new);
        if new
            .get("default")
            .is_some_and(|default| !fits(default, &new))
        {
            new.remove("default");
        }
        let target = old.get("$ref").and_then(Value::as_str);
        if let Some(name) = target.and_then(|path| self.names.get(path.strip_prefix(COMPONENTS)?)) {
            let reference = json!({ "$ref": format!("{COMPONENTS}{name}") });
            if new.is_empty() {
                return reference;
            }
            // OpenAPI 3.0 ignores the siblings of a reference.
            require(&mut new, reference);
        }
        Value::Object(new)
    }

    /// The value of a keyword that has the same meaning in OpenAPI 3.0.
    fn keyword(&self, keyword: &str, value: &Value) -> Option<Value> {
        let is_valid = match (keyword, value) {
            ("properties", Value::Object(all)) => {
                let all = all
                    .iter()
                    .map(|(name, part)| (name.clone(), self.schema(part)));
                return Some(Value::Object(all.collect()));
            }
            ("allOf" | "anyOf" | "oneOf", Value::Array(all)) if !all.is_empty() => {
                return Some(Value::Array(
                    all.iter().map(|part| self.schema(part)).collect(),
                ));
            }
            ("not", _) | ("additionalProperties", Value::Object(_)) => {
                return Some(self.schema(value));
            }
            ("required", Value::Array(all)) => {
                let mut seen = BTreeSet::new();
                let names = all.iter().filter_map(Value::as_str);
                let names: Vec<&str> = names.filter(|name| seen.insert(*name)).collect();
                return (!names.is_empty()).then(|| json!(names));
            }
            ("enum", Value::Array(all)) => !all.is_empty(),
            ("title" | "description" | "format" | "pattern", _) => value.is_string(),
            ("minimum" | "maximum", _) => value.is_number(),
            ("multipleOf", _) => value.as_f64().is_some_and(|number| number > 0.0),
            ("minLength" | "maxLength" | "minItems" | "maxItems", _) => value.is_u64(),
            ("minProperties" | "maxProperties", _) => value.is_u64(),
            ("nullable" | "readOnly" | "writeOnly" | "deprecated", _) => value.is_boolean(),
            ("uniqueItems" | "additionalProperties", _) => value.is_boolean(),
            ("discriminator", _) => value["propertyName"].is_string(),
            ("default" | "example", _) => true,
            _ => keyword.starts_with("x-"),
        };
        is_valid.then(|| value.clone())
    }

    /// Converts the items of arrays and tuples, and the values of maps whose keys have a pattern.
    fn convert_collections(&self, old: &Keywords, new: &mut Keywords) {
        let items = ["prefixItems", "items", "additionalItems"].into_iter();
        let items = items.filter_map(|item| old.get(item)).flat_map(one_or_all);
        if let Some(items) = self.any_of(items) {
            new.insert("items".to_owned(), items);
        }
        if let Some(Value::Object(patterns)) = old.get("patternProperties") {
            let values = patterns.values().chain(old.get("additionalProperties"));
            new.extend(
                self.any_of(values)
                    .map(|schema| ("additionalProperties".to_owned(), schema)),
            );
        }
    }

    fn any_of<'v>(&self, schemas: impl Iterator<Item = &'v Value>) -> Option<Value> {
        let possible = schemas.filter(|schema| schema.as_bool() != Some(false));
        let mut all: Vec<Value> = possible.map(|choice| self.schema(choice)).collect();
        all.dedup();
        match all.len() {
            0 | 1 => all.pop(),
            _ => Some(json!({ "anyOf": all })),
        }
    }
}

fn one_or_all(value: &Value) -> &[Value] {
    match value {
        Value::Array(all) => all.as_slice(),
        one => std::slice::from_ref(one),
    }
}

/// Adds a schema that a value must also match.
fn require(keywords: &mut Keywords, schema: Value) {
    if let Value::Array(all) = keywords.entry("allOf").or_insert(json!([])) {
        all.push(schema);
    }
}

/// Converts constants, examples and exclusive bounds.
fn convert_values(old: &Keywords, new: &mut Keywords) {
    if let Some(value) = old.get("const") {
        new.insert("enum".to_owned(), json!([value]));
    }
    if let Some(first) = old.get("examples").and_then(|examples| examples.get(0)) {
        new.entry("example").or_insert_with(|| first.clone());
    }
    for (exclusive, bound) in [
        ("exclusiveMinimum", "minimum"),
        ("exclusiveMaximum", "maximum"),
    ] {
        match old.get(exclusive) {
            Some(value) if value.is_number() => {
                new.insert(bound.to_owned(), value.clone());
            }
            Some(Value::Bool(true)) if new.contains_key(bound) => {}
            _ => continue,
        }
        new.insert(exclusive.to_owned(), json!(true));
    }
}

/// OpenAPI 3.0 has no list of types and no type `null`, and each array needs `items`.
fn convert_type(old: &Keywords, new: &mut Keywords) {
    let declared = old.get("type").into_iter().flat_map(one_or_all);
    let declared: Vec<&str> = declared.filter_map(Value::as_str).collect();
    let is_nullable = declared.contains(&"null");
    if is_nullable {
        new.insert("nullable".to_owned(), json!(true));
    }
    let mut choices = Vec::new();
    for name in TYPES.into_iter().filter(|name| declared.contains(name)) {
        let mut choice = Keywords::new();
        choice.insert("type".to_owned(), json!(name));
        if name == "array" {
            choice.insert("items".to_owned(), new.remove("items").unwrap_or(json!({})));
        }
        choice.extend(
            new.get("nullable")
                .map(|nullable| ("nullable".to_owned(), nullable.clone())),
        );
        choices.push(choice);
    }
    match choices.len() {
        0 if is_nullable => {
            new.insert("enum".to_owned(), json!([null]));
        }
        0 => {}
        1 => new.extend(choices.remove(0)),
        _ => require(new, json!({ "anyOf": choices })),
    }
}

/// Whether a default has the type of its schema, and is within the bounds. Rust's `Default` knows nothing of either.
fn fits(default: &Value, schema: &Keywords) -> bool {
    let is_set = |keyword: &str| schema.get(keyword).and_then(Value::as_bool) == Some(true);
    let within = |value: f64, least: &str, most: &str| {
        let bound = |keyword: &str| schema.get(keyword).and_then(Value::as_f64);
        bound(least)
            .is_none_or(|limit| value > limit || (value == limit && !is_set("exclusiveMinimum")))
            && bound(most).is_none_or(|limit| {
                value < limit || (value == limit && !is_set("exclusiveMaximum"))
            })
    };
    let declared = schema.get("type").and_then(Value::as_str);
    let is = |name: &str| declared.is_none_or(|declared| declared == name);
    let choices = schema.get("enum").and_then(Value::as_array);
    let has_shape = match default {
        Value::Null if is_set("nullable") => return true,
        Value::Null => declared.is_none(),
        Value::Bool(_) => is("boolean"),
        Value::Number(number) => {
            (is("number") || (is("integer") && !number.is_f64()))
                && number
                    .as_f64()
                    .is_some_and(|value| within(value, "minimum", "maximum"))
        }
        Value::String(text) => {
            // Few patterns and formats allow an empty string.
            let has_syntax = schema.contains_key("pattern") || schema.contains_key("format");
            is("string")
                && !(text.is_empty() && has_syntax)
                && within(text.chars().count() as f64, "minLength", "maxLength")
        }
        Value::Array(all) => is("array") && within(all.len() as f64, "minItems", "maxItems"),
        Value::Object(all) => {
            is("object") && within(all.len() as f64, "minProperties", "maxProperties")
        }
    };
    has_shape && choices.is_none_or(|choices| choices.contains(default))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `tests/tables/openapi.rs` gives the right side of each pair to a validator.
    #[test]
    fn each_json_schema_keyword_is_converted_to_openapi_or_dropped() {
        let cases: Vec<[Value; 2]> = serde_json::from_str(include_str!("cases.json")).unwrap();
        let types = json!({ "Seat": {} });
        let dialect = Dialect::new(types.as_object().unwrap(), "Problem");
        for [schema, expected] in cases {
            assert_eq!(dialect.schema(&schema), expected, "{schema}");
            assert_eq!(dialect.schema(&expected), expected);
        }
    }

    #[test]
    fn components_are_renamed_to_valid_unique_names_and_references_are_updated() {
        let to = |name: &str| json!({ "$ref": format!("{COMPONENTS}{name}") });
        let types =
            json!({ "A B": to("Problem"), "A_B": to("A B"), "Problem": to("Ä"), "Ä": to("A_B") });
        let dialect = Dialect::new(types.as_object().unwrap(), "Problem");
        assert_eq!(
            Value::Object(dialect.components()),
            json!({ "A_B_0": to("Problem_2"), "A_B": to("A_B_0"), "Problem_2": to("_"), "_": to("A_B") })
        );
    }
}

//! The shape of a type: which JSON values it can read. It is the type's schema without type names and documentation.

mod messages;
mod narrowing;
mod skipped;
mod values;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::json_schema::{ALIASES, Types, constants, entries, items, parts, referred};
use crate::notes;

/// The schema keywords whose values must not change between versions.
const RULES: [&str; 9] = [
    "const",
    "format",
    "maxItems",
    "maxLength",
    "minItems",
    "minLength",
    "not",
    "pattern",
    "uniqueItems",
];

/// The schema keywords that contain a schema, a list of schemas, or an object of schemas.
const SINGLE_PARTS: [&str; 3] = ["additionalProperties", "items", "propertyNames"];
const LISTED_PARTS: [&str; 4] = ["allOf", "anyOf", "oneOf", "prefixItems"];
const NAMED_PARTS: [&str; 2] = ["patternProperties", "properties"];

/// The forms that a value can have: one for each variant of an enum, and for `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shape(Vec<Form>);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Form {
    /// The keywords that must not change, including the type and the defaults of properties.
    rules: BTreeMap<String, Value>,
    /// The range of values, if the type is an integer.
    #[serde(skip_serializing_if = "Option::is_none")]
    range: Option<(i64, u64)>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    parts: BTreeMap<String, Shape>,
    /// If this form is a variant under a former name, the same variant under its present name.
    #[serde(skip_serializing_if = "Option::is_none")]
    alias_of: Option<Box<Form>>,
    #[serde(skip_serializing_if = "skipped::Defaults::is_empty")]
    skipped: skipped::Defaults,
}

/// A field of a row, or an argument.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Field {
    pub(crate) shape: Shape,
    /// The value of the field if it is missing, as JSON. `None` if the field is required.
    pub(crate) default: Option<String>,
    /// The types of the nested fields at any depth, under names such as `Contact.email`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) inner_types: notes::Notes,
    /// The enums that are keys of maps, at any depth.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) map_keys: notes::MapKeys,
    /// Whether a type at any depth is [custom](notes::is_custom), has a flattened field, or is an untagged enum whose variant a write
    /// cannot see. Known only for the module that is being activated.
    #[serde(skip)]
    pub(crate) is_custom: bool,
    #[serde(skip)]
    pub(crate) flattens: bool,
    #[serde(skip)]
    pub(crate) has_unmarked_enum: bool,
    /// Whether stored values may lack this field although their writer knew it. Only for the data of messages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) may_be_omitted: bool,
}

pub(crate) type Fields = BTreeMap<String, Field>;

/// The properties of an object.
pub(crate) fn fields(schema: &Value, types: &Types) -> Fields {
    let schema = referred(schema, types).map_or(schema, |(_, schema)| schema);
    let field = |(name, property): (&String, &Value)| {
        let shape = Shape::of(property, types, &mut Vec::new());
        let default = default_of(schema, name).map(Value::to_string);
        let parts = parts(property, types);
        (
            name.clone(),
            Field {
                shape,
                default,
                inner_types: notes::field_types(&parts),
                map_keys: notes::map_keys(&parts),
                is_custom: notes::is_custom(property, types),
                flattens: notes::flattens(&parts),
                has_unmarked_enum: notes::has_unmarked_enum(&parts),
                may_be_omitted: false,
            },
        )
    };
    entries(&schema["properties"]).map(field).collect()
}

/// Like [`fields`], but a property with an alias is listed under that alias, which is its stored name.
pub(crate) fn stored_fields(schema: &Value, types: &Types) -> Fields {
    let object = referred(schema, types).map_or(schema, |(_, schema)| schema);
    let stored = |(name, field): (String, Field)| {
        let alias = object["properties"][&name][ALIASES][0].as_str();
        (alias.map_or(name, str::to_owned), field)
    };
    fields(schema, types).into_iter().map(stored).collect()
}

/// The schema of a variant with `alias` in place of its name. The name is a constant, a tag, or the only property.
fn renamed(variant: &Value, alias: &Value) -> Value {
    let mut schema = variant.clone();
    let is_tag = |(_, it): &(&String, &Value)| it.get("const").is_some();
    let properties = || entries(&variant["properties"]);
    match (
        properties().find(is_tag),
        properties().next(),
        alias.as_str(),
    ) {
        (Some((tag, _)), ..) => schema["properties"][tag]["const"] = alias.clone(),
        (None, Some((_, content)), Some(name)) => {
            schema["properties"] = json!({ name: content });
            schema["required"] = json!([name]);
        }
        _ => schema["const"] = alias.clone(),
    }
    schema
}

fn default_of<'a>(object: &'a Value, property: &str) -> Option<&'a Value> {
    let is_required = items(&object["required"]).any(|name| name == property);
    (!is_required).then(|| &object["properties"][property]["default"])
}

impl Shape {
    /// `path` lists the enclosing types, to detect recursion.
    fn of<'a>(schema: &Value, types: &'a Types, path: &mut Vec<&'a String>) -> Self {
        if let Some((name, target)) = referred(schema, types) {
            if let Some(up) = path.iter().rev().position(|outer| *outer == name) {
                return Self(vec![Form::with("recursive", up.into())]);
            }
            path.push(name);
            let mut shape = Self::of(target, types, path);
            path.pop();
            // An internally tagged variant that wraps a struct has its tag as a property beside the `$ref`.
            if schema["properties"].is_object() {
                let mut own = Form::of(schema, &schema["type"], types, path);
                own.parts.insert("$ref".to_owned(), shape);
                shape = Self(vec![own]);
            }
            return shape;
        }
        let is_option = |list: &&Value| items(list).count() == 2 && list[1]["type"] == "null";
        let variants = schema
            .get("oneOf")
            .or(schema.get("anyOf").filter(is_option));
        if let Some(variants) = variants.filter(|_| schema.get("properties").is_none()) {
            let mut forms = Vec::new();
            for variant in items(variants) {
                let own = Self::of(variant, types, path).0;
                forms.extend_from_slice(&own);
                for alias in items(&variant[ALIASES]) {
                    let former = Self::of(&renamed(variant, alias), types, path)
                        .0
                        .into_iter();
                    forms.extend(former.map(|it| Form {
                        alias_of: own.first().cloned().map(Box::new),
                        ..it
                    }));
                }
            }
            return Self(forms);
        }
        let constants = constants(schema);
        let forms = match &schema["type"] {
            _ if !constants.is_empty() => constants.into_iter().map(Form::constant).collect(),
            Value::Array(all) => all
                .iter()
                .map(|it| Form::of(schema, it, types, path))
                .collect(),
            one => vec![Form::of(schema, one, types, path)],
        };
        Self(forms)
    }

    /// Whether every value of `old` is read as the same value.
    pub(crate) fn reads(&self, old: &Self) -> bool {
        old.0.iter().all(|it| self.reads_form(it))
    }

    /// Whether `old` is read as one variant. A former name must still mean the same variant as the present name.
    fn reads_form(&self, old: &Form) -> bool {
        let readers = |old| self.0.iter().filter(move |it| it.reads(old));
        let mut all = readers(old).chain(old.alias_of.as_deref().into_iter().flat_map(readers));
        let is_same = |first: &Form, other: &Form| {
            let has_no_alias = [old, first, other].iter().all(|it| it.alias_of.is_none());
            has_no_alias || first.variant() == other.variant()
        };
        readers(old)
            .next()
            .is_some_and(|first| all.all(|it| is_same(first, it)))
    }

    /// Applies `change` to each form of `old` at any depth, after the form of this shape that reads it.
    fn find_change(
        &self,
        old: &Self,
        change: &dyn Fn(&Form, &Form) -> Option<String>,
    ) -> Option<String> {
        old.0.iter().find_map(|old| {
            let new = self.0.iter().find(|it| it.reads(old))?;
            let mut parts = old.parts.iter();
            change(new, old).or_else(|| {
                parts.find_map(|(part, it)| new.parts.get(part)?.find_change(it, change))
            })
        })
    }

    pub(crate) fn has_null(&self) -> bool {
        self.0.contains(&Form::constant(&Value::Null))
    }

    /// Removes the aliases that no stored value can have, such as a second spelling for clients.
    pub(crate) fn retain_stored_aliases(&mut self, stored: Option<&Self>) {
        self.0.retain(|form| {
            form.alias_of.is_none() || stored.is_some_and(|stored| stored.has_form_read_by(form))
        });
        for Form {
            parts, alias_of, ..
        } in &mut self.0
        {
            let of_variant = alias_of.iter_mut().flat_map(|it| it.parts.values_mut());
            let parts = parts.values_mut().chain(of_variant);
            parts.for_each(|part| part.retain_stored_aliases(stored));
        }
    }

    fn has_form_read_by(&self, new: &Form) -> bool {
        let mut forms = self.0.iter();
        forms.any(|old| new.reads(old) || old.parts.values().any(|part| part.has_form_read_by(new)))
    }

    /// The former names of variants without fields.
    pub(crate) fn aliases(&self) -> impl Iterator<Item = &Value> {
        let former = self.0.iter().filter(|it| it.alias_of.is_some());
        former.filter_map(|it| it.rules.get("const"))
    }

    /// Whether the shape contains a map with integer keys at any depth. A schema does not have the range of such keys.
    pub(crate) fn has_number_keys(&self) -> bool {
        let mut parts = self.0.iter().flat_map(|form| &form.parts);
        parts.any(|(name, it)| name.starts_with("patternProperties/") || it.has_number_keys())
    }

    /// Whether the shape contains a part that takes any JSON, at any depth.
    pub(crate) fn has_any(&self) -> bool {
        // The items of a list or a map have no part if they can be anything.
        let is_any = |form: &Form| {
            let kind = form.rules.get("type");
            form.parts.is_empty()
                && kind.is_some_and(|kind| kind.is_null() || kind == "array" || kind == "object")
        };
        self.0
            .iter()
            .any(|form| is_any(form) || form.parts.values().any(Self::has_any))
    }

    /// Whether the shape contains an `f32` or `f64` at any depth.
    pub(crate) fn has_float(&self) -> bool {
        self.0.iter().any(|form| {
            let format = form.rules.get("format").and_then(Value::as_str);
            matches!(format, Some("float" | "double")) || form.parts.values().any(Self::has_float)
        })
    }
}

impl Form {
    fn with(rule: &str, value: Value) -> Self {
        Self {
            rules: [(rule.to_owned(), value)].into(),
            ..Self::default()
        }
    }

    /// The form under its present name.
    fn variant(&self) -> &Self {
        self.alias_of.as_deref().unwrap_or(self)
    }

    fn constant(value: &Value) -> Self {
        Self::with("const", value.clone())
    }

    fn of<'a>(schema: &Value, kind: &Value, types: &'a Types, path: &mut Vec<&'a String>) -> Self {
        if kind == "null" {
            return Self::constant(&Value::Null);
        }
        let mut form = Self::with("type", kind.clone());
        form.skipped = skipped::Defaults::of(schema);
        for (keyword, value) in entries(schema) {
            let mut add = |name: String, part: &Value| {
                form.parts.insert(name, Shape::of(part, types, path));
            };
            match keyword.as_str() {
                it if SINGLE_PARTS.contains(&it) && value.is_object() => add(it.into(), value),
                it if LISTED_PARTS.contains(&it) => {
                    (items(value).enumerate())
                        .for_each(|(at, part)| add(format!("{it}/{at}"), part));
                }
                it if NAMED_PARTS.contains(&it) => {
                    entries(value).for_each(|(name, part)| add(format!("{it}/{name}"), part));
                }
                it if RULES.contains(&it) => drop(form.rules.insert(it.into(), value.clone())),
                _ => {}
            }
        }
        for (name, _) in entries(&schema["properties"]) {
            let default = default_of(schema, name).cloned();
            (form.rules).extend(default.map(|it| (format!("default/{name}"), it)));
        }
        if let Some((min, max)) = schema["format"].as_str().and_then(range_of) {
            form.rules.remove("format");
            let (least, most) = (schema["minimum"].as_i64(), schema["maximum"].as_u64());
            form.range = Some((least.unwrap_or(min), most.unwrap_or(max)));
        }
        form
    }

    fn reads(&self, old: &Self) -> bool {
        // An untagged enum takes the first variant that fits, so a wider one could take the values of the next.
        if self.parts.contains_key("anyOf/0") {
            return self == old;
        }
        // Integers of 128 bits have a format instead of a range.
        match (
            self.range,
            self.rules.get("format").and_then(Value::as_str),
            old.range,
        ) {
            (Some((min, max)), _, Some((old_min, old_max))) => {
                return min <= old_min && max >= old_max;
            }
            (None, Some("int128"), Some(_)) => return true,
            (None, Some("uint128"), Some((old_min, _))) => return old_min >= 0,
            (new, _, old) if new != old => return false,
            _ => {}
        }
        // A new property needs a default, and the old type must not be a map, whose other entries would be lost.
        let is_property = |part: &String| part.starts_with("properties/");
        let is_struct = old.parts.keys().any(is_property)
            && self.parts.keys().all(|it| is_property(it) || it == "$ref");
        let added = self.parts.keys().filter(|it| !old.parts.contains_key(*it));
        let added = added.map(|part| self.default_rule(part).filter(|_| is_struct));
        let Some(added) = added.collect::<Option<Vec<&String>>>() else {
            return false;
        };
        let is_read =
            |(name, old): (&String, &Shape)| self.parts.get(name).is_some_and(|new| new.reads(old));
        let is_kept = |(rule, value): (&String, &Value)| {
            self.rules.get(rule) == Some(value) || skipped::is_same_default(self, old, rule)
        };
        let rules = self.rules.keys().filter(|key| !added.contains(key));
        rules.eq(old.rules.keys()) && old.rules.iter().all(is_kept) && old.parts.iter().all(is_read)
    }

    /// The rule with the default of a part, if the part is an optional property.
    fn default_rule(&self, part: &str) -> Option<&String> {
        let rule = format!("default/{}", part.strip_prefix("properties/")?);
        self.rules.get_key_value(&rule).map(|it| it.0)
    }
}

/// The values of an integer with this format. `usize` has 32 bits in WebAssembly.
fn range_of(format: &str) -> Option<(i64, u64)> {
    let bits = match format
        .strip_prefix('u')
        .unwrap_or(format)
        .strip_prefix("int")?
    {
        "" => 32,
        bits => bits
            .parse::<u32>()
            .ok()
            .filter(|it| (8..=64).contains(it))?,
    };
    Some(match format.starts_with('u') {
        true => (0, u64::MAX >> (64 - bits)),
        false => (i64::MIN >> (64 - bits), u64::MAX >> (65 - bits)),
    })
}

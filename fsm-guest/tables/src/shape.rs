//! The shape of a type: which JSON values it can read. It is the type's schema without type names and documentation.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The targets of `$ref`, by name.
pub(crate) type Types = Map<String, Value>;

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
}

/// A field of a row, or an argument.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Field {
    pub(crate) shape: Shape,
    /// The value of the field if it is missing, as JSON. `None` if the field is required.
    pub(crate) default: Option<String>,
}

pub(crate) type Fields = BTreeMap<String, Field>;

/// The properties of an object.
pub(crate) fn fields(schema: &Value, types: &Types) -> Fields {
    let schema = referred(schema, types).map_or(schema, |(_, schema)| schema);
    let field = |(name, property): (&String, &Value)| {
        let shape = Shape::of(property, types, &mut Vec::new());
        let default = default_of(schema, name).map(Value::to_string);
        (name.clone(), Field { shape, default })
    };
    entries(&schema["properties"]).map(field).collect()
}

fn referred<'a>(schema: &Value, types: &'a Types) -> Option<(&'a String, &'a Value)> {
    types.get_key_value(schema["$ref"].as_str()?.rsplit('/').next()?)
}

fn default_of<'a>(object: &'a Value, property: &str) -> Option<&'a Value> {
    let is_required = items(&object["required"]).any(|name| name == property);
    (!is_required).then(|| &object["properties"][property]["default"])
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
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
            let shapes = items(variants).map(|variant| Self::of(variant, types, path));
            return Self(shapes.flat_map(|shape| shape.0).collect());
        }
        let constants: Vec<&Value> = items(&schema["enum"]).chain(schema.get("const")).collect();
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
        let is_read = |old| self.0.iter().any(|form| form.reads(old));
        old.0.iter().all(is_read)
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

    fn constant(value: &Value) -> Self {
        Self::with("const", value.clone())
    }

    fn of<'a>(schema: &Value, kind: &Value, types: &'a Types, path: &mut Vec<&'a String>) -> Self {
        if kind == "null" {
            return Self::constant(&Value::Null);
        }
        let mut form = Self::with("type", kind.clone());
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
        let is_wide = match (self.range, old.range) {
            (Some((min, max)), Some((old_min, old_max))) => min <= old_min && max >= old_max,
            (new, old) => new == old,
        };
        let mut parts = self.parts.values().zip(old.parts.values());
        is_wide
            && self.rules == old.rules
            && self.parts.keys().eq(old.parts.keys())
            && parts.all(|(new, old)| new.reads(old))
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

/// For messages.
impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let forms: Vec<String> = self.0.iter().map(Form::to_string).collect();
        f.write_str(&forms.join(" | "))
    }
}

impl fmt::Display for Form {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |rule| self.rules.get(rule).and_then(Value::as_str);
        match (self.rules.get("const"), self.range) {
            (Some(constant), _) => write!(f, "{constant}"),
            (_, Some((min, max))) => match (min < 0, u64::BITS - max.leading_zeros()) {
                (false, bits) if min == 0 && bits % 8 == 0 => write!(f, "u{bits}"),
                (true, bits) if bits % 8 == 7 => write!(f, "i{}", bits + 1),
                _ => write!(f, "{min}..={max}"),
            },
            _ if self.parts.is_empty() => {
                f.write_str(text("format").or(text("type")).unwrap_or("any"))
            }
            _ => {
                let part = |(name, shape): (&String, &Shape)| match name.strip_prefix("properties/")
                {
                    Some(name) => format!("{name}: {shape}"),
                    None => shape.to_string(),
                };
                let parts: Vec<String> = self.parts.iter().map(part).collect();
                match text("type") {
                    Some("array") => write!(f, "[{}]", parts.join(", ")),
                    _ => write!(f, "{{{}}}", parts.join(", ")),
                }
            }
        }
    }
}

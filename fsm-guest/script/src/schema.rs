//! Describes a type as schemars describes the same type in Rust, so that each language reads the rows of the other.

use rkv_tables::schemars::{Schema, SchemaGenerator, json_schema};
use rkv_tables::{Bytes, Cursor, Decimal, Finite, Steady, Timestamp, Uuid};
use serde_json::{Map, Value, json};

use crate::data::MAX_SAFE;
use crate::types::{Fields, Integer, Kind, Type, Variant};

const ALIASES: &str = "x-aliases";

impl Type {
    pub(crate) fn describe(&self, generator: &mut SchemaGenerator) -> Schema {
        let mut schema = self.kind.describe(generator);
        if let Some(doc) = self.doc {
            schema.insert("description".to_owned(), doc.into());
        }
        let Some(name) = self.name else { return schema };
        let path = generator
            .settings()
            .definitions_path
            .trim_matches(['#', '/'])
            .to_owned();
        let known = generator
            .definitions_mut()
            .entry(name)
            .or_insert_with(|| schema.clone().into());
        // The row of a table that the service does not list may have the name of another.
        match known == schema.as_value() {
            true => Schema::new_ref(format!("#/{path}/{name}")),
            false => schema,
        }
    }

    /// The name of the type in Rust. An activation trusts the schema of a field only if this name stays the same, or consists
    /// of built-in types. No type here demands more than its schema says, so the names need not tell them apart.
    pub(crate) fn rust_name(&self) -> String {
        let name = match self.kind {
            Kind::Optional(inner) => return format!("Option<{}>", inner.rust_name()),
            Kind::List(item) => return format!("Vec<{}>", item.rust_name()),
            Kind::Integer(Integer { name: "int", .. }) => "i64",
            Kind::Integer(Integer { name: "steady", .. }) => "Steady",
            Kind::Integer(integer) => integer.name,
            Kind::Bool => "bool",
            Kind::Number => "Finite",
            Kind::Timestamp => "Timestamp",
            Kind::Decimal => "Decimal",
            Kind::Uuid => "Uuid",
            Kind::Bytes => "Bytes",
            _ if self.is_ordered() => "String",
            _ => "object",
        };
        name.to_owned()
    }
}

impl Kind {
    fn describe(self, generator: &mut SchemaGenerator) -> Schema {
        match self {
            Self::Bool => generator.subschema_for::<bool>(),
            Self::Integer(integer) => integer.describe(generator),
            Self::Number => generator.subschema_for::<Finite>(),
            Self::String => generator.subschema_for::<String>(),
            Self::Timestamp => generator.subschema_for::<Timestamp>(),
            Self::Decimal => generator.subschema_for::<Decimal>(),
            Self::Uuid => generator.subschema_for::<Uuid>(),
            Self::Bytes => generator.subschema_for::<Bytes>(),
            Self::Cursor => generator.subschema_for::<Cursor>(),
            Self::Json => generator.subschema_for::<Value>(),
            Self::Optional(inner) => nullable(inner.required().describe(generator)),
            Self::List(item) => json_schema!({"type": "array", "items": item.describe(generator)}),
            Self::Tuple(types) => {
                let items: Vec<Schema> = types.iter().map(|it| it.describe(generator)).collect();
                json_schema!({"type": "array", "prefixItems": items, "minItems": types.len(), "maxItems": types.len()})
            }
            Self::Record(None, value) => {
                json_schema!({"type": "object", "additionalProperties": value.describe(generator)})
            }
            Self::Record(Some(key), value) => {
                let pattern = if key.min < 0 { r"^-?\d+$" } else { r"^\d+$" };
                json_schema!({"type": "object", "additionalProperties": false, "patternProperties": {pattern: value.describe(generator)}})
            }
            Self::Object(fields) => object(None, fields, generator),
            Self::Partial(fields) => {
                let properties = fields
                    .iter()
                    .map(|(name, it)| ((*name).to_owned(), it.describe(generator).into()));
                json_schema!({"type": "object", "properties": Map::<String, Value>::from_iter(properties)})
            }
            Self::Variants(tag, variants) => choice(tag, variants, generator),
        }
    }
}

impl Integer {
    fn describe(&self, generator: &mut SchemaGenerator) -> Schema {
        macro_rules! of_rust {
            ($($name:ident)+) => {
                match self.name {
                    $(stringify!($name) => generator.subschema_for::<$name>(),)+
                    "steady" => generator.subschema_for::<Steady>(),
                    _ => json_schema!({"type": "integer", "format": "int64", "minimum": -MAX_SAFE, "maximum": MAX_SAFE}),
                }
            };
        }
        of_rust!(u8 u16 u32 u64 u128 i8 i16 i32 i64 i128)
    }
}

fn nullable(mut schema: Schema) -> Schema {
    if ["$ref", "oneOf", "enum"]
        .iter()
        .any(|it| schema.get(*it).is_some())
    {
        return json_schema!({"anyOf": [schema, {"type": "null"}]});
    }
    if let Some(kind) = schema.get_mut("type") {
        *kind = json!([kind, "null"]);
    }
    schema
}

/// `tag` is the name and the value of a further property.
fn object(tag: Option<(&str, &str)>, fields: Fields, generator: &mut SchemaGenerator) -> Schema {
    let (mut properties, mut required) = (Map::new(), Vec::new());
    if let Some((tag, name)) = tag {
        properties.insert(tag.to_owned(), json!({"type": "string", "const": name}));
        required.push(tag);
    }
    for (name, field) in fields {
        let mut schema = field.describe(generator);
        if let Some(alias) = field.alias {
            schema.insert(ALIASES.to_owned(), json!([alias]));
        }
        match &field.default {
            Some(default) => drop(schema.insert("default".to_owned(), json!(default))),
            None if field.is_optional() => {}
            None => required.push(name),
        }
        properties.insert((*name).to_owned(), schema.into());
    }
    let mut schema = json_schema!({"type": "object", "properties": properties});
    // OpenAPI 3.0 does not allow an empty list.
    if !required.is_empty() {
        schema.insert("required".to_owned(), required.into());
    }
    schema
}

fn choice(tag: Option<&str>, variants: &[Variant], generator: &mut SchemaGenerator) -> Schema {
    if tag.is_none()
        && variants
            .iter()
            .all(|variant| variant.content.is_none() && variant.aliases.is_empty())
    {
        return json_schema!({"type": "string", "enum": Vec::from_iter(variants.iter().map(|variant| variant.name))});
    }
    let describe = |Variant {
                        name,
                        aliases,
                        content,
                    }: &Variant| {
        let mut schema = match (tag, content) {
            (Some(tag), content) => object(
                Some((tag, name)),
                content.map_or(&[], Type::fields),
                generator,
            ),
            (None, None) => json_schema!({"type": "string", "const": name}),
            (None, Some(content)) => {
                let properties = json!({*name: content.describe(generator)});
                json_schema!({"type": "object", "properties": properties, "required": [name], "additionalProperties": false})
            }
        };
        if !aliases.is_empty() {
            schema.insert(ALIASES.to_owned(), json!(aliases));
        }
        schema
    };
    json_schema!({"oneOf": Vec::from_iter(variants.iter().map(describe))})
}

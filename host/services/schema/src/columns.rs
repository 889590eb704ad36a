//! The fields of a table, with as much of their types as filters, CSV and forms need.

use std::collections::BTreeMap;

use rkv_api::services::Table;
use rkv_tuple::Kind;
use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::Schema;
use crate::schema::is_option;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Type {
    /// A type that can be part of a key.
    Scalar(Kind),
    /// An integer that is a steady time.
    Steady,
    Float,
    /// A list, a struct, or an enum with fields.
    Json,
}

impl Type {
    pub(crate) fn kind(self) -> Option<Kind> {
        match self {
            Self::Scalar(kind) => Some(kind),
            Self::Steady => Some(Kind::Integer),
            Self::Float | Self::Json => None,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Scalar(kind) => kind.name(),
            Self::Steady => "steady",
            Self::Float => "number",
            Self::Json => "json",
        }
    }

    fn of(schema: &Value) -> Self {
        let variants = schema["oneOf"].as_array();
        let is_text =
            variants.is_some_and(|all| all.iter().all(|variant| variant["type"] == "string"));
        match (schema["type"].as_str(), schema["format"].as_str()) {
            (_, Some("steady-ms")) => Self::Steady,
            (Some("number"), _) => Self::Float,
            (kind @ Some("integer" | "boolean" | "string"), format) => {
                Self::Scalar(Kind::of(kind, format))
            }
            _ if is_text => Self::Scalar(Kind::Text),
            _ => Self::Json,
        }
    }
}

impl Serialize for Type {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.name())
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct Column<'a> {
    pub(crate) name: &'a str,
    pub(crate) r#type: Type,
    /// The type of the items, if the field is a list that an index can have.
    #[serde(skip)]
    pub(crate) item: Option<Kind>,
    pub(crate) nullable: bool,
    /// Whether a row must have this field.
    required: bool,
    #[serde(skip)]
    pub(crate) default: &'a Value,
    /// The present names of variants without fields, by their former names as JSON.
    #[serde(skip)]
    pub(crate) renamed_variants: BTreeMap<String, &'a Value>,
}

fn renamed_variants(schema: &Value) -> BTreeMap<String, &Value> {
    let mut names = BTreeMap::new();
    for variant in schema["oneOf"].as_array().into_iter().flatten() {
        let aliases = variant["x-aliases"].as_array().into_iter().flatten();
        names
            .extend(aliases.filter_map(|alias| Some((alias.to_string(), variant["enum"].get(0)?))));
    }
    names
}

impl Schema {
    /// The fields of the key, then the other required fields as they are declared, then the rest by name.
    pub(crate) fn columns_of<'a>(&'a self, table: &'a Table) -> Vec<Column<'a>> {
        let row = self.resolve(&table.row);
        let required = row["required"].as_array().into_iter().flatten();
        let required: BTreeMap<&str, usize> = required.filter_map(Value::as_str).zip(0..).collect();
        let column = |(name, field): (&'a String, &'a Value)| {
            let resolved = self.resolve(field);
            Column {
                name,
                r#type: Type::of(resolved),
                item: Type::of(self.resolve(&resolved["items"])).kind(),
                nullable: is_option(field)
                    || field["nullable"] == true
                    || resolved["nullable"] == true,
                required: required.contains_key(name.as_str()),
                default: &field["default"],
                renamed_variants: renamed_variants(resolved),
            }
        };
        let mut columns: Vec<_> = row["properties"]
            .as_object()
            .into_iter()
            .flatten()
            .map(column)
            .collect();
        columns.sort_by_cached_key(|column| {
            let in_key = table.key.iter().position(|name| name == column.name);
            [in_key, required.get(column.name).copied()].map(|at| at.unwrap_or(usize::MAX))
        });
        columns
    }

    /// The columns of each table.
    pub fn columns(&self) -> impl Serialize {
        let tables = self.tables.iter();
        tables
            .map(|(name, table)| (name, self.columns_of(table)))
            .collect::<BTreeMap<_, _>>()
    }
}

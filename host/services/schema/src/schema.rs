//! The schema of a service.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use rkv_api::services::Table;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::cursors::Cursors;
use crate::schedules::Cron;
use crate::{Broken, parse};

const MAX_SCHEMA_BYTES: usize = 1 << 20;

/// The prefix of a `$ref` to one of the schema's `types`.
const TYPES: &str = "#/components/schemas/";

/// The maximum length of a chain of references, which may be cyclic.
const MAX_REFERENCES: usize = 16;

/// Whether a function writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It goes through the log.
    Command,
    /// It only reads.
    Query,
}

impl Kind {
    /// The URL path segment for functions of this kind.
    pub fn plural(self) -> &'static str {
        match self {
            Self::Command => "commands",
            Self::Query => "queries",
        }
    }
}

/// Tables, commands, queries and events. Their types are JSON Schema in the dialect of OpenAPI 3.0.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Schema {
    pub(crate) tables: BTreeMap<String, Table>,
    commands: BTreeMap<String, Function>,
    queries: BTreeMap<String, Function>,
    events: Map<String, Value>,
    /// The options of the tables that are outboxes.
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub outboxes: Map<String, Value>,
    /// Clients get these together with their runs, from [`Schema::schedules`].
    #[serde(skip_serializing)]
    pub(crate) schedules: BTreeMap<String, Cron>,
    pub(crate) types: Map<String, Value>,
    /// Whether the module takes cursors of the form `START.END`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    page_ends: bool,
    /// Human-readable descriptions of the changes that the last activation made.
    pub(crate) changes: Vec<String>,
    /// Changes of the last activation that may break clients.
    pub(crate) warnings: Vec<String>,
    /// The changes of the last activation that can block a rollback.
    #[serde(skip_serializing)]
    pub(crate) way_back: Vec<String>,
    /// The effects of the last activation on stored values that need confirmation.
    #[serde(skip_serializing)]
    pub(crate) questions: Vec<String>,
    /// The stored fields that the conversions of the last activation do not read, by the stored name of the table.
    #[serde(skip_serializing)]
    pub(crate) lost_fields: BTreeMap<String, Vec<String>>,
    #[serde(skip)]
    pub(crate) cursors: OnceLock<Cursors>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Function {
    pub(crate) doc: String,
    pub(crate) arguments: Map<String, Value>,
    pub(crate) result: Map<String, Value>,
    /// Read it through [`Schema::allow`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) allow: Option<String>,
}

impl Schema {
    /// Reads the value of [`SCHEMA_KEY`](crate::SCHEMA_KEY).
    ///
    /// # Errors
    /// If it is missing, too large or malformed, or refers to anything but its own types.
    pub fn parse(json: Option<&[u8]>) -> Result<Self, Broken> {
        let json = json.ok_or_else(|| Broken("it has written no schema".to_owned()))?;
        if json.len() > MAX_SCHEMA_BYTES {
            return Err(Broken("its schema has more than 1 MiB".to_owned()));
        }
        let schema: Self = parse("its schema", json)?;
        schema.check_references(&parse("its schema", json)?)?;
        let functions = schema.commands.keys().chain(schema.queries.keys());
        let mut names = functions.chain(schema.tables.keys());
        if let Some(name) = names.find(|name| !is_name(name)) {
            let rule = "which is not made of letters, digits, _ and -";
            return Err(Broken(format!(
                "its schema has the name {name:.100?}, {rule}"
            )));
        }
        // Rights identify a function by its name alone, so names must be unique.
        if let Some(name) = (schema.commands.keys()).find(|name| schema.queries.contains_key(*name))
        {
            return Err(Broken(format!("`{name}` is a command and a query")));
        }
        Ok(schema)
    }

    /// Rejects references to anything but the schema's own types, because a client generator would fetch them.
    fn check_references(&self, value: &Value) -> Result<(), Broken> {
        if let Some(target) = value["$ref"]
            .as_str()
            .filter(|_| self.referred(value).is_none())
        {
            let rule = "which is none of its types";
            return Err(Broken(format!(
                "its schema refers to {target:.100?}, {rule}"
            )));
        }
        let items = value.as_array().into_iter().flatten();
        let mut parts = items.chain(value.as_object().into_iter().flat_map(Map::values));
        parts.try_for_each(|part| self.check_references(part))
    }

    pub(crate) fn referred(&self, schema: &Value) -> Option<&Value> {
        self.types
            .get(schema["$ref"].as_str()?.strip_prefix(TYPES)?)
    }

    /// Follows references to the schema that they point to.
    pub(crate) fn resolve<'a>(&'a self, schema: &'a Value) -> &'a Value {
        let of_option = |part: &'a Value| part["anyOf"].get(0).filter(|_| is_option(part));
        let next = |part: &&'a Value| {
            self.referred(part)
                .or_else(|| part["allOf"].get(0))
                .or_else(|| of_option(part))
        };
        let chain = std::iter::successors(Some(schema), next);
        chain.take(MAX_REFERENCES).last().unwrap_or(schema)
    }

    pub(crate) fn functions(&self, kind: Kind) -> &BTreeMap<String, Function> {
        match kind {
            Kind::Command => &self.commands,
            Kind::Query => &self.queries,
        }
    }

    /// Whether the service has this command or query.
    pub fn has(&self, kind: Kind, name: &str) -> bool {
        self.functions(kind).contains_key(name)
    }

    /// The names of its commands or queries.
    pub fn names(&self, kind: Kind) -> impl Iterator<Item = &str> {
        self.functions(kind).keys().map(String::as_str)
    }

    /// The names of its tables.
    pub fn table_names(&self) -> impl Iterator<Item = &str> {
        self.tables.keys().map(String::as_str)
    }
}

/// Whether a schema is the choice between one type and null.
pub(crate) fn is_option(schema: &Value) -> bool {
    let is_null = |choice: &Value| {
        choice["enum"][0].is_null() && choice["nullable"] == true && choice.get("type").is_none()
    };
    schema["anyOf"].get(1).is_some_and(is_null) && schema["anyOf"].get(2).is_none()
}

/// Whether a command, a query or a table can have this name.
pub fn is_name(text: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    (1..=200).contains(&text.len()) && text.bytes().all(is_part)
}

/// Encodes a function call for the module as `{"name":ARGUMENTS}`. Empty arguments mean `{}`.
///
/// # Errors
/// Unless `arguments` is exactly one JSON object. Anything else could inject a call to another function.
pub fn message(name: &str, arguments: &[u8]) -> Result<Vec<u8>, String> {
    let arguments = match arguments.trim_ascii() {
        [] => b"{}",
        object @ [b'{', ..] => object,
        _ => return Err("it does not begin with `{`".to_owned()),
    };
    let text = str::from_utf8(arguments).map_err(|error| error.to_string())?;
    serde_json::from_str::<IgnoredAny>(text).map_err(|error| error.to_string())?;
    let mut message = Vec::with_capacity(name.len() + text.len() + r#"{"":}"#.len());
    message.push(b'{');
    serde_json::to_writer(&mut message, name).map_err(|error| error.to_string())?;
    for part in [b":", arguments, b"}"] {
        message.extend_from_slice(part);
    }
    Ok(message)
}

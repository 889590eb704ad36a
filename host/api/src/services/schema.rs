//! `GET /machines/{machine}/schema`: what a service declares.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Aside, Backlog, Job, Retries, Schedule};

/// The schema of a service. Types are JSON Schema in the dialect of OpenAPI 3.0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(rename = "ServiceSchema")]
pub struct Schema {
    /// The tables, by name.
    pub tables: BTreeMap<String, Table>,
    /// The commands, by name.
    pub commands: BTreeMap<String, Function>,
    /// The queries, by name.
    pub queries: BTreeMap<String, Function>,
    /// The types of the data of its events.
    pub events: BTreeMap<String, Value>,
    /// The named types that the other fields refer to.
    pub types: BTreeMap<String, Value>,
    /// The tables whose rows are kept, although the active module does not use them.
    pub unused_tables: Vec<String>,
    /// By table, the stored names of the fields whose values are kept, although the active module does not use them.
    pub hidden_fields: BTreeMap<String, Vec<String>>,
    /// The background jobs.
    pub jobs: Vec<Job>,
    /// The rows on which a timer has trapped since the last activation.
    pub set_aside: Vec<Aside>,
    /// The rows whose timer has returned an error, and will run again.
    pub retries: Retries,
    /// The fields of each table, with the key first.
    pub columns: BTreeMap<String, Vec<Column>>,
    /// `merge` or `replace` while an import has begun and not ended.
    pub import: Option<String>,
    /// The tables that are outboxes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub outboxes: BTreeMap<String, Outbox>,
    /// By the stored name of the outbox. Omits an outbox that never had a message.
    pub backlogs: BTreeMap<String, Backlog>,
    /// The schedules, by name. Their runs are the rows of the table `_schedules`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub schedules: BTreeMap<String, Schedule>,
    /// Human-readable descriptions of the changes that the last activation made.
    #[serde(default)]
    pub changes: Vec<String>,
    /// The changes of the last activation that may break clients.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Whether the module takes cursors of the form `START.END`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub page_ends: bool,
    /// The steady clock at the last command, in ms. With `time_ms`, it turns a steady time into a time of day.
    #[serde(default)]
    pub steady_ms: u64,
    /// The time of the last command, in ms since 1970.
    #[serde(default)]
    pub time_ms: u64,
}

impl Schema {
    /// The name under which a table or an outbox of the active version is stored.
    pub fn stored_name<'a>(&'a self, table: &'a str) -> &'a str {
        let stored = self
            .tables
            .get(table)
            .and_then(|table| table.stored.as_deref());
        stored.unwrap_or(table)
    }
}

/// A table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(rename = "ServiceTable")]
pub struct Table {
    /// The type of its rows.
    pub row: Value,
    /// The fields of its key.
    pub key: Vec<String>,
    /// The version of the row type, starting at 1.
    #[serde(default = "first_version")]
    pub version: u32,
    /// The indexes and timers, by name.
    #[serde(default)]
    pub indexes: BTreeMap<String, Index>,
    /// Whether the writes of the table emit events.
    #[serde(default)]
    pub changes: bool,
    /// The table's first name, if it was renamed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored: Option<String>,
    /// The first names of the fields that were renamed, by their present names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stored_fields: BTreeMap<String, String>,
}

impl Table {
    /// The name under which the table `name` is stored.
    pub fn stored<'a>(&'a self, name: &'a str) -> &'a str {
        self.stored.as_deref().unwrap_or(name)
    }

    /// The name of a field in stored rows.
    pub fn stored_field<'a>(&'a self, name: &'a str) -> &'a str {
        self.stored_fields.get(name).map_or(name, String::as_str)
    }
}

fn first_version() -> u32 {
    1
}

/// An index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[non_exhaustive]
#[schemars(rename = "TableIndex")]
pub struct Index {
    /// The fields that the index is sorted by.
    pub fields: Vec<String>,
    /// Whether the indexed fields must be unique.
    pub unique: bool,
    /// Whether this is a timer, which calls a function at the time stored in the field.
    pub timer: bool,
    /// Whether the index includes the rows whose first field is null or an empty list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub nulls: bool,
    /// The index's first name, if its field was renamed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored: Option<String>,
}

/// A field of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(rename = "TableColumn")]
pub struct Column {
    /// The name of the field.
    pub name: String,
    /// `integer`, `number`, `boolean`, `string`, `decimal`, `date-time`, `steady`, `uuid`, `base64` or `json`.
    pub r#type: String,
    /// Whether the value can be null.
    pub nullable: bool,
    /// Whether a row must have this field.
    pub required: bool,
}

/// A command or query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(rename = "ServiceFunction")]
pub struct Function {
    /// Its documentation.
    pub doc: String,
    /// The type of the object with its arguments.
    pub arguments: Value,
    /// The type of its result.
    pub result: Value,
    /// `users` if it is open to end users, or `anyone` if also to visitors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow: Option<String>,
}

/// An outbox.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Outbox {
    /// The number of attempts after which a message becomes a dead letter.
    pub attempts: u32,
    /// Whether a function of the service receives the replies.
    pub replies: bool,
    /// Whether this or any earlier version has had such a function.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ever_replies: bool,
    /// Whether a function of the service receives the messages that would become dead letters.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failed: bool,
    /// The tables whose writes become messages.
    pub changes: Vec<String>,
    /// Whether a timer that runs again repeats the ids of its messages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stable_ids: bool,
}

//! Services: commands and queries by name, the schema, and rows.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::call::Repeat;
use crate::commands::parse;
use crate::keys::{encoded, to_json};
use crate::operator::Selection;
use crate::transport::Call;
use crate::{Client, Error};

/// The protocol that the module of a service lists.
pub(crate) const PROTOCOL: &str = "rkv:tables@1";

/// The schema of a service. Types are JSON Schema in the dialect of OpenAPI 3.0.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Schema {
    /// The tables, by name.
    pub tables: BTreeMap<String, Table>,
    /// Its commands.
    pub commands: BTreeMap<String, Function>,
    /// Its queries.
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
    #[serde(default)]
    pub outboxes: BTreeMap<String, Outbox>,
    /// By the stored name of the outbox. Omits an outbox that never had a message.
    pub backlogs: BTreeMap<String, Backlog>,
    /// The schedules, by name. Their runs are the rows of the table `_schedules`.
    #[serde(default)]
    pub schedules: BTreeMap<String, Schedule>,
}

impl Schema {
    /// The name under which a table or an outbox of the active version is stored.
    pub fn stored_name<'a>(&'a self, table: &'a str) -> &'a str {
        let stored = self.tables.get(table).and_then(|it| it.stored.as_deref());
        stored.unwrap_or(table)
    }
}

/// A function that runs at the times of a cron expression.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Schedule {
    /// The expression, in UTC.
    pub cron: String,
    /// When it last ran, in RFC 3339.
    pub last: Option<String>,
    /// When it runs next, in RFC 3339.
    pub next: Option<String>,
    /// Whether the run that is due has failed.
    #[serde(default)]
    pub failing: bool,
}

/// An outbox.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Outbox {
    /// The number of attempts after which a message becomes a dead letter.
    pub attempts: u32,
    /// Whether a function of the service receives the replies.
    pub replies: bool,
    /// Whether this or any earlier version has had such a function.
    #[serde(default)]
    pub ever_replies: bool,
    /// Whether a function of the service receives the messages that would become dead letters.
    #[serde(default)]
    pub failed: bool,
    /// The tables whose writes become messages.
    pub changes: Vec<String>,
}

/// The messages of an outbox that were not acknowledged yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Backlog {
    /// Their number, including dead letters.
    pub messages: u64,
    /// The number of dead letters.
    pub dead: u64,
    /// When the oldest message was sent, in ms since 1970.
    pub oldest_ms: Option<u64>,
}

/// A field of a table.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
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

/// The timers that wait for another attempt.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Retries {
    /// Their number, up to 1,000.
    pub count: u64,
    /// The ten that run next.
    pub next: Vec<Retry>,
}

/// A row whose timer has returned an error.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Retry {
    /// The table.
    pub table: String,
    /// The timer.
    pub timer: String,
    /// The row's key. Null for a caller without the role root.
    pub key: Value,
    /// How often the timer has failed.
    pub attempts: u32,
    /// The last error. `None` for a caller without the role root.
    pub message: Option<String>,
}

/// A table.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Table {
    /// The type of its rows.
    pub row: Value,
    /// The fields of its key.
    pub key: Vec<String>,
    /// The version of the row type, starting at 1.
    pub version: u32,
    /// The indexes and timers, by name.
    pub indexes: BTreeMap<String, Index>,
    /// The table's first name, if it was renamed.
    pub stored: Option<String>,
    /// The first names of the fields that were renamed, by their present names.
    #[serde(default)]
    pub stored_fields: BTreeMap<String, String>,
}

/// An index.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Index {
    /// The fields that the index is sorted by.
    pub fields: Vec<String>,
    /// Whether the indexed fields must be unique.
    pub unique: bool,
    /// Whether this is a timer, which calls a function at the time stored in the field.
    pub timer: bool,
    /// Whether the index includes the rows whose first field is null or an empty list.
    #[serde(default)]
    pub nulls: bool,
}

/// A command or query.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Function {
    /// Its documentation.
    pub doc: String,
    /// The type of the object with its arguments.
    pub arguments: Value,
    /// The type of its result.
    pub result: Value,
    /// `users` if it is open to end users, or `anyone` if also to visitors.
    pub allow: Option<String>,
}

/// A background job that processes all rows of a table in steps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Job {
    /// `build`, `check`, `convert` or `delete`.
    pub kind: String,
    /// The table.
    pub table: String,
    /// The index that it builds or deletes.
    pub index: Option<String>,
    /// `running`, `queued`, `full`, `unused` or `failed`.
    pub state: String,
    /// The number of rows processed so far.
    pub rows: u64,
}

/// A row on which a timer has trapped.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Aside {
    /// The table.
    pub table: String,
    /// The timer.
    pub timer: String,
    /// The row's key. Null for a caller without the role root.
    pub key: Value,
    /// Whether the timer has been stopped for all rows.
    pub stopped: bool,
}

/// How an activation would change the tables of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Outlook {
    /// Human-readable descriptions of the changes.
    pub changes: Vec<String>,
    /// The changes that concern stored rows, with their numbers.
    pub effects: Vec<Effect>,
    /// The client requests that the new module would no longer accept.
    pub warnings: Vec<String>,
    /// The background jobs that would run after the activation.
    pub jobs: Vec<Job>,
    /// The changes that can block a rollback. A module of an earlier SDK reports none.
    pub way_back: Vec<String>,
    /// Whether a type would change in a table that has rows.
    pub types_changed: bool,
}

/// A change of stored rows that an activation would make.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Effect {
    /// A description, such as `deletes the table plans (2 rows)`.
    pub text: String,
    /// Whether the change deletes data or runs overdue timers.
    pub needs_confirmation: bool,
}

/// Some rows of a table.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Rows<Row> {
    /// In the order of their keys.
    pub items: Vec<Row>,
    /// The `after` of the next page, if there is one.
    pub next: Option<String>,
}

/// The part of a module's description that identifies a service.
#[derive(Deserialize)]
struct Described {
    name: String,
    protocols: Vec<String>,
}

impl Described {
    fn service(self) -> Option<String> {
        let has_tables = self.protocols.iter().any(|protocol| protocol == PROTOCOL);
        has_tables.then_some(self.name)
    }
}

impl Client {
    /// [Uploads](Self::upload) a module, and returns its name if it has tables.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn upload_service(&self, module: impl Into<Bytes>) -> Result<Option<String>, Error> {
        #[derive(Deserialize)]
        struct Uploaded {
            description: Option<Described>,
        }
        let call = Call::post("/fsm/modules", module)
            .slow(self.timeout)
            .compiling();
        let Uploaded { description } = self.call(call, Repeat::Safe).await?.json()?;
        Ok(description.and_then(Described::service))
    }

    /// The name of the module that is active in this client's state machine, if it has tables.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn service(&self) -> Result<Option<String>, Error> {
        #[derive(Deserialize)]
        struct Overview {
            active: Option<Described>,
        }
        let Overview { active } = self.get_json(&self.path()).await?;
        Ok(active.and_then(Described::service))
    }

    /// Runs a command of this client's [state machine](Self::machine). It takes effect once.
    ///
    /// # Errors
    /// As [`apply_bytes`](Self::apply_bytes).
    pub async fn command<R: DeserializeOwned>(
        &self,
        name: &str,
        arguments: &impl Serialize,
    ) -> Result<R, Error> {
        parse(&self.command_bytes(name, to_json(arguments)).await?)
    }

    /// As [`command`](Self::command), with JSON as it is.
    ///
    /// # Errors
    /// As [`apply_bytes`](Self::apply_bytes).
    pub async fn command_bytes(
        &self,
        name: &str,
        arguments: impl Into<Bytes>,
    ) -> Result<Bytes, Error> {
        let call = Call::post(
            self.route(&format!("commands/{}", encoded(name))),
            arguments,
        );
        Ok(self.call(call.once(), Repeat::Safe).await?.body)
    }

    /// Runs a query of this client's state machine.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn ask<A: DeserializeOwned>(
        &self,
        name: &str,
        arguments: &impl Serialize,
    ) -> Result<A, Error> {
        parse(&self.ask_bytes(name, to_json(arguments)).await?)
    }

    /// As [`ask`](Self::ask), with JSON as it is.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn ask_bytes(&self, name: &str, arguments: impl Into<Bytes>) -> Result<Bytes, Error> {
        let call = Call::post(self.route(&format!("queries/{}", encoded(name))), arguments);
        Ok(self.call(call, Repeat::Read).await?.body)
    }

    /// The [`Schema`] of this client's state machine, or another type that reads its JSON.
    ///
    /// # Errors
    /// See [`Error`]. A state machine without tables refuses.
    pub async fn schema<S: DeserializeOwned>(&self) -> Result<S, Error> {
        self.get_json(&self.route("schema")).await
    }

    /// Up to `limit` rows whose key begins with `prefix`, a JSON array or nothing. Needs the role root.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn rows<Row: DeserializeOwned>(
        &self,
        table: &str,
        prefix: &str,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Rows<Row>, Error> {
        self.select(&Selection::of(table).prefix(prefix), after, limit)
            .await
    }
}

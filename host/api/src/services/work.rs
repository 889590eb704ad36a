//! The background work of a service.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A background job that processes all rows of a table in steps.
// Its position is omitted, because that is the key of a row and may be confidential.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[non_exhaustive]
#[schemars(rename = "ServiceJob")]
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

/// A function that runs at the times of a cron expression.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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

/// The messages of an outbox that were not acknowledged yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[non_exhaustive]
#[schemars(rename = "OutboxBacklog")]
pub struct Backlog {
    /// Their number, including dead letters.
    pub messages: u64,
    /// The number of dead letters.
    pub dead: u64,
    /// When the oldest message was sent, in ms since 1970.
    pub oldest_ms: Option<u64>,
}

/// The timers that wait for another attempt.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(rename = "TimerRetries")]
pub struct Retries {
    /// Their number, up to 1,000.
    pub count: u64,
    /// The ten that run next.
    pub next: Vec<Retry>,
}

/// A row whose timer has returned an error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(rename = "TimerRetry")]
pub struct Retry {
    /// The table.
    pub table: String,
    /// The timer.
    pub timer: String,
    /// The row's key. Null for a caller without the role root.
    pub key: Value,
    /// How often the timer has failed.
    pub attempts: u32,
    /// The last error. Null for a caller without the role root.
    pub message: Option<String>,
    /// The code of the last error. Absent with a module of release 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<u32>,
}

/// A row on which a timer has trapped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(rename = "SetAsideRow")]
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

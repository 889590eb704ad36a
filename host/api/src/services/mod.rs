//! Services: their schemas, rows and background work, and the issuers of their end users.

mod issuers;
mod rows;
mod schema;
mod work;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use issuers::{Audience, Issuer, Key, NewIssuer};
pub use rows::{Checked, Fault, Rows, Verified};
pub use schema::{Column, Function, Index, Outbox, Schema, Table};
pub use work::{Aside, Backlog, Job, Retries, Retry, Schedule};

/// The protocol that the module of a service lists.
pub const PROTOCOL: &str = "rkv:tables@1";

/// Whether a module with these protocols is a service.
pub fn is_service(protocols: &[String]) -> bool {
    protocols.iter().any(|protocol| protocol == PROTOCOL)
}

/// How an activation would change the tables of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TablesOutlook")]
pub struct Outlook {
    /// Human-readable descriptions of the changes, except those that `effects` has with numbers.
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

impl Outlook {
    /// The effects that delete data or run overdue timers.
    pub fn hazards(&self) -> impl Iterator<Item = &str> {
        let effects = self
            .effects
            .iter()
            .filter(|effect| effect.needs_confirmation);
        effects.map(|effect| effect.text.as_str())
    }
}

/// A change of stored rows that an activation would make.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TableEffect")]
pub struct Effect {
    /// A description, such as `deletes the table plans (2 rows)`.
    pub text: String,
    /// Whether the change deletes data or runs overdue timers.
    pub needs_confirmation: bool,
}

/// The totals of one function on one node, since that node has loaded the machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CallTotals {
    /// All calls.
    pub calls: u64,
    /// The calls that returned an error.
    pub refusals: u64,
    /// The calls that threw an exception. They are part of `refusals`.
    pub exceptions: u64,
    /// The calls that trapped.
    pub traps: u64,
    /// The time of all calls, in microseconds.
    pub time_us: u64,
    /// The fuel of all calls.
    pub fuel: u64,
}

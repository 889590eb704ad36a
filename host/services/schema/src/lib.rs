//! Reads the schema, catalog and rows of a service (protocol `rkv:tables@1`) without running its module.
//!
//! The module wrote all of this data, so it is treated as untrusted input.

mod changed_pairs;
mod columns;
mod cursors;
mod end_users;
mod export;
mod filter;
mod listing;
mod openapi;
mod plan;
mod rows;
mod schedules;
mod schema;
mod service;
mod setback;
mod status;
#[cfg(test)]
mod tests;
mod timers;
mod versions;

pub use cursors::PlainCursor;
pub use end_users::{Allow, END_USER, FORBIDDEN, VISITOR, refusal_data, with_claims};
pub use listing::Selection;
pub use plan::ActivationPlan;
pub use rkv_api::services::{Backlog, PROTOCOL};
pub use schedules::MAX_SCHEDULES;
pub use schema::{Kind, Schema, is_name, message};
pub use service::{Pairs, Service, Visit, get};
pub use setback::Setback;
pub use status::{Catalog, Status, Timers};
pub use versions::{FailedTimer, Mismatch, Rescheduled, Versions, timer_progress};

/// The protocol of a module that takes the commands and queries of an operator.
pub const OPERATOR_PROTOCOL: &str = "rkv:tables-operator@1";

/// The caller that marks a message as an operator's. No user may call a machine under a name with a zero byte at its start.
pub const OPERATOR: &str = "\0operator";

/// The code with which a service refuses a wrong name or argument.
pub const MALFORMED: u32 = 1;

/// An outbox `mail` has a generated function for each of these, such as `mail_take`.
pub const OUTBOX_VERBS: [&str; 7] = ["take", "ack", "fail", "retry", "discard", "dead", "backlog"];

/// The code of an exception in TypeScript.
pub const EXCEPTION: u32 = 2;

/// The code with which a service refuses a second row with the same key, or with the same value of a unique index.
pub const DUPLICATE: u32 = 6;

/// The code with which `require` refuses a missing row.
pub const NOT_FOUND: u32 = 7;

/// The code with which a service refuses a key or a message that is too long.
pub const TOO_LONG: u32 = 9;

/// The code with which a service refuses a call that needs an unfinished index.
pub const BUILDING: u32 = 8;

/// The first code that is left to the author of a service.
pub const FIRST_OWN_CODE: u32 = 10;

/// The tuple `(0, "schema")`.
pub const SCHEMA_KEY: &[u8] = b"\x14\x02schema\0";
/// The tuple `(0, "catalog")`.
pub const CATALOG_KEY: &[u8] = b"\x14\x02catalog\0";
/// The tuple `(0, "timers")`.
pub const TIMERS_KEY: &[u8] = b"\x14\x02timers\0";
/// The tuple `(0, "outboxes")`.
pub const OUTBOXES_KEY: &[u8] = b"\x14\x02outboxes\0";

/// The first exception of a reply function, if `answer` is from the `ack` of an outbox. That command succeeds all the same.
pub fn reply_exception(answer: &[u8]) -> Option<String> {
    if !answer.starts_with(br#"{"refused":[{"receipt":"#) {
        return None;
    }
    let answer: serde_json::Value = serde_json::from_slice(answer).ok()?;
    let mut refused = answer["refused"].as_array()?.iter();
    let thrown = refused.find(|refusal| refusal["code"] == EXCEPTION)?;
    thrown["error"].as_str().map(str::to_owned)
}

/// Whether a key belongs to a table or an index. The library's own keys begin with the number 0.
pub fn is_row_or_entry(key: &[u8]) -> bool {
    !key.starts_with(&SCHEMA_KEY[..1])
}

/// Whether a key is one of the two in which an activation records the module's types.
pub fn describes_types(key: &[u8]) -> bool {
    key == SCHEMA_KEY || key == b"\x14\x02shapes\0"
}

/// The module violated the protocol.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the module lists {PROTOCOL}, but {0}")]
pub struct Broken(String);

/// Why the rows of a service cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The module violated the protocol.
    #[error(transparent)]
    Broken(#[from] Broken),
    /// The service has no table of the given name.
    #[error("there is no table `{name:.200}`. Its tables: {tables}")]
    NoTable {
        /// The name.
        name: String,
        /// The names of the service's tables, as a list.
        tables: String,
    },
    /// A key, an index or a filter does not fit the table.
    #[error("{0}")]
    Request(String),
    /// The pairs cannot be read, or the output cannot be written.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// Joins names for a message.
pub fn listed<'a>(names: impl Iterator<Item = &'a str>) -> String {
    match &names.collect::<Vec<_>>()[..] {
        [] => "none".to_owned(),
        names => names.join(", "),
    }
}

fn parse<'a, T: serde::Deserialize<'a>>(what: &str, json: &'a [u8]) -> Result<T, Broken> {
    serde_json::from_slice(json).map_err(|error| {
        let reason: String = error.to_string().chars().take(200).collect();
        Broken(format!("{what} is malformed: {reason}"))
    })
}

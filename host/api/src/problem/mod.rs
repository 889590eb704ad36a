//! Errors, and the ways out of them.

mod remedy;

use std::borrow::Cow;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use remedy::{Action, Remedy};

/// An error, as an RFC 9457 problem document.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Problem {
    /// A URN that ends with the code.
    pub r#type: String,
    /// The kind of problem, for people.
    pub title: Cow<'static, str>,
    /// The HTTP status.
    pub status: u16,
    /// A description of this occurrence.
    pub detail: String,
    /// A stable name of the kind of problem, such as `precondition_failed`.
    pub code: Cow<'static, str>,
    /// Whether the same request can succeed later, without the risk of taking effect twice.
    pub retryable: bool,
    /// For a write: `not_applied`, `applied`, or `unknown` if it may have been applied or may be applied later.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["not_applied", "unknown", "applied"]))]
    pub outcome: Option<Cow<'static, str>>,
    /// The HTTP address of the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The limit that was exceeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// The present revision of the key, 0 if it does not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// The log index of a command that has trapped or thrown, for a replay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// The module's own reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// The data that the author of a service has added to a refusal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<Value>,
    /// The report of the dry run that has stopped an activation.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("type" = "object"))]
    pub dry_run: Option<Value>,
    /// The ways out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<Remedy>,
    /// The id of the request in the node's log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
    /// The seconds to wait before a retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<u64>,
}

/// A refusal by the module.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Failure {
    /// An error code that the module defines.
    pub code: u32,
    /// A message for people.
    pub message: String,
}

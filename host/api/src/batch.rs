//! The bodies of `POST /machines/{machine}/batch`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::problem::Problem;
use crate::store::{Add, Delete, Get, Put, StepResult, Txn};

/// The most calls in one batch.
pub const MAX_CALLS: usize = 1_000;

/// Either commands or queries for one machine: at most 1,000.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Batch")]
pub struct Batch<C = BatchCall> {
    /// Commands, which are applied in this order. Each is a transaction of its own.
    #[serde(default = "Vec::<C>::new", skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<C>,
    /// Queries, which all see the same state.
    #[serde(default = "Vec::<C>::new", skip_serializing_if = "Vec::is_empty")]
    pub queries: Vec<C>,
}

/// A command or a query. It has one of `function`, `text`, `base64`, `put`, `delete`, `add`, `txn` and `get`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct BatchCall {
    /// For a service: the name of a command or a query.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub function: Option<String>,
    /// The arguments of the function.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<BTreeMap<String, Value>>")]
    pub arguments: Option<Box<RawValue>>,
    /// For any module: a message in the module's own encoding, as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// For any module: a message in the module's own encoding, as base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base64: Option<String>,
    /// A command of the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub put: Option<Put>,
    /// A command of the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delete: Option<Delete>,
    /// A command of the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub add: Option<Add>,
    /// A command of the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub txn: Option<Txn>,
    /// A query of the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub get: Option<Get>,
    /// Lets the client repeat a command, in a batch or alone, without applying the command twice.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idempotency_key: Option<String>,
}

/// The outcomes of a batch.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct BatchResults {
    /// One for each call, in the order of the calls.
    pub results: Vec<CallResult>,
}

/// The outcome of one call. The call has succeeded unless there is an `error`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct CallResult {
    /// The JSON that a function has returned; `text` or `base64` for a message in a module's own encoding; or, from the
    /// store, `revision` and the fields of a step's result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<Box<RawValue>>,
    /// The problem that the call would have had alone. For a command, `outcome` tells whether it was applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<Box<Problem>>,
}

/// The `result` of a message in a module's own encoding. It has one of the two fields.
#[derive(Debug, Serialize, Deserialize)]
pub struct MessageResult {
    /// The response, if it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The response, if it is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base64: Option<String>,
}

/// The `result` of a call of the store.
#[derive(Debug, Serialize, Deserialize)]
pub struct StoreResult {
    /// The store's revision after the call.
    pub revision: i64,
    /// The same as in a transaction.
    #[serde(flatten)]
    pub step: StepResult,
}

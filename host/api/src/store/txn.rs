//! The bodies of `POST /txn`. serde cannot name the expected fields beside a flattened one, so each type lists its own.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Item;
use crate::text::encode_printable;

/// A transaction: steps that are applied atomically, depending on conditions.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Txn {
    /// The conditions.
    pub r#if: Vec<Condition>,
    /// The steps to apply if all conditions hold.
    pub then: Vec<Step>,
    /// The steps to apply otherwise.
    pub r#else: Vec<Step>,
}

/// A condition of a transaction. It has one key or a prefix, and one field to compare.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Condition {
    /// The key as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The key as base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    /// Compares all keys with this prefix.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Whether the key exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exists: Option<bool>,
    /// The revision of the key's last change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// The revision that created the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub create_revision: Option<i64>,
    /// The number of writes since the key was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i64>,
    /// The value as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The value as base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    /// The id of the key's lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<String>,
    /// How the stored field compares with the given one. The default is `=`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is: Option<Comparison>,
}

impl Condition {
    fn of(key: &[u8]) -> Self {
        let (key, key_base64) = encode_printable(key);
        Self {
            key,
            key_base64,
            ..Self::default()
        }
    }

    /// The key exists, or does not.
    pub fn exists(key: impl AsRef<[u8]>, exists: bool) -> Self {
        Self {
            exists: Some(exists),
            ..Self::of(key.as_ref())
        }
    }

    /// The key was last changed in this revision.
    pub fn revision(key: impl AsRef<[u8]>, revision: i64) -> Self {
        Self {
            revision: Some(revision),
            ..Self::of(key.as_ref())
        }
    }

    /// The key has this value.
    pub fn value(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        let (value, value_base64) = encode_printable(value.as_ref());
        Self {
            value,
            value_base64,
            ..Self::of(key.as_ref())
        }
    }
}

/// An operator of a condition.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("x-enum-varnames" = ["EQUAL", "NOT_EQUAL", "LESS", "GREATER"]))]
#[allow(missing_docs, reason = "the names say it")]
pub enum Comparison {
    #[serde(rename = "=")]
    Equal,
    #[serde(rename = "!=")]
    NotEqual,
    #[serde(rename = "<")]
    Less,
    #[serde(rename = ">")]
    Greater,
}

/// A step of a transaction.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "each step's type has them")]
pub enum Step {
    #[schemars(title = "PutStep")]
    Put(Put),
    #[schemars(title = "DeleteStep")]
    Delete(Delete),
    #[schemars(title = "GetStep")]
    Get(Get),
    #[schemars(title = "AddStep")]
    Add(Add),
    #[schemars(title = "TxnStep")]
    Txn(Txn),
}

/// Sets a key.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Put {
    /// The key as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The key as base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    /// The value as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The value as base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    /// The key is deleted after this time, unless it is written again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Ttl>,
    /// The id of a lease with which the key is deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<String>,
    /// Keeps the lease or the time to live of the key, which must exist.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keep_lease: bool,
}

/// A time to live.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Ttl {
    /// Seconds.
    Seconds(u64),
    /// Text such as `30s`.
    Text(String),
}

/// Deletes a key, or all keys with a prefix.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Delete {
    /// The key as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The key as base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    /// The prefix as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The prefix as base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix_base64: Option<String>,
}

/// Reads a key, or all keys with a prefix.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Get {
    /// The key as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The key as base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    /// The prefix.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The most keys to return. 0: all.
    pub limit: i64,
}

/// Adds to the integer value of a key. A missing key counts as 0.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Add {
    /// The key as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The key as base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    /// The number to add.
    pub by: i64,
}

/// The outcome of a transaction.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct TxnResult {
    /// Whether the conditions held.
    pub succeeded: bool,
    /// The store's revision after the transaction.
    pub revision: i64,
    /// One for each step that was applied.
    pub results: Vec<StepResult>,
}

/// The outcome of a step. Each kind of step fills its own fields, and a put fills none.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StepResult {
    /// Of a delete: the number of keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<i64>,
    /// Of an add: the sum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<i64>,
    /// Of a get: the keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub items: Option<Vec<Item>>,
    /// Of a get: whether its limit has left keys out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub more: Option<bool>,
    /// Of a nested transaction: whether the conditions held.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub succeeded: Option<bool>,
    /// Of a nested transaction: the outcomes of its steps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub results: Option<Vec<StepResult>>,
}

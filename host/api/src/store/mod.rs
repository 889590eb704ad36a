//! Keys, transactions, leases and the history.

mod txn;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::text::{Key, Value, number};
pub use txn::{
    Add, Comparison, Condition, Delete, Get, Put, Step, StepResult, Ttl, Txn, TxnResult,
};

/// A key with its value and revisions.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Item {
    /// The key.
    #[serde(flatten)]
    pub key: Key,
    /// The value.
    #[serde(flatten)]
    pub value: Value,
    /// With `preview`: the size of the whole value, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<usize>,
    /// The revision of the key's last change.
    pub revision: i64,
    /// The revision that created the key.
    pub create_revision: i64,
    /// The number of writes since then.
    pub version: i64,
    /// The id of the lease that the key belongs to.
    #[serde(skip_serializing_if = "is_zero", with = "number")]
    #[schemars(with = "String")]
    pub lease: i64,
}

fn is_zero(number: &i64) -> bool {
    *number == 0
}

/// The name of a key in a list without values.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum KeyName {
    /// A key that is text.
    Text(String),
    /// Any other key.
    Binary(Key),
}

/// One page of a list, a folder or a search. A page of a search can be empty even if more pages follow.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyPage {
    /// The revision that was read.
    pub revision: i64,
    /// With `delimiter`: the folders in order, each ending with the delimiter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub folders: Option<Vec<Key>>,
    /// The keys in order.
    pub items: Vec<Item>,
    /// With `search`: the number of keys that were scanned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scanned: Option<u64>,
    /// Whether another page follows.
    pub more: bool,
    /// The `after` of the next page of a folder or a search. A list continues after its last key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cursor: Option<Key>,
}

/// The last line of a list of keys in NDJSON.
#[derive(Debug, Serialize, Deserialize)]
pub struct EndOfList {
    /// Always `true`. A list without this line was cut off.
    pub complete: bool,
    /// The revision that was read.
    pub revision: i64,
}

/// The number of keys in a range.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeyCount {
    /// The number of keys.
    pub count: u64,
    /// The revision that was read.
    pub revision: i64,
}

/// A change of one key.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Change {
    /// The key was set.
    #[schemars(title = "PutChange")]
    Put(Item),
    /// The key was deleted.
    #[schemars(title = "DeleteChange")]
    Delete {
        /// The key.
        #[serde(flatten)]
        key: Key,
        /// The revision of the deletion. Absent in a watch, whose event has the revision.
        #[serde(skip_serializing_if = "Option::is_none")]
        revision: Option<i64>,
    },
}

/// The event `change` of a watch: all changes of one revision.
#[derive(Debug, Serialize, Deserialize)]
pub struct Changes {
    /// The revision.
    pub revision: i64,
    /// The changes.
    pub changes: Vec<Change>,
}

/// A part of the history of a key.
#[derive(Debug, Serialize, JsonSchema)]
pub struct KeyHistory {
    /// The store's present revision.
    pub revision: i64,
    /// The store has discarded the changes before this revision.
    pub oldest_revision: i64,
    /// Newest first.
    pub changes: Vec<Change>,
    /// Whether the store has older changes.
    pub more: bool,
}

/// The revisions and sizes of the store.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct StoreHistory {
    /// The present revision.
    pub revision: i64,
    /// The oldest revision that can be read.
    pub oldest_revision: i64,
    /// The number of keys.
    pub keys: u64,
    /// The number of leases.
    pub leases: u64,
    /// The number of changes in the history.
    pub changes: u64,
    /// The size of the history.
    pub bytes: u64,
    /// The limit of `changes`.
    pub max_changes: u64,
    /// The limit of `bytes`.
    pub max_bytes: u64,
}

/// A lease that was created or renewed.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Lease {
    /// The id.
    pub id: String,
    /// Seconds until the lease expires.
    pub ttl: i64,
}

/// A lease with its keys.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct LeaseDetails {
    /// The id.
    pub id: String,
    /// Seconds until the lease expires.
    pub ttl: i64,
    /// The time to live, in seconds.
    pub granted_ttl: i64,
    /// The keys that are deleted with the lease.
    pub keys: Vec<Key>,
}

/// A lease in the list of all.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeaseSummary {
    /// The id.
    #[serde(with = "number")]
    #[schemars(with = "String")]
    pub id: i64,
    /// Seconds until the lease expires.
    pub ttl: i64,
    /// The time to live, in seconds.
    pub granted_ttl: i64,
    /// The number of its keys.
    pub keys: u64,
}

/// A page of leases, in the order of their ids.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct LeasePage {
    /// The leases.
    pub items: Vec<LeaseSummary>,
    /// Whether another page follows.
    pub more: bool,
}

/// A page of `GET /sizes`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SizePage {
    /// The folders in the order of their names. The prefix itself stands for the keys in no folder. A folder can be on several pages: add its numbers.
    pub folders: Vec<FolderSize>,
    /// The `after` of the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<Key>,
}

/// The keys in a folder, at any depth.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FolderSize {
    /// The folder, with the delimiter at its end.
    #[serde(flatten)]
    pub folder: Key,
    /// The number of keys.
    pub keys: u64,
    /// The bytes of these keys and their values, without the history.
    pub bytes: u64,
}

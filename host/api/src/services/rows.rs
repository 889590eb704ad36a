//! The rows of a service, as root reads and checks them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Some rows of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RowPage")]
pub struct Rows<Row> {
    /// In the order of their keys, or of the index.
    pub items: Vec<Row>,
    /// The `after` of the next page, if there is one. It is a string, because some JSON parsers round large numbers.
    pub next: Option<String>,
    /// With `count=true`, the number of matching rows up to `next`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    /// The bytes of the quota that the counted rows or index entries use. Absent with a filter, or without rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
}

/// The result of checking a batch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(rename = "CheckedRows")]
pub struct Checked {
    /// For each valid row, its key and its values in unique indexes, such as `key [1,"A1"]` and `ticket ["T-1"]`. No two
    /// rows of an import may share one of these.
    pub claims: Vec<Vec<String>>,
    /// Why the row after those is invalid.
    pub error: Option<String>,
    /// How many more bytes of the quota the valid rows take.
    pub growth: i64,
    /// How many bytes of the quota are available now. Negative if the quota is exceeded.
    pub room: i64,
}

/// The result of one step of a verification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(rename = "VerifiedRows")]
pub struct Verified {
    /// The number of rows or index entries that were checked.
    pub checked: u64,
    /// The faults that were found in these rows or entries.
    pub faults: Vec<Fault>,
    /// Where the next step begins. Null at the end.
    pub after: Option<String>,
}

/// Something that is wrong with a row or an index entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(rename = "RowFault")]
pub struct Fault {
    /// A description, with the key of the row.
    pub message: String,
    /// The index, if rebuilding it repairs the fault.
    pub index: Option<String>,
}

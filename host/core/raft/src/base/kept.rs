//! The backups that nodes of 0.4.0 have written before a switch, which stay readable until they end.

use serde::{Deserialize, Serialize};

/// A kept backup in the status of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptStatus {
    /// The name of the file in the folder `kept` of the data directory.
    pub file: String,
    /// The machine whose state was destroyed. The backup has all machines.
    pub machine: String,
    /// The size of the file.
    pub bytes: u64,
    /// When the node deletes the file, in ms since 1970.
    pub until_ms: u64,
}

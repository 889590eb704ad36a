//! The failures of a machine's active module, as the status of a node reports them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The calls of the active module on this node, since its activation or since the node has loaded the machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ActiveCalls {
    /// The commands and queries of clients.
    pub calls: u64,
    /// The runs of timers and jobs.
    pub wakes: u64,
    /// The functions that have thrown or trapped. A module that is no service has `(commands)` and `(queries)`.
    pub failing: BTreeMap<String, Failing>,
}

/// How often a function has thrown or trapped.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failing {
    /// All calls.
    pub calls: u64,
    /// The calls that threw or trapped.
    pub failures: u64,
}

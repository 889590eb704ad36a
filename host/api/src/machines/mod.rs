//! State machines and their modules.
//!
//! A type parameter lets `rkv-client` read a part of a body as a narrower type. The default is what a node writes.

pub mod failures;
mod modules;
mod overview;
pub mod pairs;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::text::{Key, Value};
pub use modules::{Description, Message, ModuleDescription, UploadedModule};
pub use overview::{Activation, Compiled, Kept, KeptBackup, MachineOnNode, ModuleLimits, Overview};

/// A state machine of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Machine {
    /// The name of the machine.
    pub machine: String,
    /// The log index at which it was added, 0 for the main one.
    pub since: u64,
    /// The active module. Null until one is activated.
    pub module: Option<String>,
    /// The name of the module.
    pub name: Option<String>,
    /// The version of the module.
    pub version: Option<String>,
    /// The memory that the machine uses on the node that answered.
    pub memory_bytes: u64,
    /// Why the node that answered cannot use the machine's state. Null if the state is usable.
    pub quarantine: Option<String>,
}

/// A machine with its health on the node that answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "MachineDetails")]
pub struct Details<Map = MapStatus> {
    /// Its name, module and memory.
    #[serde(flatten)]
    pub machine: Machine,
    /// The memory limit. 0 without a module.
    pub memory_limit_bytes: u64,
    /// The size of a stored machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub map: Option<Map>,
    /// Problems that do not stop the machine from serving requests, such as being full.
    pub warnings: Vec<String>,
    /// Whether the node is still loading its module or its state. If so, the other fields may be out of date.
    pub loading: bool,
}

/// The size of a stored machine, in bytes.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(default)]
pub struct MapSize {
    /// The size of the pairs, as counted against the quota.
    pub used_bytes: u64,
    /// The quota.
    pub quota_bytes: u64,
    /// The size of the machine's file on the node that answered.
    pub file_bytes: u64,
}

/// The map of a stored machine on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "MachineMap")]
pub struct MapStatus {
    /// The number of pairs.
    pub pairs: u64,
    /// The size and the quota.
    #[serde(flatten)]
    pub size: MapSize,
    /// The size of the rollback state in bytes, if the map contains one.
    pub previous_bytes: Option<u64>,
    /// The memory of the changes that are not yet written to the file, in bytes.
    pub unflushed_bytes: u64,
    /// Whether a flush waits for room on the disk.
    pub waits_for_room: bool,
    /// Flushes since the node opened the file.
    pub flushes: u64,
    /// Scrubs that have found no damage since the node opened the file.
    pub scrubs: u64,
}

/// Some pairs of a stored machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PairPage {
    /// In the order of their keys.
    pub items: Vec<Pair>,
    /// Whether a request with the last key as `after` finds more.
    pub more: bool,
}

/// A key with its value, as the module has written them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Pair {
    /// The key.
    #[serde(flatten)]
    pub key: Key,
    /// The value, or its preview.
    #[serde(flatten)]
    pub value: Value,
    /// The size of the whole value in bytes.
    #[serde(default)]
    pub size: u64,
}

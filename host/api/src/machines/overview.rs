//! `GET /machines/{machine}`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Description, MapStatus};
use crate::switch::KeptState;

/// The modules of a state machine, present and past.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "MachineOverview")]
pub struct Overview<Member = MachineOnNode> {
    /// Null until a module is activated.
    pub active: Option<Activation>,
    /// The earlier modules, oldest first. A change of limits counts as an activation.
    pub history: Vec<Activation>,
    /// The rollback state: the state from before the last activation, if it was kept.
    pub previous: Option<Kept>,
    /// The machine and the uploaded modules on each member.
    pub nodes: Vec<Member>,
    /// The states that switches have replaced, oldest first.
    #[serde(default)]
    pub kept: Vec<KeptState>,
    /// The backups that 0.4.0 has written of discarded states of this machine, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<KeptBackup>,
    /// Identifies the node's WebAssembly engine and its settings.
    #[serde(default)]
    pub engine_fingerprint: String,
}

impl<Member> Overview<Member> {
    /// The module of a plain rollback: the newest one that is not active or had other settings.
    pub fn earlier(&self) -> Option<&Activation> {
        let active = self.active.as_ref()?;
        self.history
            .iter()
            .rfind(|earlier| earlier.module != active.module || earlier.settings != active.settings)
    }
}

/// A module that is or was active.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Activation {
    /// The module's sha256.
    pub module: String,
    /// The log index of the switch.
    pub since: u64,
    /// The time of the switch in ms since 1970, if the cluster has recorded it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_ms: Option<u64>,
    /// The user who asked for the switch, if the cluster has recorded one and the caller is root or that user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Whether there is a user whose name the caller may not read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub user_hidden: bool,
    /// The message of the switch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The settings of the module.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// The module's description of itself.
    #[serde(flatten)]
    pub description: Description,
    /// The limits that the module runs under.
    #[serde(default)]
    pub limits: ModuleLimits,
    /// The protocols that the module supports, such as `rkv:kv@2`.
    #[serde(default)]
    pub protocols: Vec<String>,
    /// Whether the nodes keep the module's state on disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stored: bool,
    /// The hash of the module's sources, if `rkv` has recorded one and the node has compiled the module.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
}

/// The limits of an active module.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ModuleLimits {
    /// The most linear memory, in bytes.
    pub memory_bytes: u64,
    /// The most elements in all WebAssembly tables.
    pub table_elements: u32,
    /// The most fuel for one command, about one unit for each instruction.
    pub fuel_per_entry: u64,
    /// The size to which a stored machine may grow, in bytes. Absent for a memory machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<u64>,
}

/// A rollback state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RollbackState")]
pub struct Kept {
    /// The module that it belongs to.
    pub module: String,
    /// The size in bytes.
    pub bytes: u64,
    /// The number of commands applied since, which this state lacks.
    pub commands_since: u64,
    /// Whether this state has writes that the current state lacks, as after a reset.
    pub last_copy: bool,
    /// The log index of the switch that has replaced the state.
    #[serde(default)]
    pub until: u64,
    /// Whether the state is kept as the old values of changed keys. It then ends after a day, at 256 MiB, or at a million keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expires: bool,
}

/// The modules on one node, by their sha256.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Compiled {
    /// The node.
    pub id: u64,
    /// The modules that the node has compiled.
    pub ready: Vec<String>,
    /// The modules that the node is compiling.
    pub compiling: Vec<String>,
    /// The modules that the node could not compile, with the reason.
    pub failed: BTreeMap<String, String>,
}

/// A machine and the uploaded modules on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MachineOnNode {
    /// The node and its modules.
    #[serde(flatten)]
    pub compiled: Compiled,
    /// Whether the node has answered.
    pub reachable: bool,
    /// The linear memory of the machine, in bytes.
    pub memory_bytes: u64,
    /// Only for a stored machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub map: Option<MapStatus>,
    /// How often the module has trapped.
    pub traps: u64,
    /// Why the node cannot use the machine's state. Null if the state is usable.
    pub quarantine: Option<String>,
    /// Problems that do not stop the node from serving requests.
    pub warnings: Vec<String>,
}

/// A backup that nodes of 0.4.0 have written before a request discarded the last copy of a state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeptBackup {
    /// The name of the file in the folder `kept` of a data directory.
    pub file: String,
    /// The nodes that have the file.
    pub nodes: Vec<u64>,
    /// When the first node deletes the file, in ms since 1970.
    pub until_ms: u64,
}

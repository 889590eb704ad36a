//! Switches, their dry runs, and the states that they replace.
//!
//! Later versions may add variants to the enums here, so these are only written. The document describes them as strings, and
//! `rkv-client` passes `String` for the type parameters that stand for them.

mod dry_run;
mod store_trial;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::services;
pub use dry_run::{
    Comparison, Coverage, Difference, Differing, DryRunReport, FunctionReport, Ground, Objection,
    WayBack,
};
pub use store_trial::{ExistingKeys, PartReport, PartResult, StoreReport};

const STORE_PROTOCOL: &str = "rkv:kv@2";

/// The result of a switch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "SwitchOutcome")]
pub struct Outcome {
    /// The module that is active now.
    pub module: String,
    /// The log index of the entry that activated the module.
    pub index: u64,
    /// `false` if the machine was as requested already.
    pub changed: bool,
    /// The number of commands whose effect is missing from the new state.
    pub dropped_commands: u64,
    /// The state that the switch has set aside.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept: Option<KeptState>,
    /// Why nothing was changed, and problems to expect with these limits or with voters that were not ready.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The report of the trial.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<Box<DryRunReport>>,
}

/// The result of removing a machine or a rollback state. The response has no body if the state is not kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "StateRemoval")]
pub struct Removal {
    /// The state, which stays as a kept state.
    pub kept: KeptState,
}

/// One machine, as it was just before a switch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeptState {
    /// The log index of the switch.
    pub id: u64,
    /// The machine, which may have been removed.
    pub machine: String,
    /// The kind of switch: `activation`, `rollback`, `return`, `reset`, `removal`, `deletion` or `restore`.
    pub cause: String,
    /// Whether the state lasts until `ends_ms`. Otherwise it can also end at a limit of size or number.
    pub protected: bool,
    /// Whether this is the machine's rollback state.
    pub rollback_state: bool,
    /// The module that the state belongs to.
    pub module: String,
    /// The name of that module.
    pub name: String,
    /// The version of that module.
    pub version: String,
    /// The protocols of that module.
    pub protocols: Vec<String>,
    /// The size. For a state in the machine's map, that of the old values.
    pub bytes: u64,
    /// The time of the switch in ms since 1970, if the cluster has recorded it.
    pub time_ms: Option<u64>,
    /// When the state ends, in ms since 1970. Null if it lasts until the next switch.
    pub ends_ms: Option<u64>,
    /// The value of `kept=` with which `GET /backup` returns a backup of the state.
    // Readers skip it, because they name a state by its id.
    #[doc(hidden)]
    #[serde(skip_deserializing, skip_serializing_if = "String::is_empty")]
    pub backup: String,
}

impl KeptState {
    /// Whether the state is that of a key-value store, so that its keys can be listed.
    pub fn has_keys(&self) -> bool {
        self.protocols
            .iter()
            .any(|protocol| protocol == STORE_PROTOCOL)
    }

    /// Whether the state is that of a service, so that its rows can be exported.
    pub fn has_tables(&self) -> bool {
        services::is_service(&self.protocols)
    }
}

/// The effects of a return to the rollback state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RollbackPlan {
    /// The number of commands that the rollback state lacks.
    pub dropped_commands: u64,
    /// Human-readable lines about the messages, timers and rows of a service, or about the sizes of another machine.
    pub effects: Vec<String>,
    /// Effects that can repeat outside the cluster, and the parts of the state that were not compared.
    pub warnings: Vec<String>,
}

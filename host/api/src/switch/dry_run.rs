//! The report of a dry run.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::StoreReport;
use crate::machines::failures::RetriedFailure;
use crate::problem::Remedy;
use crate::services::Outlook;

/// The result of a dry run, and of the check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DryRunReport {
    /// Whether the module restored the state.
    pub accepted: bool,
    /// Why the module was not accepted.
    pub reason: Option<String>,
    /// Whether the module is a stored machine, which converts a state in `adopt`, and has no `migrate`.
    pub stored: bool,
    /// The size in bytes of the live state that the module received: its snapshot, or its map.
    pub state_bytes: u64,
    /// The size in bytes of the module's own snapshot of the same state.
    pub migrated_bytes: u64,
    /// Whether that snapshot differs from the live one, although both have the same schema.
    pub state_changed: bool,
    /// The linear memory that the module uses after the restore, in bytes.
    pub memory_bytes: u64,
    /// Duration in ms. An activation takes about as long.
    pub elapsed_ms: u64,
    /// How much the replay has covered: `empty`, `incomplete` or `complete`.
    #[schemars(with = "String")]
    pub coverage: Coverage,
    /// The comparison on the newest commands, if a replay was requested and there are commands.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay: Option<Comparison>,
    /// How the activation would change the tables, if the module has tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tables: Option<Outlook>,
    /// For a plain module: the comparison on the recent queries, and on the next timers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub probes: Vec<FunctionReport>,
    /// The machine's recent failures, run again with the new module.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub recent_failures: Vec<RetriedFailure>,
    /// The trial of a module that speaks the store's protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store: Option<StoreReport>,
    /// Whether a plain rollback would work. Absent if it was not tried.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub way_back: Option<WayBack>,
    /// The steps of the check, as `rkvd fsm check` prints them. Absent if it has not run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
    /// The reasons not to activate the module.
    pub stops: Vec<Objection>,
    /// The ways out, if the module cannot take over the state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<Remedy>,
}

/// How much a lack of differences says.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Coverage {
    /// No earlier command was replayed.
    #[default]
    Empty,
    /// The replay or the trial of a store has ended early, or has left out calls.
    Incomplete,
    /// Commands were replayed, and no step has ended early.
    Complete,
}

/// The results of the newest commands in the active module and in a new one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "ReplayReport")]
pub struct Comparison {
    /// Log index of the first command.
    pub from: u64,
    /// Log index of the last command.
    pub to: u64,
    /// Earlier commands that both modules got. Includes the timers of a service, but no ticks.
    pub commands: u64,
    /// Calls with different results.
    pub differences: u64,
    /// The differences in which a call has succeeded, and throws or traps in the new module.
    pub failures: u64,
    /// For a service: each of its functions, including those that were not tried.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub functions: Vec<FunctionReport>,
    /// Suspicious writes of the new module, and data that was not compared.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub warnings: BTreeSet<String>,
    /// The first few differences.
    pub first: Vec<Difference>,
    /// Whether the two modules end with different snapshots, although they have the same schema.
    pub state_differs: bool,
    /// Whether a command that the new module refuses still changes the module's state.
    pub refusals_change_state: bool,
    /// How long the active module took, in ms.
    pub old_ms: u64,
    /// How long the new module took, in ms.
    pub new_ms: u64,
    /// Why the replay ended early or did not begin. Absent if the log merely had too few commands.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The comparison of the active and the new module on one function of a service, or on one kind of call of a plain module.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "FunctionReport", !default)]
pub struct FunctionReport<Example = Difference> {
    /// For a timer, `table.field`.
    pub name: String,
    /// `command`, `query` or `timer`.
    pub kind: String,
    /// The calls that both modules got. 0 if the function was not tried.
    pub calls: u64,
    /// The calls with different results.
    pub differences: u64,
    /// The calls that have succeeded in the active module, and throw or trap in the new one.
    pub failures: u64,
    /// The first failure, or else the first difference.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub example: Option<Example>,
}

/// A command with different results.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "ReplayDifference")]
pub struct Difference {
    /// The log index of the command.
    pub index: u64,
    /// The part of the result that differs: `answer`, `rows`, `messages`, `events`, `state`, `exception` or `trap`.
    #[schemars(with = "String")]
    pub what: Differing,
    /// Whether the call has succeeded, and throws or traps in the new module.
    #[serde(rename = "failure")]
    pub is_failure: bool,
    /// The function of a service with its arguments, or a query.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub call: String,
    /// For a service: the table, key and field, or the path within the answer.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub place: String,
    /// The active module's result, in human-readable form.
    pub old: String,
    /// The new module's result, in human-readable form.
    pub new: String,
}

/// The part of a result that differs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Differing {
    /// The response or the refusal.
    #[default]
    Answer,
    /// The events.
    Events,
    /// Whether or how the module trapped.
    Trap,
    /// The new version of a service has thrown an exception.
    Exception,
    /// The rows that a service has written.
    Rows,
    /// The messages that a service has sent.
    Messages,
    /// The state after the timers of a plain module.
    State,
}

/// A reason not to activate a module.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "Objection", bound = "", !default)]
pub struct Objection<Kind = Ground> {
    /// `state`, `failures`, `pages`, `store`, `way_back`, `plan`, `limits`, `throws`, `check` or `strict`. Later versions may add kinds.
    #[schemars(with = "String")]
    pub kind: Kind,
    /// The finding, as a clause that can follow "because".
    pub text: String,
}

/// The kinds of [`Objection`]. The names are part of the API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Ground {
    /// The module cannot take over the state.
    State,
    /// Calls that succeeded now throw or trap.
    Failures,
    /// The module refuses the arguments that open pages send.
    Pages,
    /// The module disables the store or a part of it.
    Store,
    /// The active store could not take the keys back.
    WayBack,
    /// The plan of a service needs confirmation.
    Plan,
    /// With the new limits, the active module fails in every command.
    Limits,
    /// In the check, a function throws or traps and never succeeds. Made-up arguments may be the cause.
    Throws,
    /// The check has shown that nodes could get different results, or lose their state.
    Check,
    /// The request is strict, and the dry run has found differences or has not seen enough.
    Strict,
}

/// Whether the active module could return without its rollback state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "WayBackReport")]
pub struct WayBack {
    /// Whether the active module has taken over the state of the new module.
    pub works: bool,
    /// Why it has not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The earlier commands that the new module had run on that state.
    pub commands: u64,
}

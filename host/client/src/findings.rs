//! The findings of a dry run about the store and the way back, and the node's verdict.

use serde::{Deserialize, Serialize};

/// A reason not to activate a module.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Objection {
    /// `state`, `failures`, `pages`, `store`, `way_back`, `plan`, `limits`, `throws`, `check` or `strict`. Later versions may add kinds.
    pub kind: String,
    /// The finding, as a clause that can follow "because".
    pub text: String,
}

/// The trial of a module as a key-value store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct StoreReport {
    /// Each part of the store, in the order of the trial.
    pub parts: Vec<PartReport>,
    /// The keys of the present state that were tried.
    pub existing: ExistingKeys,
    /// Why the trial on the present state has ended early.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The first error that the module has logged, if a part has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub logged: Option<String>,
}

/// The results of the trial for keys that the store already had.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ExistingKeys {
    /// The number of keys that were tried, each from another prefix.
    pub tried: u64,
    /// The first keys whose present value or whose deletion the module refuses, each with the refusal.
    pub refused: Vec<String>,
}

/// The result for one part of the store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PartReport {
    /// The part, such as `watch`.
    pub name: String,
    /// `works`, `fails`, `differs`, `refuses` or `untried`. `unchanged` if the part does not work in the active module
    /// either.
    pub result: String,
    /// The request that has not worked, and its answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

/// Whether the active module could return without its rollback state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct WayBack {
    /// Whether the active module has taken over the state of the new module.
    pub works: bool,
    /// Why it has not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The earlier commands that the new module had run on that state.
    pub commands: u64,
}

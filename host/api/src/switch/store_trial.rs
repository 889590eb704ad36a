//! The part of a dry run that tries a module as a key-value store.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The trial of a module as a key-value store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, bound(deserialize = "Grade: Deserialize<'de> + Default"))]
#[schemars(rename = "StoreReport", bound = "", !default)]
pub struct StoreReport<Grade = PartResult> {
    /// Each part of the store, in the order of the trial.
    pub parts: Vec<PartReport<Grade>>,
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
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExistingKeys {
    /// The number of keys that were tried, each from another prefix.
    pub tried: u64,
    /// The first keys whose present value or whose deletion the module refuses, each with the refusal.
    pub refused: Vec<String>,
}

/// The result for one part of the store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "StorePartReport", bound = "", !default)]
pub struct PartReport<Grade = PartResult> {
    /// The part, such as `watch`.
    pub name: String,
    /// `works`, `fails`, `differs`, `refuses` or `untried`. `unchanged` if the part does not work in the active module
    /// either.
    #[schemars(with = "String")]
    pub result: Grade,
    /// The request that has not worked, and its answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

/// How a part of the store has done. Of the results on two states, the later one in this list counts. So a full quota in
/// the present state is no fault, if the part works on an empty state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum PartResult {
    /// The trial had ended before, for its time limit or after several traps.
    #[default]
    Untried,
    /// The part does not work in the active module either.
    Unchanged,
    /// The module refuses a request that the part needs.
    Refuses,
    /// All answers are as expected.
    Works,
    /// An answer or an event is not that of the store.
    Differs,
    /// The module traps, loses keys, or keeps them beyond their time.
    Fails,
}

impl PartResult {
    /// Whether the module may have disabled the part.
    pub fn stops(self) -> bool {
        !matches!(self, Self::Works | Self::Unchanged)
    }
}

//! The `remedy` field of an error: what the client can do about it, as identifiers that each front end words itself.

use schemars::{JsonSchema, Schema, json_schema};
use serde::{Deserialize, Serialize};

/// Why a request was refused, and what can be done about it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Remedy {
    /// The error message, without advice and without a final full stop. Show it; do not parse it.
    pub reason: String,
    /// Alternative ways out, the safest first.
    #[schemars(length(min = 1))]
    pub actions: Vec<Action>,
}

impl Remedy {
    /// `None` without an action.
    pub fn new(reason: String, actions: &[Action]) -> Option<Self> {
        let actions = actions.to_vec();
        (!actions.is_empty()).then_some(Self { reason, actions })
    }

    /// The reason, followed by the actions in the terms of the HTTP API.
    pub fn detail(&self) -> String {
        let sentences = self.actions.iter().map(|action| action.sentence());
        let all: Vec<&str> = [&*self.reason].into_iter().chain(sentences).collect();
        all.join(". ")
    }
}

/// One way out of a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(transform = open_enum)]
#[non_exhaustive]
pub enum Action {
    /// Activate with a higher `quota_mb`.
    RaiseQuota,
    /// Activate with a higher `fuel`.
    RaiseFuel,
    /// Activate with a higher `memory_mb`.
    RaiseMemory,
    /// Activate with a lower `memory_mb`.
    LowerMemory,
    /// Activate without `quota_mb`.
    OmitQuota,
    /// Delete data, and compact the history after deleting keys.
    DeleteData,
    /// Activate with `from=snapshot`. Keeps every write.
    FromSnapshot,
    /// Roll back with `state=previous`. Loses the writes since the last activation.
    RestoreRollbackState,
    /// Activate with `state=reset`.
    ResetState,
    /// Repeat with `force=true`, which skips a safety check.
    Force,
    /// Repeat with `force=true`, which starts all nodes from the leader's snapshot.
    ForceLeaderSnapshot,
    /// Repeat with `force=true`, which discards the current state permanently.
    ForceDiscardState,
    /// Activate with `state=reset&force=true`. Loses all writes.
    ForceResetState,
    /// Repeat with `confirm=true`, which accepts the findings of the trial.
    Confirm,
    /// Repeat with `unchecked=true`, which skips the check for determinism.
    SkipCheck,
    /// Repeat with `check=false`, which skips the whole trial.
    SkipTrial,
    /// Repeat without `strict=true`.
    OmitStrict,
    /// Activate the module in the existing machine, instead of adding the machine.
    Activate,
    /// Add the machine.
    AddMachine,
    /// Repeat the request once the store has removed the keys of a large delete.
    RepeatLater,
    /// An action that this version does not know.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

impl Action {
    /// The action in the terms of the HTTP API.
    fn sentence(self) -> &'static str {
        match self {
            Self::RaiseQuota => "A higher quota_mb= gives it more room",
            Self::RaiseFuel => "A higher fuel= gives it more time",
            Self::RaiseMemory => "A higher memory_mb= gives it more room",
            Self::LowerMemory => "Lower memory_mb, or give the node more",
            Self::OmitQuota => "Leave out quota_mb",
            Self::DeleteData => "Delete data; after deleting keys, run `rkv compact`",
            Self::FromSnapshot => "An activation with from=snapshot keeps every write",
            Self::RestoreRollbackState => {
                "To keep the data, activate a corrected module that reads the present state. A rollback with state=previous \
                 sets aside every write since the last activation, and can repeat timers and messages. \
                 docs/operating/undo.md shows how to repair rows"
            }
            Self::ResetState => {
                "state=reset starts it with an empty state, and keeps the present one for a rollback"
            }
            Self::Force => "force=true skips this check",
            Self::ForceLeaderSnapshot => {
                "force=true starts from the leader's snapshot, and the other nodes then take its state"
            }
            Self::ForceDiscardState => "force=true gives the state up for good",
            Self::ForceResetState => {
                "state=reset&force=true starts with an empty state and loses all writes"
            }
            Self::Confirm => "confirm=true accepts that",
            Self::SkipCheck => "Correct the module, or skip its check with unchecked=true",
            Self::SkipTrial => "check=false switches without a trial",
            Self::OmitStrict => "Without strict=true, differences do not stop the switch",
            Self::Activate => "POST /machines/{machine}/activate replaces it",
            Self::AddMachine => "PUT /machines/{machine}?module=SHA256 adds it",
            Self::RepeatLater => {
                "A store of 0.4.0 or earlier takes over only once the keys of a large delete are removed: repeat this in a few \
                 seconds. If `rkv status` says that the clock stands still, first run `rkv upgrade store --force`"
            }
            Self::Unknown => "",
        }
    }
}

/// Describes an enum as any string, because generated clients must accept the variants of later versions.
fn open_enum(schema: &mut Schema) {
    let variants = schema.get("oneOf").and_then(|variants| variants.as_array());
    let names: Vec<_> = variants
        .into_iter()
        .flatten()
        .map(|variant| &variant["const"])
        .collect();
    *schema = json_schema!({ "type": "string", "x-extensible-enum": names });
}

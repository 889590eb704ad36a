//! The `remedy` field of an error: what the client can do about it, as identifiers that each front end words itself.

use rkv_raft::Rejection;
use rkv_switch::{Conflict, Objected, Refused, Relation};
use rkv_trial::{Cause, DryRun, Ground};
use rkv_types::TrapKind;
use serde::Serialize;

/// A way out of an error. The names are part of the API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Action {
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
}

impl Action {
    /// Every action, for the OpenAPI document.
    pub(crate) const ALL: [Self; 19] = [
        Self::RaiseQuota,
        Self::RaiseFuel,
        Self::RaiseMemory,
        Self::LowerMemory,
        Self::OmitQuota,
        Self::DeleteData,
        Self::FromSnapshot,
        Self::RestoreRollbackState,
        Self::ResetState,
        Self::Force,
        Self::ForceLeaderSnapshot,
        Self::ForceDiscardState,
        Self::ForceResetState,
        Self::Confirm,
        Self::SkipCheck,
        Self::SkipTrial,
        Self::OmitStrict,
        Self::Activate,
        Self::AddMachine,
    ];

    /// The action that can prevent a trap, if a limit has caused the trap.
    fn against(trap: TrapKind) -> Option<Self> {
        match trap {
            TrapKind::OverQuota => Some(Self::RaiseQuota),
            TrapKind::OutOfFuel => Some(Self::RaiseFuel),
            TrapKind::OutOfMemory => Some(Self::RaiseMemory),
            _ => None,
        }
    }

    /// What remains if a module cannot take over the state.
    fn instead(relation: Relation) -> Option<Self> {
        match relation {
            Relation::OwnsRollbackState => Some(Self::RestoreRollbackState),
            Relation::Stranger => Some(Self::ResetState),
            // The message of a service names the ways to keep the rows.
            Relation::NextVersion | Relation::None => None,
        }
    }

    /// What lets a module take over the state, if the dry run has shown that it cannot.
    fn for_takeover(report: &DryRun, relation: Relation) -> Option<Self> {
        // No parameter helps a module that cannot read its own snapshot.
        report
            .cause
            .as_ref()
            .filter(|cause| **cause != Cause::CannotReadItself)?;
        report
            .trap()
            .and_then(Self::against)
            .or(Self::instead(relation))
    }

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
        }
    }
}

/// What went wrong, and what the client can do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Remedy {
    /// The error message without the advice, which names HTTP parameters.
    reason: String,
    /// Alternatives, the safest first. Never empty.
    actions: Vec<Action>,
}

impl Remedy {
    /// `None` without an action.
    pub(crate) fn new(reason: String, actions: &[Action]) -> Option<Self> {
        let actions = actions.to_vec();
        (!actions.is_empty()).then_some(Self { reason, actions })
    }

    /// The reason, followed by the actions in the terms of the HTTP API.
    pub(crate) fn detail(&self) -> String {
        let sentences = self.actions.iter().map(|action| action.sentence());
        let all: Vec<&str> = [&*self.reason].into_iter().chain(sentences).collect();
        all.join(". ")
    }

    pub(crate) fn of_conflict(conflict: &Conflict) -> Option<Self> {
        let actions: &[Action] = match conflict {
            Conflict::Exists { .. } => &[Action::Activate],
            Conflict::Quarantined(_) => &[Action::FromSnapshot, Action::ResetState],
            Conflict::OnlyPeerHasState { .. }
            | Conflict::Loading(_)
            | Conflict::NoStateToKeep(_)
            | Conflict::NoRoomToKeep(_)
            | Conflict::UpgradeUnfinished
            | Conflict::OnlyCopy => &[Action::ForceDiscardState],
            Conflict::TooMuchMemory { .. } => &[Action::LowerMemory, Action::Force],
            Conflict::OwnStore { .. } => &[Action::Force],
            Conflict::QuotaOfMemoryMachine => &[Action::OmitQuota],
            Conflict::NoCommonSnapshot {
                has_leader_one: true,
                ..
            } => &[Action::ForceLeaderSnapshot],
            Conflict::NoCommonSnapshot { .. } => &[Action::ForceResetState],
            Conflict::NoEarlierModule {
                has_rollback_state: true,
            } => &[Action::RestoreRollbackState],
            _ => &[],
        };
        Self::new(conflict.to_string(), actions)
    }

    pub(crate) fn of_refusal(refused: &Refused) -> Option<Self> {
        let unsaved =
            |kind| format!("the active module failed when it was asked for its state ({kind})");
        let limit = match refused.cause {
            Rejection::Unreadable(kind) => {
                return Self::new(unsaved(kind), &[Action::FromSnapshot]);
            }
            Rejection::NotKept(kind) => {
                return Self::new(
                    unsaved(kind),
                    &[Action::FromSnapshot, Action::ForceDiscardState],
                );
            }
            Rejection::Trap(kind) => Action::against(kind),
            Rejection::DropsCommands(_) => {
                return Self::new(refused.failure.message.clone(), &[Action::Force]);
            }
            Rejection::Error => None,
        };
        Self::new(
            refused.to_string(),
            limit.or(Action::instead(refused.relation)).as_slice(),
        )
    }

    pub(crate) fn of_objection(objected: &Objected) -> Option<Self> {
        let mut actions = Vec::new();
        for stop in &objected.stops {
            let needed = match stop.kind {
                Ground::State => {
                    let action = Action::for_takeover(&objected.report, objected.relation);
                    return Self::new(objected.to_string(), action.as_slice());
                }
                Ground::Limits => &[Action::RaiseFuel, Action::RaiseMemory][..],
                Ground::Check => &[Action::SkipCheck],
                Ground::Strict => &[Action::OmitStrict],
                _ => &[Action::Confirm],
            };
            actions.extend(
                needed
                    .iter()
                    .filter(|action| !actions.contains(*action))
                    .collect::<Vec<_>>(),
            );
        }
        Self::new(objected.to_string(), &actions)
    }
}

/// The report of a dry run, as a route returns it.
#[derive(Serialize)]
pub(crate) struct DryRunView {
    #[serde(flatten)]
    report: DryRun,
    #[serde(skip_serializing_if = "Option::is_none")]
    remedy: Option<Remedy>,
}

impl DryRunView {
    pub(crate) fn new(report: DryRun, relation: Relation) -> Self {
        let (action, reason) = (
            Action::for_takeover(&report, relation),
            report.reason.clone(),
        );
        let remedy = Remedy::new(reason.unwrap_or_default(), action.as_slice());
        Self { report, remedy }
    }
}

#[cfg(test)]
mod tests {
    use rkv_types::Failure;

    use super::*;

    #[test]
    fn the_cause_of_a_refusal_decides_the_remedy_and_its_text_does_not() {
        let actions = |cause, relation| {
            let failure = Failure {
                code: 0,
                message: TrapKind::OutOfFuel.to_string(),
            };
            let refused = Refused {
                failure,
                cause,
                relation,
            };
            Remedy::of_refusal(&refused).map(|remedy| remedy.actions)
        };
        assert_eq!(actions(Rejection::Error, Relation::NextVersion), None);
        assert_eq!(
            actions(Rejection::Error, Relation::Stranger),
            Some(vec![Action::ResetState])
        );
        assert_eq!(
            actions(Rejection::Trap(TrapKind::OutOfMemory), Relation::Stranger),
            Some(vec![Action::RaiseMemory])
        );
    }
}

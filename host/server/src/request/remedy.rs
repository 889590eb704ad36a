//! The `remedy` field of an error: what the client can do about it, as identifiers that each front end words itself.

use rkv_raft::Rejection;
use rkv_switch::{Conflict, Refused, Relation};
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
    /// Activate the module in the existing machine, instead of adding the machine.
    Activate,
    /// Add the machine.
    AddMachine,
}

impl Action {
    /// Every action, for the OpenAPI document.
    pub(crate) const ALL: [Self; 15] = [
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
            | Conflict::NoBackup { .. } => &[Action::ForceDiscardState],
            Conflict::TooMuchMemory { .. } => &[Action::LowerMemory, Action::Force],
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
            Rejection::Error => None,
        };
        let otherwise = match refused.relation {
            Relation::OwnsRollbackState => Some(Action::RestoreRollbackState),
            Relation::Stranger => Some(Action::ResetState),
            // The message of a service names the ways to keep the rows.
            Relation::NextVersion | Relation::None => None,
        };
        Self::new(refused.to_string(), limit.or(otherwise).as_slice())
    }

    /// The remedy for a dry run in which the module could not take over the state. `offers_reset` is false for a new
    /// version of a service, whose message names the ways to keep the rows.
    pub(crate) fn of_dry_run(reason: &str, offers_reset: bool) -> Option<Self> {
        let limits = [
            TrapKind::OverQuota,
            TrapKind::OutOfFuel,
            TrapKind::OutOfMemory,
        ];
        let limit = limits
            .into_iter()
            .find(|trap| reason.contains(&trap.to_string()));
        let action = limit
            .and_then(Action::against)
            .or(offers_reset.then_some(Action::ResetState));
        Self::new(reason.to_owned(), action.as_slice())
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

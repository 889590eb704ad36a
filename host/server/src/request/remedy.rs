//! Chooses the `remedy` of an error from its cause.

use rkv_api::problem::{Action, Remedy};
use rkv_api::switch::DryRunReport;
use rkv_raft::Rejection;
use rkv_switch::{Conflict, Objected, Refused, Relation};
use rkv_trial::{Cause, DryRun, Ground};
use rkv_types::TrapKind;

/// The action that can prevent a trap, if a limit has caused the trap.
fn against(trap: TrapKind) -> Option<Action> {
    match trap {
        TrapKind::OverQuota => Some(Action::RaiseQuota),
        TrapKind::OutOfFuel => Some(Action::RaiseFuel),
        TrapKind::OutOfMemory => Some(Action::RaiseMemory),
        _ => None,
    }
}

/// The fallback action if a module cannot take over the state.
fn instead(relation: Relation) -> Option<Action> {
    match relation {
        Relation::OwnsRollbackState => Some(Action::RestoreRollbackState),
        Relation::EarlierStore => Some(Action::RepeatLater),
        Relation::Stranger => Some(Action::ResetState),
        // The message of a service names the ways to keep the rows.
        Relation::NextVersion | Relation::None => None,
    }
}

/// The action to suggest if the dry run has shown that the module cannot take over the state.
fn for_takeover(report: &DryRun, relation: Relation) -> Option<Action> {
    // No parameter helps a module that cannot read its own snapshot.
    report
        .cause
        .as_ref()
        .filter(|cause| **cause != Cause::CannotReadItself)?;
    report.trap().and_then(against).or(instead(relation))
}

pub(crate) fn of_conflict(conflict: &Conflict) -> Option<Remedy> {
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
    Remedy::new(conflict.to_string(), actions)
}

pub(crate) fn of_refusal(refused: &Refused) -> Option<Remedy> {
    let unsaved =
        |kind| format!("the active module failed when it was asked for its state ({kind})");
    let limit = match refused.cause {
        Rejection::Unreadable(kind) => {
            return Remedy::new(unsaved(kind), &[Action::FromSnapshot]);
        }
        Rejection::NotKept(kind) => {
            return Remedy::new(
                unsaved(kind),
                &[Action::FromSnapshot, Action::ForceDiscardState],
            );
        }
        Rejection::Trap(kind) => against(kind),
        Rejection::DropsCommands(_) => {
            return Remedy::new(refused.failure.message.clone(), &[Action::Force]);
        }
        Rejection::Error => None,
    };
    Remedy::new(
        refused.to_string(),
        limit.or(instead(refused.relation)).as_slice(),
    )
}

pub(crate) fn of_objection(objected: &Objected) -> Option<Remedy> {
    let mut actions = Vec::new();
    for stop in &objected.stops {
        let needed = match stop.kind {
            Ground::State => {
                let action = for_takeover(&objected.report, objected.relation);
                return Remedy::new(objected.to_string(), action.as_slice());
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
    Remedy::new(objected.to_string(), &actions)
}

/// The report of a dry run with its remedy, as a route returns it.
pub(crate) fn report_of(dry_run: DryRun, relation: Relation) -> DryRunReport {
    let (action, reason) = (for_takeover(&dry_run, relation), dry_run.reason.clone());
    let remedy = Remedy::new(reason.unwrap_or_default(), action.as_slice());
    DryRunReport {
        remedy,
        ..dry_run.report
    }
}

#[cfg(test)]
mod tests {
    use rkv_types::Failure;

    use super::*;

    #[test]
    fn the_suggested_fix_for_a_refused_restore_depends_on_the_cause_not_the_error_message() {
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
            of_refusal(&refused).map(|remedy| remedy.actions)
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

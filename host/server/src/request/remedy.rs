//! The `remedy` field of an error: what the client can do about it, as identifiers that each front end words itself.
//!
//! The consensus and machine layers give their advice as part of a message. Some of those messages are hashed into
//! digests and cannot change, so [`ADVICE`] recognizes them here, in the same binary. When you reword such advice,
//! update the table: `tests/api/remedies.rs` only provokes the common errors.

use rkv_types::{Failure, TrapKind};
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
}

/// The words with which a piece of advice begins, and the actions that it describes.
#[rustfmt::skip]
const ADVICE: &[(&str, &[Action])] = &[
    // `ModuleCallError::Refused::advice`
    (". A higher quota_mb=", &[Action::RaiseQuota]),
    (". A higher fuel=", &[Action::RaiseFuel]),
    (". A higher memory_mb=", &[Action::RaiseMemory]),
    (". To keep the data, activate", &[Action::RestoreRollbackState]),
    (". state=reset starts", &[Action::ResetState]),
    // `ModuleCallError::Refused::failure`, if the active module traps while its state is read
    (": activate with from=snapshot, which does not", &[Action::FromSnapshot]),
    (": from=snapshot keeps every write", &[Action::FromSnapshot, Action::ForceDiscardState]),
    // `ModuleCallError::Conflict`
    (": activate with from=snapshot, which keeps", &[Action::FromSnapshot, Action::ResetState]),
    (". force=true gives the state up", &[Action::ForceDiscardState]),
    (". force=true starts from", &[Action::ForceLeaderSnapshot]),
    (". state=reset&force=true", &[Action::ForceResetState]),
    (": lower memory_mb", &[Action::LowerMemory, Action::Force]),
    ("quota_mb is for stored machines, and ", &[Action::OmitQuota]),
    (": POST /machines/", &[Action::Activate]),
    // `ProposeError::NoRoom`
    (": delete keys and run `rkv compact`, or raise", &[Action::DeleteData, Action::RaiseQuota]),
    (": delete data (for keys", &[Action::DeleteData, Action::RaiseQuota]),
    // `MembershipError::CostsQuorum`
    (", or remove node ", &[Action::Force]),
];

/// The traps that a higher limit can prevent.
const LIMITS: [(TrapKind, Action); 3] = [
    (TrapKind::OverQuota, Action::RaiseQuota),
    (TrapKind::OutOfFuel, Action::RaiseFuel),
    (TrapKind::OutOfMemory, Action::RaiseMemory),
];

/// What went wrong, and what the client can do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Remedy {
    /// The error message without the advice, which names HTTP parameters.
    reason: String,
    /// Alternatives, the safest first. Never empty.
    actions: Vec<Action>,
}

impl Remedy {
    pub(crate) fn new(reason: String, action: Action) -> Self {
        let actions = vec![action];
        Self { reason, actions }
    }

    /// The remedy in a message of the host. Never pass a module's own message.
    pub(crate) fn of_message(message: &str) -> Option<Self> {
        // The advice comes last, and the text before it may quote another message.
        let found = ADVICE.iter().filter_map(|(start, actions)| {
            let (before, after) = message.rsplit_once(start)?;
            Some((before, after, actions))
        });
        let (before, after, actions) = found.max_by_key(|(before, ..)| before.len())?;
        let reason = if before.is_empty() { after } else { before };
        Some(Self {
            reason: reason.to_owned(),
            actions: actions.to_vec(),
        })
    }

    /// The remedy for a refused activation. `detail` is the whole message: it quotes `failure` and ends with `advice`.
    pub(crate) fn of_refusal(detail: &str, failure: &Failure, advice: &str) -> Option<Self> {
        let mut reason = detail.strip_suffix(advice)?.to_owned();
        let mut actions = Self::of_message(advice).map_or_else(Vec::new, |it| it.actions);
        // The host's own failures have code 0.
        if failure.code == 0
            && let Some(inner) = Self::of_message(&failure.message)
        {
            reason = reason.replacen(&failure.message, &inner.reason, 1);
            actions.extend(inner.actions);
        }
        (!actions.is_empty()).then_some(Self { reason, actions })
    }

    /// The remedy for a dry run in which the module could not take over the state. `offers_reset` is false for a new
    /// version of a service, whose message names the ways to keep the rows.
    pub(crate) fn of_dry_run(reason: &str, offers_reset: bool) -> Option<Self> {
        let mut limits = LIMITS.iter();
        let limit = limits.find(|(trap, _)| reason.contains(&trap.to_string()));
        let action = limit
            .map(|it| it.1)
            .or(offers_reset.then_some(Action::ResetState));
        action.map(|action| Self::new(reason.to_owned(), action))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_in_a_quoted_message_is_ignored() {
        let reason =
            "the leader's state is quarantined (it trapped: from=snapshot keeps every write)";
        let message = format!("{reason}. force=true gives the state up for good");
        let expected = Remedy::new(reason.to_owned(), Action::ForceDiscardState);
        assert_eq!(Remedy::of_message(&message), Some(expected));
        assert_eq!(Remedy::of_message("no module was active"), None);
    }

    #[test]
    fn only_failures_of_the_host_contribute_actions() {
        let message = "it trapped: from=snapshot keeps every write, and force=true";
        let advice = ". A higher fuel= gives it more time";
        let remedy = |code| {
            let detail = format!("refused: {message} (code {code}){advice}");
            let message = message.to_owned();
            Remedy::of_refusal(&detail, &Failure { code, message }, advice).unwrap()
        };
        assert_eq!(remedy(0).reason, "refused: it trapped (code 0)");
        assert_eq!(
            remedy(0).actions,
            [
                Action::RaiseFuel,
                Action::FromSnapshot,
                Action::ForceDiscardState
            ]
        );
        assert_eq!(remedy(7).reason, format!("refused: {message} (code 7)"));
        assert_eq!(remedy(7).actions, [Action::RaiseFuel]);
    }

    #[test]
    fn the_word_memory_in_a_refusal_does_not_suggest_more_memory() {
        let remedy = Remedy::of_dry_run("no table `memory` (code 3)", true).unwrap();
        assert_eq!(remedy.actions, [Action::ResetState]);
    }

    #[test]
    fn every_action_is_documented() {
        let mut actions = ADVICE.iter().flat_map(|(_, actions)| *actions);
        assert!(actions.all(|action| Action::ALL.contains(action)));
    }
}

//! Decides whether the state that a switch replaces can be kept. The leader decides that before it proposes, because applying an
//! entry must not depend on a disk.

use rkv_machine::{
    Cause, Fate, KEPT_FOR_MS, KeptState, MAX_REMOVED_MACHINES, Operation, Rules, View,
};
use rkv_raft::{NodeStatus, ProposeError};
use rkv_types::{MachineName, clock, failpoint};
use rkv_wire::{Activation, Keeping, StateSource};

use crate::plan::Plan;
use crate::switches::Target;
use crate::{Conflict, SwitchError};

/// The limits of kept states.
struct Bounds {
    /// Protected states in a cluster. Each can have a file and a thread.
    in_cluster: usize,
    /// Protected states in one map. Each makes the first write to a key more expensive.
    in_map: usize,
    /// The size of ordinary rollback states, if it is not the default.
    rollback_bytes: Option<u64>,
}

fn bounds() -> Bounds {
    if failpoint::is_armed("small-kept-limits") {
        Bounds {
            in_cluster: 5,
            in_map: 2,
            rollback_bytes: Some(4 << 10),
        }
    } else {
        Bounds {
            in_cluster: 256,
            in_map: 8,
            rollback_bytes: None,
        }
    }
}

/// When a state that is set aside now ends. A leader whose clock is behind must not shorten the week.
pub(crate) fn end_of_week(voters: &[NodeStatus]) -> u64 {
    let mut times: Vec<u64> = voters.iter().filter_map(|voter| voter.time_ms).collect();
    times.sort_unstable();
    let median = times.get(times.len() / 2).copied().unwrap_or_default();
    let week_ms = if failpoint::is_armed("short-week") {
        1_000
    } else {
        KEPT_FOR_MS
    };
    median.max(clock::now_ms()).saturating_add(week_ms)
}

/// Only a quarantine shows that a voter has no state. A voter that reports no such machine, or no module, may be behind in the log.
fn may_have_state(voter: &NodeStatus, name: &MachineName) -> bool {
    voter
        .machine(name)
        .is_none_or(|machine| machine.quarantine.is_none())
}

impl Target<'_> {
    pub(crate) fn rules(&self) -> Rules {
        Rules::of(self.node.log_version())
    }

    /// Completes the entry of a plan. Fails if the switch would discard a state that cannot be kept, unless it is forced.
    pub(crate) async fn decide_keeping(
        &self,
        plan: &Plan,
        entry: &mut Activation,
        force: bool,
    ) -> Result<(), SwitchError> {
        let view = self.handle.view();
        let has_data = view.active.is_some() && !view.is_empty();
        let sets_aside = entry.keeping.deletes_rows
            || !matches!(entry.state, StateSource::Migrate | StateSource::Snapshot(_));
        let fate = view.way_back().fate(entry, self.rules());
        if let Some(quarantine) = view
            .quarantine()
            .filter(|_| entry.state == StateSource::Reset && !force)
        {
            self.expect_no_peer_has_state(&plan.voters, &quarantine.reason)?;
        }
        if !self.rules().keeps_states {
            let way = view.way_back();
            let discards = sets_aside && has_data && entry.keep_previous
                || fate != Fate::Stays
                    && way.is_set_aside()
                    && entry.state != StateSource::Previous;
            entry.spares_last_copy = !force && !way.is_last_copy();
            entry.keeping = Keeping::default();
            return if discards && !force {
                Err(Conflict::UpgradeUnfinished.into())
            } else {
                Ok(())
            };
        }
        let discards = sets_aside && has_data && entry.keep_previous;
        let room = self
            .expect_room(plan, fate == Fate::Replaced || discards, discards)
            .await;
        let is_kept = match room {
            Ok(()) => true,
            Err(SwitchError::Conflict(_)) if force => false,
            Err(error) => return Err(error),
        };
        // A reset without `ends_ms` is the only one that a node can apply whatever switches it has missed.
        let is_last_resort =
            view.quarantine().is_some() && (force || !view.kept().any(KeptState::is_protected));
        entry.keeping.ends_ms = (is_kept && !is_last_resort).then(|| end_of_week(&plan.voters));
        entry.keeping.may_drop_commands = force;
        entry.keeping.max_rollback_bytes = bounds().rollback_bytes;
        let origins = plan.aim.source.as_ref().map(|kept| kept.origins.clone());
        entry.keeping.origins = origins.unwrap_or_default();
        Ok(())
    }

    /// A quarantined leader cannot keep the state when it resets the machine.
    fn expect_no_peer_has_state(
        &self,
        voters: &[NodeStatus],
        reason: &str,
    ) -> Result<(), Conflict> {
        let name = self.handle.name();
        match voters.iter().find(|voter| may_have_state(voter, name)) {
            Some(sound) => Err(Conflict::OnlyPeerHasState {
                reason: reason.to_owned(),
                sound: sound.id,
            }),
            None => Ok(()),
        }
    }

    /// `keeps` is whether the present state is kept at all, and `protects` whether it becomes a protected state.
    async fn expect_room(
        &self,
        plan: &Plan,
        keeps: bool,
        protects: bool,
    ) -> Result<(), SwitchError> {
        let source = plan.aim.source.as_ref();
        if protects {
            let stays_in_map =
                plan.aim.state == StateSource::Migrate || source.is_some_and(KeptState::is_in_map);
            self.expect_place(&self.handle.view(), stays_in_map)?;
        }
        let returning = match source {
            Some(kept) => self.handle.returning_to(kept).await?,
            None => None,
        };
        let keeping = self
            .node
            .machines
            .keeping_state(self.handle)
            .filter(|_| keeps);
        for operation in [keeping, returning].into_iter().flatten() {
            self.expect_disk(operation, protects || source.is_some())
                .await?;
        }
        Ok(())
    }

    async fn expect_disk(
        &self,
        operation: Operation,
        can_be_forced: bool,
    ) -> Result<(), SwitchError> {
        match self.node.expect_room(operation).await {
            Err(ProposeError::NoRoom(reason)) if can_be_forced => {
                Err(Conflict::NoRoomToKeep(reason).into())
            }
            checked => Ok(checked?),
        }
    }

    /// Fails if there are too many protected states for another one.
    pub(crate) fn expect_place(&self, view: &View, stays_in_map: bool) -> Result<(), Conflict> {
        // The states from before plain rollbacks have a limit of their own.
        let counts = |kept: &&KeptState| kept.is_protected() && kept.cause != Cause::Rollback;
        let in_map = view
            .kept()
            .filter(counts)
            .filter(|kept| kept.is_in_map())
            .count();
        let all = self.node.machines.all();
        let in_cluster: usize = all
            .iter()
            .map(|machine| machine.view().kept().filter(counts).count())
            .sum();

        let limit = bounds();
        if stays_in_map && in_map >= limit.in_map {
            Err(Conflict::NoRoomToKeep(format!(
                "the map of {} has {in_map} kept states",
                self.handle.name()
            )))
        } else if in_cluster >= limit.in_cluster {
            Err(Conflict::NoRoomToKeep(format!(
                "the cluster has {in_cluster} kept states"
            )))
        } else {
            Ok(())
        }
    }

    /// Fails if the state of this machine cannot be kept after its removal.
    pub(crate) fn expect_removable(&self, view: &View) -> Result<(), Conflict> {
        let all = self.node.machines.all();
        let removed = all
            .iter()
            .filter(|machine| machine.view().is_removed())
            .count();
        if let Some(quarantine) = view.quarantine() {
            Err(Conflict::NoStateToKeep(quarantine.reason.clone()))
        } else if !self.rules().keeps_states {
            Err(Conflict::UpgradeUnfinished)
        } else if removed >= MAX_REMOVED_MACHINES {
            Err(Conflict::NoRoomToKeep(format!(
                "{removed} removed machines have kept states"
            )))
        } else {
            self.expect_place(view, false)
        }
    }
}

#[cfg(test)]
mod tests {
    use rkv_machine::MachineStatus;

    use super::*;

    #[test]
    fn a_lagging_voter_is_assumed_to_hold_machine_state_unless_its_copy_is_quarantined() {
        let name: MachineName = "x".parse().expect("a valid name");
        let mut voter = NodeStatus::default();
        assert!(may_have_state(&voter, &name), "before the machine exists");

        let mut machine = MachineStatus::default();
        voter.machines.insert(name.clone(), machine.clone());
        assert!(may_have_state(&voter, &name), "before its activation");

        machine.quarantine = Some("the file is damaged".to_owned());
        voter.machines.insert(name.clone(), machine);
        assert!(!may_have_state(&voter, &name));
    }
}

//! A module's instance and the host's state, moved by log entries. Reports faults, but does not recover from
//! them.

use std::collections::BTreeSet;

use openraft::EntryPayload;
use rkv_types::{LogIndex, Mark, TrapKind};
use rkv_wasm::Instance;
use rkv_wire::{Checkpoint, Entry, LogId, Proposal, Reply, StoredMembership, proposal_of};

use super::base::Base;
use super::host_entries;
use crate::events::EmittedEvent;
use crate::modules::{
    Contexts, Copied, FuelHistory, MachineParts, PreviousState, PreviousStateWriter, copy_state,
    is_command,
};
use crate::state::{ApplyError, FsmError, HostState};

/// The result of applying entries.
#[derive(Debug, Default)]
pub(crate) struct Applied {
    /// One for each entry.
    pub(crate) replies: Vec<Reply>,
    pub(crate) events: Vec<EmittedEvent>,
    /// Fuel that the module used.
    pub(crate) fuel: u64,
}

impl From<Vec<Reply>> for Applied {
    fn from(replies: Vec<Reply>) -> Self {
        Self {
            replies,
            ..Self::default()
        }
    }
}

/// A digest of the leader, which a checkpoint brought.
#[derive(Debug, Clone, Copy)]
pub(crate) enum LeaderDigest {
    /// The digest of all outcomes, which differs from this node's.
    Outcomes(Mark),
    /// The digest of the module's part of a snapshot. Not compared yet.
    State(Mark),
}

/// An instance and the host's state.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) parts: MachineParts,
    pub(super) contexts: Contexts,
    pub(crate) host: HostState,
    pub(crate) instance: Option<Instance>,
    pub(super) fuel: FuelHistory,
    /// Incremented whenever the instance is replaced.
    pub(crate) generation: u64,
    /// Writes the state from before the last activation, until that is done.
    pub(crate) previous_writer: Option<PreviousStateWriter>,
    pub(crate) leader_digests: Vec<LeaderDigest>,
    /// Where entries are missing before an entry. Only `rkvd recover` leaves a gap. The lost members may have applied more
    /// entries.
    gaps: BTreeSet<LogIndex>,
    /// A state to rebuild from. No activation came after it.
    pub(super) base: Option<Base>,
    /// The activation of the module whose state cannot be kept as a base.
    pub(super) unkept_since: Option<LogIndex>,
}

impl Machine {
    pub(super) fn new(parts: MachineParts, host: HostState) -> Self {
        Self {
            contexts: Contexts::new(parts.database.clone()),
            parts,
            host,
            instance: None,
            fuel: FuelHistory::default(),
            generation: 0,
            previous_writer: None,
            leader_digests: Vec::new(),
            gaps: BTreeSet::new(),
            base: None,
            unkept_since: None,
        }
    }

    /// Notes a gap in the log if the next entry, whatever it is for, does not follow the last one.
    pub(crate) fn continue_at(&mut self, next: LogIndex) {
        if self.host.applied.is_some_and(|last| next > last.index + 1) {
            self.gaps.insert(next);
        }
    }

    /// Notes that the entries up to `last` were applied, or are for other machines.
    pub(crate) fn advance(&mut self, last: LogId) {
        self.host.applied = self.host.applied.max(Some(last));
    }

    /// Applies commands, or one other entry. After a fault the host's state is unchanged, but the instance has
    /// to be rebuilt.
    pub(super) fn step(&mut self, run: &[Entry]) -> Result<Applied, ApplyError> {
        self.parts.begin_run(run)?;
        let first = run.first().map(|entry| entry.log_id.index);
        let last_gap = self.gaps.range(..=first.unwrap_or_default()).next_back();
        if let Some(gap) = last_gap {
            self.host.fsm.set_back_at = self.host.fsm.set_back_at.max(*gap);
        }
        let applied = match run {
            [entry] if !is_command(entry) => vec![self.step_host(entry)?].into(),
            commands => self.step_commands(commands)?,
        };
        if let Some(last) = run.last() {
            self.host.applied = Some(last.log_id);
            self.parts.crashes.done(last.log_id.index + 1);
        }
        Ok(applied)
    }

    fn step_host(&mut self, entry: &Entry) -> Result<Reply, ApplyError> {
        let index = entry.log_id.index;
        let reply = match proposal_of(entry) {
            Some(Proposal::Activate(activation)) => self.activate(activation, index)?,
            _ => self.step_bookkeeping(entry)?,
        };
        self.host.fsm.fold(index, &reply, &[]);
        if let Some(Proposal::Checkpoint(checkpoint)) = proposal_of(entry) {
            self.compare(checkpoint);
            self.host.fsm.remember_digest(index);
        }
        Ok(reply)
    }

    /// Applies what an entry means for the host. Needs no instance.
    pub(super) fn step_bookkeeping(&mut self, entry: &Entry) -> Result<Reply, FsmError> {
        if let EntryPayload::Membership(membership) = &entry.payload {
            let stored = StoredMembership::new(Some(entry.log_id), membership.clone());
            self.host.cluster.set_membership(stored);
        }
        match proposal_of(entry) {
            Some(Proposal::DropPrevious) => {
                self.host.fsm.previous = None;
                self.previous_writer = None;
                self.parts.kept.drop_previous()?;
                Ok(Reply::Done)
            }
            Some(proposal) => {
                let index = entry.log_id.index;
                host_entries::apply(proposal, index, &mut self.host, &self.parts.registry)
            }
            None => Ok(Reply::Done),
        }
    }

    fn compare(&mut self, checkpoint: &Checkpoint) {
        if let Some(theirs) = checkpoint.outcomes
            && let Some(ours) = self.host.fsm.digest_at(theirs.index)
            && ours != theirs.digest
        {
            self.leader_digests.push(LeaderDigest::Outcomes(theirs));
        }
        let state = checkpoint.state.map(LeaderDigest::State);
        self.leader_digests.extend(state);
    }

    /// Records that the active module trapped on the entry at `index`. From then on, that entry is skipped.
    pub(super) fn record_trap(&mut self, index: LogIndex, kind: TrapKind) -> Result<(), FsmError> {
        self.parts
            .record_trap(self.host.fsm.active_since(), index, kind)
    }

    /// Returns the replaced instance.
    pub(super) fn replace_instance(&mut self, instance: Option<Instance>) -> Option<Instance> {
        self.generation += 1;
        self.fuel = FuelHistory::default();
        std::mem::replace(&mut self.instance, instance)
    }

    /// Copies the state into a new instance, whose heap then contains nothing else.
    pub(super) fn compact(&mut self) -> Result<(), FsmError> {
        let (Some(old), Some(active)) = (&mut self.instance, &self.host.fsm.active) else {
            return Ok(());
        };
        let failed =
            |reason: String| FsmError::Fault(format!("cannot compact its memory: {reason}"));
        let instance = self.parts.instantiate_active(active)?;
        let mut instance = instance.map_err(|fault| failed(fault.to_string()))?;
        match copy_state(old, &mut instance, &active.description)? {
            Copied::Done(_) => {
                self.replace_instance(Some(instance));
                Ok(())
            }
            Copied::Refused(failure) => Err(failed(failure.message)),
            Copied::Unreadable(kind) => Err(failed(kind.to_string())),
        }
    }

    /// The state from before the last activation, for a snapshot.
    pub(super) fn previous_state(&self) -> Result<PreviousState, FsmError> {
        let Some(previous) = &self.host.fsm.previous else {
            return Ok(PreviousState::Missing);
        };
        if let Some(writer) = &self.previous_writer {
            return Ok(writer.state());
        }
        let file = self.parts.kept.previous(previous.until)?;
        Ok(file.map_or(PreviousState::Missing, PreviousState::Written))
    }
}

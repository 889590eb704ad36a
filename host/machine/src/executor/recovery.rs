//! Recovery from faults: a new instance from the newest snapshot and the log after it, without the commands that
//! trapped.

use std::time::Instant;

use rkv_storage::{ANY_MODULE, PurgeFloor, SnapshotFile};
use rkv_types::{LogIndex, TrapKind};
use rkv_wasm::Fault;
use rkv_wire::{Entry, Proposal, proposal_of};

use super::Executor;
use super::machine::Applied;
use crate::modules::{Restored, restore_snapshot, runs};
use crate::recover::{Recover, Replay};
use crate::state::{ApplyError, FsmError};

impl Recover for Executor {
    type Entry = Entry;
    type Index = LogIndex;
    type Applied = Applied;
    type Error = FsmError;

    fn index(entry: &Entry) -> LogIndex {
        entry.log_id.index
    }

    fn try_apply(&mut self, run: &[Entry]) -> Result<Applied, ApplyError> {
        let applied = self.step(run);
        if let (Err(ApplyError::Fault(fault)), Some(first)) = (&applied, run.first()) {
            let index = first.log_id.index;
            let machine = self.machine.parts.scope.label();
            tracing::warn!(machine, index, entries = run.len(), %fault, "commands failed");
        }
        applied
    }

    fn join(applied: &mut Applied, next: Applied) {
        applied.replies.extend(next.replies);
        applied.events.extend(next.events);
        applied.fuel += next.fuel;
    }

    fn last_applied(&self) -> Option<LogIndex> {
        self.machine.host.applied.map(|id| id.index)
    }

    fn try_rebuild(&mut self, upto: LogIndex, batch: usize) -> Result<Replay<LogIndex>, FsmError> {
        tracing::info!(index = upto, batch, "rebuilding the state machine");
        let started = Instant::now();
        let restored = self.newest_state()?;
        self.set_state(restored);
        let first = self.machine.host.applied.map_or(0, |id| id.index + 1);
        self.tight.retain(|index| *index >= first);
        let mut next = first;
        while next <= upto {
            let portion = self.machine.parts.read(next, upto + 1)?;
            let portion = portion.ok_or(FsmError::MissingEntry(next))?;
            next = portion.upto.index + 1;
            self.machine.continue_at(portion.from);
            match self.replay(&portion.entries, batch)? {
                Replay::Done => self.machine.advance(portion.upto),
                stopped => return Ok(stopped),
            }
        }
        if self.halted().is_none() && !self.machine.keep_base(next - first) {
            return self.try_rebuild(upto, batch);
        }
        let machine = self.machine.parts.scope.label();
        tracing::info!(machine, index = upto, elapsed = ?started.elapsed(), "rebuilt the state machine");
        Ok(Replay::Done)
    }

    fn restart(&mut self) -> Result<(), FsmError> {
        self.machine.replace_instance(None);
        Ok(())
    }

    fn compact(&mut self) -> Result<(), FsmError> {
        self.machine.compact()
    }

    fn record_trap(&mut self, index: LogIndex, kind: TrapKind) -> Result<(), FsmError> {
        self.machine.record_trap(index, kind)
    }

    fn unrecoverable(&self, fault: Fault) -> FsmError {
        FsmError::Fault(fault.to_string())
    }
}

impl Executor {
    /// The state to start a rebuild from.
    fn newest_state(&mut self) -> Result<Restored, FsmError> {
        let machine = &mut self.machine;
        let covered = machine.parts.snapshots.indexes().last().copied();
        machine.base.take_if(|base| base.is_older_than(covered));
        if let Some(base) = &machine.base {
            match base.restore(&machine.parts) {
                Ok(restored) => return Ok(restored),
                Err(error) => {
                    tracing::warn!(%error, "the state of the last rebuild cannot be used")
                }
            }
        }
        machine.base = None;
        machine.previous_writer = None;
        match machine.parts.snapshots.newest_good()? {
            Some(file) => restore_snapshot(&machine.parts, &file),
            None => Ok(Restored::empty()),
        }
    }

    /// If `run` is the decision to skip an earlier entry, which crashed every node, rebuilds the state without that
    /// entry.
    pub(super) fn skip_if_decided(&mut self, run: &[Entry]) -> Result<(), FsmError> {
        let Some(Proposal::LeaveOut { index }) = run.first().and_then(proposal_of) else {
            return Ok(());
        };
        let parts = &mut self.machine.parts;
        // No node applies an entry again that its snapshots cover.
        let is_covered = parts.snapshots.indexes().last() >= Some(index);
        if is_covered || parts.is_skipped(*index) {
            return Ok(());
        }
        tracing::warn!(index, "skipping an entry that crashed every node");
        self.machine.base = None;
        parts.record_trap(ANY_MODULE, *index, TrapKind::Crash)?;
        self.rebuild()
    }

    fn replay(&mut self, entries: &[Entry], batch: usize) -> Result<Replay<LogIndex>, FsmError> {
        let suspects = self.machine.parts.crashes.suspects();
        for run in runs(entries, suspects).flat_map(|run| run.chunks(batch)) {
            let index = run[0].log_id.index;
            let is_tight = self.tight.contains(&index);
            let compacted = match is_tight {
                true => self.machine.compact().map_err(ApplyError::Node),
                false => Ok(()),
            };
            match compacted.and_then(|()| self.step(run)) {
                Ok(_) => {}
                Err(ApplyError::Fault(Fault::Trap(kind))) => {
                    return Ok(Replay::Trapped(index, kind));
                }
                // Single commands need less memory.
                Err(ApplyError::Fault(Fault::Memory)) if run.len() > 1 => {
                    return Ok(Replay::OutOfMemory);
                }
                // It was applied before, so it fits into a heap that contains nothing but the state.
                Err(ApplyError::Fault(Fault::Memory)) if !is_tight => {
                    self.tight.insert(index);
                    return Ok(Replay::OutOfMemory);
                }
                Err(error) => {
                    let error = error.into_node_error();
                    if error.is_fatal() {
                        return Err(error);
                    }
                    self.halt(error);
                    self.follow(run)?;
                }
            }
        }
        Ok(Replay::Done)
    }

    /// Replaces the state by that of a snapshot.
    pub(crate) fn install(&mut self, file: &SnapshotFile) -> Result<(), FsmError> {
        self.machine.previous_writer = None;
        self.machine.base = None;
        let restored = restore_snapshot(&self.machine.parts, file)?;
        self.set_state(restored);
        for module in self.machine.host.cluster.modules.keys() {
            self.machine.parts.registry.prepare(*module);
        }
        Ok(())
    }

    /// Replaces this node's snapshots by one of a peer, and rebuilds the state from that.
    pub(crate) fn repair(&mut self, file: &SnapshotFile) -> Result<(), FsmError> {
        let (covered, applied) = (file.meta().last_log_id, self.machine.host.applied);
        if covered > applied {
            return Err(FsmError::Fault(
                "the peer's snapshot is ahead of this node's log".to_owned(),
            ));
        }
        self.machine.previous_writer = None;
        self.machine.base = None;
        // The log must not be purged up to this node's own snapshots any more. The next snapshot sets the floor
        // again.
        let log = &self.machine.parts.log;
        log.set_purge_floor(PurgeFloor::Nothing)?;
        let next = covered.map_or(0, |id| id.index + 1);
        if covered < applied && log.read_blocking(next, next + 1)?.is_empty() {
            return Err(FsmError::Fault(
                "this node's log no longer has the entries after the peer's snapshot".to_owned(),
            ));
        }
        // First, so that a wrong one does not outlive a crash. The rebuild takes it from the snapshot or the log.
        self.machine.parts.kept.drop_previous()?;
        self.machine.parts.snapshots.replace_by(file, applied)?;
        self.machine.leader_digests.clear();
        self.rebuild()?;
        match &self.halted {
            None => Ok(()),
            Some(halt) => Err(FsmError::Quarantined(halt.quarantine.reason.clone())),
        }
    }

    fn set_state(&mut self, restored: Restored) {
        self.halted = None;
        self.machine.host = restored.host;
        match restored.instance {
            Ok(instance) => drop(self.machine.replace_instance(instance)),
            Err(error) => self.halt(error),
        }
        if let Some(applied) = self.machine.host.applied {
            self.machine.parts.crashes.done(applied.index + 1);
        }
    }
}

//! One state machine: applies its entries and answers queries. Synchronous, and used by one caller at a time.
//!
//! After an error that is specific to this node, the machine continues without a state ([`halt`]).

mod activation;
mod earlier_results;
mod failures;
mod flush_points;
mod from_snapshot;
mod frozen;
mod halt;
mod intervals;
mod kept;
mod load;
mod queries;
mod recent_queries;
mod rules;
mod saved_calls;

use std::sync::Arc;

use rkv_map::Map;
use rkv_state::{Calls, Command, History, Setup, State, Stored, Usage};
use rkv_storage::{ANY_MODULE, CrashRecord, StorageError, TrapLedger};
use rkv_types::{
    Limits, LogIndex, MachineName, Mark, ModuleId, Secret, Settings, TrapKind, failpoint,
};
use rkv_wire::{Checkpoint, LogId, Proposal, Reply};

pub use activation::Rejection;
use failures::Failures;
pub use failures::{FailedCall, FailureGroup};
pub use flush_points::meta_of_map;
pub(crate) use flush_points::{FlushPoints, meta_for_map};
pub(crate) use from_snapshot::left_out_after;
pub(crate) use frozen::{Fresh, FrozenMachine};
use halt::Halt;
pub use halt::Quarantine;
pub(crate) use intervals::Commands;
pub(crate) use kept::Sources;
pub use queries::{Answers, QueryError};
pub(crate) use recent_queries::{Answered, RecentQueries};

use crate::catalog::{KeptData, SnapshotCatalog};
use crate::cluster::{MachineEntry, Seeds};
use crate::error::{MachineError, expect_log_version};
use crate::events::EmittedEvent;
use crate::meta::{ActiveModule, MachineMeta, digest_at, execute_in};

/// The maximum number of commands in one call of a replay. Small enough for the fuel of one entry to suffice.
pub(crate) const REPLAY_RUN: usize = 256;

/// The identity of a state machine, and its access to the node's stores.
#[derive(Debug, Clone)]
pub(crate) struct MachineContext {
    pub(crate) name: MachineName,
    /// The index of the entry that added the machine. Unlike the name, it is never reused.
    pub(crate) since: LogIndex,
    pub(crate) catalog: SnapshotCatalog,
}

impl MachineContext {
    /// The name as a field for tracing. `None` for the main machine.
    pub(crate) fn label(&self) -> Option<&str> {
        self.name.beside_main().map(MachineName::as_str)
    }

    /// The setup for running `module` with a temporary map. Compiles the module if necessary.
    pub(crate) fn setup(
        &self,
        module: ModuleId,
        limits: &Limits,
        secret: Option<Secret>,
        settings: &Settings,
    ) -> Result<Setup, MachineError> {
        let stores = &self.catalog.stores;
        let module = stores.registry.load(module)?;
        Ok(Setup {
            module: module
                .with_secret(secret.unwrap_or_default())
                .with_settings(settings),
            limits: limits.clone(),
            scratch: Some(stores.snapshots.path().into()),
            maps: None,
            machine: self.label().map(Arc::from),
        })
    }

    /// Turns `setup` into a setup for the live machine, whose map is persistent.
    fn lasting(&self, setup: Setup) -> Setup {
        let maps = Some(self.catalog.stores.maps.clone());
        Setup { maps, ..setup }
    }

    /// Fails unless this node has the engine that a module was activated for.
    fn expect_engine(&self, module: ModuleId, fingerprint: [u8; 32]) -> Result<(), MachineError> {
        if fingerprint != self.catalog.stores.registry.fingerprint() {
            return Err(MachineError::Fingerprint { module });
        }
        Ok(())
    }

    pub(crate) fn setup_of(&self, active: &ActiveModule) -> Result<Setup, MachineError> {
        self.expect_engine(active.module, active.fingerprint)?;
        self.setup(
            active.module,
            &active.limits,
            active.secret,
            &active.extras.settings,
        )
    }
}

/// A digest of the leader, which a checkpoint brought.
#[derive(Debug, Clone, Copy)]
pub(crate) enum LeaderDigest {
    /// The leader's digest of all outcomes. Recorded only if it differs from this node's digest.
    Outcomes(Mark),
    /// The digest of the module's part of a snapshot. Not compared yet.
    State(Mark),
}

/// The results of applying a batch of entries.
#[derive(Debug, Default)]
pub(crate) struct Applied {
    /// One reply for each entry.
    pub(crate) replies: Vec<Reply>,
    pub(crate) events: Vec<EmittedEvent>,
    /// The entry at which a halted machine resumed. The events before that entry are unknown.
    pub(crate) resumed_at: Option<LogIndex>,
    /// Fuel that commands have used.
    pub(crate) fuel: u64,
}

/// A state machine.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) context: MachineContext,
    pub(crate) meta: MachineMeta,
    /// `None` without a module, and while the machine is halted.
    state: Option<Box<dyn State>>,
    kept: KeptData,
    /// `None` without a map.
    flush_points: Option<FlushPoints>,
    /// The last entry that the map's file reflected when it was opened.
    resumed_at: Option<LogIndex>,
    halt: Option<Halt>,
    /// Incremented whenever the state is loaded from a snapshot.
    pub(crate) loads: u64,
    pub(crate) leader_digests: Vec<LeaderDigest>,
    /// The commands that trapped, which are not applied again after a restart.
    pub(crate) traps: TrapLedger,
    crashes: CrashRecord,
    seeds: Seeds,
    pub(crate) recent_queries: RecentQueries,
    pub(crate) failures: Failures,
    /// Why the last activation was refused, if it was.
    pub(crate) rejection: Rejection,
}

impl Machine {
    /// A machine without a module.
    pub(crate) fn new(context: MachineContext) -> Result<Self, StorageError> {
        let stores = &context.catalog.stores;
        Ok(Self {
            meta: MachineMeta::default(),
            state: None,
            kept: KeptData::new(),
            flush_points: None,
            resumed_at: None,
            halt: None,
            loads: 0,
            rejection: Rejection::default(),
            recent_queries: RecentQueries::default(),
            failures: Failures::default(),
            leader_digests: Vec::new(),
            traps: TrapLedger::open(stores.database.clone())?,
            crashes: stores.folders.crash_record(context.since)?,
            seeds: Seeds::new(stores.database.clone()),
            context,
        })
    }

    pub(crate) fn usage(&self) -> Usage {
        self.state.as_deref().map(State::usage).unwrap_or_default()
    }

    /// The map of a stored machine.
    pub(crate) fn map(&self) -> Option<&Map> {
        self.state.as_ref()?.map()
    }

    pub(crate) fn calls(&self) -> Option<Arc<Calls>> {
        Some(self.state.as_ref()?.calls())
    }

    /// The history of a memory machine.
    pub(crate) fn history(&mut self) -> Option<History> {
        Some(self.state.as_mut()?.memory()?.history())
    }

    /// Whether the map already reflects entries after `index`. That happens only while a node starts.
    pub(crate) fn is_ahead_of(&self, index: Option<LogIndex>) -> bool {
        self.resumed_at > index
    }

    /// Notes that the entries up to `last` were applied, or are for other machines.
    pub(crate) fn advance(&mut self, last: Option<LogId>) {
        self.meta.applied = self.meta.applied.max(last);
    }

    /// Applies the next entries. An error means that the node has to stop.
    pub(crate) fn apply(&mut self, entries: &[MachineEntry]) -> Result<Applied, MachineError> {
        let mut applied = Applied::default();
        applied.replies.reserve(entries.len());
        let known = entries.partition_point(|entry| Some(entry.index()) <= self.resumed_at);
        if known > 0 && !failpoint::is_armed("flushed-steps-applied-again") {
            // No client should be waiting for these entries. Their outcomes are unknown, so none is reported as a
            // success.
            let skipped = Reply::Unapplied("an earlier process has applied this entry".to_owned());
            applied.replies.resize(known, skipped);
        }
        while let rest @ [first, ..] = &entries[applied.replies.len()..] {
            if let Some(Proposal::LeaveOut { index }) = first.proposal {
                self.leave_out(index)?;
            }
            if self.halt.is_some() {
                applied.replies.push(self.follow(first)?);
                if self.halt.is_none() {
                    applied.events.clear();
                    applied.resumed_at = Some(first.index());
                }
            } else {
                let result = self.apply_run(rest, &mut applied);
                self.halt_on_error(result)?;
            }
        }
        Ok(applied)
    }

    /// Applies a run of commands from the start of `entries`, or one entry of another kind. After an error, none of
    /// these entries counts as applied.
    fn apply_run(
        &mut self,
        entries: &[MachineEntry],
        applied: &mut Applied,
    ) -> Result<(), MachineError> {
        let (first, before) = (&entries[0], applied.replies.len());
        expect_log_version(first.log_version)?;
        if let Some(module) = first.activated_module() {
            // Compile before the crash record marks the entry as running. Compiling is slow, and a node that is stopped
            // meanwhile has not crashed at this entry.
            self.context.catalog.stores.registry.load(module)?;
        }
        let run = self.begin_run(entries)?;
        let uses_memory = matches!(
            first.proposal,
            Some(Proposal::Command(_) | Proposal::Activate(_))
        ) && self.state.is_some()
            && !self.meta.is_stored();
        match first.command() {
            Some(_) => self.apply_commands(run, applied)?,
            None => applied.replies.push(self.apply_other(first)?),
        }
        let last = entries[applied.replies.len() - before - 1].id;
        self.advance(Some(last));
        if let Err(changed) = self.end_run(last, uses_memory) {
            applied.events.clear();
            self.halt(changed);
            return Ok(());
        }
        self.follow_map();
        let is_due = |stored: &mut Stored| stored.is_flush_point_due();
        if first.is_flush_point() || self.stored().is_some_and(is_due) {
            self.add_flush_point_after(first)?;
        }
        // After `end_run`: a node that is killed during the pause has not crashed at these entries.
        if let Some(map) = self.map() {
            map.keep_pace();
        }
        Ok(())
    }

    /// Returns the leading entries that can be applied together, and marks them as running in the crash record. Fails
    /// for an entry at which the process has crashed twice, because a third attempt would crash too.
    fn begin_run<'a>(
        &mut self,
        entries: &'a [MachineEntry],
    ) -> Result<&'a [MachineEntry], MachineError> {
        // An entry that is suspected of crashing the process runs alone, so that the next crash identifies it.
        let suspects = self.crashes.suspects();
        let can_share =
            |entry: &MachineEntry| entry.command().is_some() && !suspects.contains(entry.index());
        let mut runs = entries.chunk_by(|left, right| {
            can_share(left) && can_share(right) && left.log_version == right.log_version
        });
        let run = self.up_to_awaited_digest(runs.next().unwrap_or(entries));
        let (first, last) = (run[0].index(), run[run.len() - 1].index());
        if let Some(crash) = self.crashes.crash_in(&(first..first + 1))
            && !self.is_left_out(crash.index)
        {
            return Err(MachineError::Crashed(crash));
        }
        self.crashes.begin(first..last + 1);
        Ok(run)
    }

    fn apply_commands(
        &mut self,
        run: &[MachineEntry],
        applied: &mut Applied,
    ) -> Result<(), MachineError> {
        if failpoint::is_armed("apply-fails") {
            let reason = "the failpoint apply-fails is armed";
            return Err(MachineError::Fault(reason.to_owned()));
        }
        let (since, fuel) = (self.meta.active_since(), self.usage().fuel_burnt);
        let left_out =
            |entry: &MachineEntry| entry.settled_reply(self.traps.get(since, entry.index()));
        let recorded = self
            .flush_points
            .as_mut()
            .map(|flush_points| &mut flush_points.commands);
        let execute = self.state.as_mut().map(|state| {
            |commands: &[Command], rules| {
                state.incidents().watch();
                let outcomes = execute_in(state)(commands, rules)?;
                if let Some(recorded) = recorded {
                    recorded.add(&commands[..outcomes.len()], rules);
                }
                Ok(outcomes)
            }
        });
        let handled = self.meta.admit(run, run[0].rules(), execute, left_out)?;
        self.collect_failures(run[0].rules());
        applied.fuel += self.usage().fuel_burnt - fuel;
        for (entry, one) in run.iter().zip(handled) {
            let index = entry.index();
            // Traps of a stored machine are not recorded, because the command must run again after a restart: the trap
            // replaces the instance, and work that was due before the command keeps its effects.
            if let (Reply::Trapped(kind), true) = (&one.reply, one.was_executed)
                && !self.meta.is_stored()
            {
                self.record_trap(since, index, *kind)?;
            }
            // The node that proposed the command logs the request id together with the index.
            let command = entry.command();
            match command.and_then(|command| command.request_id.as_deref()) {
                Some(request_id) => tracing::debug!(request_id, index, "applied a command"),
                None => tracing::debug!(index, "applied a command"),
            }
            self.meta.fold(index, &one.reply, &one.events);
            let events = EmittedEvent::of(&one.context, one.events);
            applied.events.extend(events);
            applied.replies.push(one.reply);
        }
        Ok(())
    }

    fn apply_other(&mut self, entry: &MachineEntry) -> Result<Reply, MachineError> {
        let reply = match &entry.proposal {
            Some(Proposal::Activate(activation)) => self.activate(activation, entry)?,
            Some(Proposal::SetAside(_)) if self.has_crashed_at(entry) => {
                Reply::Refused(activation::crashed())
            }
            Some(Proposal::SetAside(keeping)) => {
                let removed = self.remove(keeping, entry);
                self.reply_to_switch(removed)?
            }
            _ => self.keep_books(entry),
        };
        if matches!(entry.proposal, Some(Proposal::SetRule(_))) {
            self.follow_rules()?;
        }
        self.meta.fold(entry.index(), &reply, &[]);
        if let Some(Proposal::Checkpoint(checkpoint)) = &entry.proposal {
            if let Some(hash) = self.map().map(|map| map.stats().live.hash) {
                self.meta.fold_map(hash);
            }
            self.compare(checkpoint);
            self.meta.remember_digest(entry.index());
        }
        Ok(reply)
    }

    /// Applies an entry that does not call the module.
    fn keep_books(&mut self, entry: &MachineEntry) -> Reply {
        match (&entry.proposal, &entry.cluster_reply) {
            (_, Some(reply)) => return reply.clone(),
            (None, None) => self.meta.set_back_at = entry.index(),
            (Some(Proposal::DropPrevious), _) => self.drop_previous(),
            (Some(Proposal::DropKept(id)), _) => self.drop_kept(*id),
            (Some(Proposal::SetRule(rule)), _) => self.meta.set_rule(rule, entry.index()),
            (Some(Proposal::PauseClock { steady_ms }), _) => self.meta.paused_ms = Some(*steady_ms),
            (Some(Proposal::RemoveModule { module }), _)
                if self.meta.needed_modules().contains(&Some(*module)) =>
            {
                let reason = format!("module {module} is active, or needed for a rollback");
                return Reply::Rejected(reason);
            }
            (Some(_), _) => {}
        }
        Reply::Done
    }

    fn compare(&mut self, checkpoint: &Checkpoint) {
        if let Some(theirs) = checkpoint.outcomes
            && let Some(ours) = digest_at(&self.meta.marks, theirs.index)
            && ours != theirs.digest
        {
            self.leader_digests.push(LeaderDigest::Outcomes(theirs));
        }
        let state = checkpoint.state.map(LeaderDigest::State);
        self.leader_digests.extend(state);
    }

    /// Records on disk that the module activated at `since` trapped on the entry at `index`.
    fn record_trap(
        &mut self,
        since: LogIndex,
        index: LogIndex,
        kind: TrapKind,
    ) -> Result<(), StorageError> {
        let covered = self.context.catalog.never_again();
        rkv_map::blocking(|| self.traps.add(since, index, kind, covered))
    }

    /// Whether a switch has crashed every node, and is skipped.
    fn has_crashed_at(&self, entry: &MachineEntry) -> bool {
        matches!(entry.cluster_reply, Some(Reply::Trapped(_))) || self.is_left_out(entry.index())
    }

    /// Whether the cluster or its operator has decided to skip an entry, whichever module is active.
    fn is_left_out(&self, index: LogIndex) -> bool {
        self.traps.get(ANY_MODULE, index).is_some()
    }
}

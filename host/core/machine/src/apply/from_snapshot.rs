//! Activation with `from=snapshot`: builds the new module's state from an earlier snapshot and the commands after it.
//! The active module is not called, so this works even if that module is broken.
//!
//! A halted node does not know which commands have trapped. The leader therefore lists all commands without an effect
//! in the activation entry, and every node skips the commands in that list.

use std::collections::HashSet;

use rkv_state::{Opening, Rules, Setup};
use rkv_types::{LogIndex, failpoint};
use rkv_wire::{Activation, Proposal, Reply, StateSource};

use crate::apply::activation::{Next, NoSwitch};
use crate::apply::{Machine, MachineContext, REPLAY_RUN};
use crate::catalog::{EntryReader, Part};
use crate::cluster::MachineEntry;
use crate::error::MachineError;
use crate::meta::{Handled, MachineMeta, execute_in, execute_nothing};

/// Returns the machine's state after the entry `base`, and a reader for its entries from there up to `end` (exclusive).
/// `live` is the machine's current metadata.
fn open(
    context: &MachineContext,
    live: &MachineMeta,
    base: LogIndex,
    end: LogIndex,
) -> Result<(Part, EntryReader), MachineError> {
    let Some(contents) = context.catalog.with_part_at(context.since, base)? else {
        return open_at_reset(context, live, base, end);
    };
    let reader = EntryReader::open(&context.catalog, context.since, Some(&contents), end)?;
    Ok((contents.part(context.since)?, reader))
}

/// Like `open`, for a module that broke before its first snapshot. `base` must be the activation that gave the module
/// an empty state.
fn open_at_reset(
    context: &MachineContext,
    live: &MachineMeta,
    base: LogIndex,
    end: LogIndex,
) -> Result<(Part, EntryReader), MachineError> {
    let newest = context.catalog.newest()?;
    let mut reader = EntryReader::open(&context.catalog, context.since, newest.as_ref(), end)?;
    while let Some(mut entries) = reader.next()?.filter(|_| base == live.state_since) {
        let Some(at) = entries.iter().position(|entry| entry.index() >= base) else {
            continue;
        };
        let later = entries.split_off(at + 1);
        let Some(Proposal::Activate(activation)) = &entries[at].proposal else {
            break;
        };
        if entries[at].index() != base || activation.state != StateSource::Reset {
            break;
        }
        reader.give_back(later);
        let mut part = Part::default();
        part.meta.set_back_at = live.set_back_at;
        part.meta.note_time_of(activation);
        return Ok((part, reader));
    }
    Err(MachineError::NoSnapshot(base))
}

/// Calls `handle` with runs of commands until none are left. `handle` returns how many commands of the run it has
/// handled.
fn for_each_run(
    mut reader: EntryReader,
    mut handle: impl FnMut(&[MachineEntry]) -> Result<usize, MachineError>,
) -> Result<(), MachineError> {
    while let Some(mut entries) = reader.next()? {
        entries.retain(|entry| entry.command().is_some());
        let versions = entries.chunk_by(|left, right| left.log_version == right.log_version);
        for mut run in versions.flat_map(|entries| entries.chunks(REPLAY_RUN)) {
            while !run.is_empty() {
                run = &run[handle(run)?..];
            }
        }
    }
    Ok(())
}

impl MachineMeta {
    /// The earliest index of a snapshot that a replay can start from. The snapshot must not be from before the current
    /// state began, or from a time when a stored machine was active.
    pub(super) fn first_base(&self) -> LogIndex {
        let active = self.active.as_deref();
        let successors = self.history.iter().skip(1).chain(active);
        let after_stored = self.history.iter().zip(successors);
        let after_stored = after_stored.filter(|(before, _)| before.description.stored);
        after_stored.fold(self.state_since, |first, (_, next)| first.max(next.since))
    }
}

impl Machine {
    /// Restores the snapshot at `base` and applies the commands after it again. Clients keep the responses that they got;
    /// only the state is computed anew.
    pub(super) fn replay_from(
        &self,
        base: LogIndex,
        activation: &Activation,
        entry: &MachineEntry,
        setup: Setup,
    ) -> Result<Next, NoSwitch> {
        let (part, reader) = open(&self.context, &self.meta, base, entry.index())?;
        let (mut meta, rules) = (part.meta, entry.rules());
        let mut now = self.meta.at_activation(activation, entry.id, entry.seed);
        // The replayed commands ran at the snapshot's time and on the snapshot's state, so start with that context.
        (now.time, now.state_since) = (meta.time, meta.set_back_at);
        let mut state = rkv_state::open(setup, part.state, Opening::Activation(rules, now))?;
        let mut next = Next::default();
        // A paused clock belongs to the module that trapped. The new module's clock runs.
        meta.paused_ms = None;
        let left_out = |command: &MachineEntry| {
            let is_listed = activation.skip.binary_search(&command.index()).is_ok();
            let has_trapped = self.traps.get(entry.index(), command.index()).is_some();
            // `Reply::Done` skips the command, and is not stored for its idempotency key.
            (is_listed || has_trapped).then_some(Reply::Done)
        };
        for_each_run(reader, |run| {
            // Each command gets the random bytes that it had before.
            let isolates_draws = run[0].rules().isolates_draws;
            let rules = Rules {
                isolates_draws,
                ..rules
            };
            let handled = meta.admit(run, rules, Some(execute_in(&mut state)), left_out)?;
            if let Some(last) = handled.last().filter(|last| last.was_executed)
                && matches!(last.reply, Reply::Trapped(_))
            {
                // The client got a different reply originally, so a retry must not get this trap.
                meta.replies.truncate(last.context.index);
                next.dropped += u64::from(rules.counts_replayed_traps);
            }
            Ok(handled.len())
        })?;
        (next.state, next.replies) = (Some(state), Some(meta.replies));
        Ok(next)
    }
}

/// The commands that a replay must skip: those after the snapshot at `base` that had no effect.
pub(crate) fn left_out_after(
    machine: &Machine,
    base: LogIndex,
) -> Result<Vec<LogIndex>, MachineError> {
    let end = machine.meta.applied.map_or(0, |id| id.index + 1);
    let traps = machine.traps.first_traps();
    let (Part { mut meta, .. }, reader) = open(&machine.context, &machine.meta, base, end)?;
    let left_out = |entry: &MachineEntry| entry.settled_reply(traps.get(&entry.index()).copied());
    // A replay detects reused idempotency keys by itself, except for the keys of the commands that it skips.
    let mut trapped_keys = HashSet::new();
    let mut indexes = Vec::new();
    for_each_run(reader, |run| {
        let handled = meta.admit(run, run[0].rules(), Some(execute_nothing), left_out)?;
        for (entry, Handled { reply, .. }) in run.iter().zip(&handled) {
            let key = || {
                let command = entry.command()?;
                Some((command.caller.clone(), command.idempotency_key.clone()))
            };
            let is_listed = match reply {
                Reply::RightsChanged => !failpoint::is_armed("refused-commands-replayed"),
                Reply::TooManyKeys => true,
                Reply::Trapped(_) => {
                    trapped_keys.insert(key());
                    true
                }
                Reply::KeyReused => trapped_keys.contains(&key()),
                _ => false,
            };
            indexes.extend(is_listed.then(|| entry.index()));
        }
        Ok(handled.len())
    })?;
    Ok(indexes)
}

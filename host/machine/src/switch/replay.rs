//! State for a new module from an earlier snapshot and the commands after it. For an active module that is
//! broken: it is not called.

use std::collections::BTreeSet;

use rkv_storage::StorageError;
use rkv_types::clock::Time;
use rkv_types::{Failure, LogIndex, TrapKind};
use rkv_wasm::{Fault, Instance};
use rkv_wire::Entry;

use super::{NewInstance, Switch};
use crate::modules::{
    Command, Copied, apply_commands, copy_state, read_host, reply_of, restore_instance, runs,
    state_chunks,
};
use crate::recover::REPLAY_BATCH;
use crate::state::{ApplyError, Frame, FsmError, KnownReplies};

/// The first command of a batch that trapped.
type Trapped = (LogIndex, TrapKind);

impl Switch<'_> {
    /// Restores the snapshot at `base` and applies the commands after it again. Clients keep the responses
    /// that they got; only the state is computed anew.
    pub(super) fn replay_from(
        mut self,
        base: LogIndex,
        mut instance: Instance,
    ) -> Result<Result<NewInstance, Failure>, ApplyError> {
        let file = match self.parts.snapshots.at(base) {
            Ok(Some(file)) => file,
            Ok(None) | Err(StorageError::Damaged { .. }) => {
                return Err(FsmError::NoSnapshot(base).into());
            }
            Err(error) => return Err(error.into()),
        };
        let mut batch = REPLAY_BATCH;
        let mut tight = BTreeSet::new();
        let replies = loop {
            let head = read_host(&file, &self.parts.scope)?;
            if let Some(saved) = &head.fsm.active {
                let chunks = state_chunks(&file, &self.parts.scope);
                let restored = restore_instance(&mut instance, &saved.description, chunks)?;
                if let Err(failure) = restored {
                    return Ok(Err(failure));
                }
            }
            let mut replay = Replay {
                instance: &mut instance,
                time: head.cluster.time,
                replies: head.fsm.replies,
                // The clock of the module that trapped was held, not that of the new one.
                frame: Frame {
                    state_since: head.fsm.set_back_at,
                    held_ms: None,
                },
                batch,
                tight: &tight,
            };
            match self.replay(base + 1, &mut replay)? {
                Ok(()) => break replay.replies,
                // As when it was first applied, that only counts in a compacted memory.
                Err((index, TrapKind::OutOfMemory)) if batch == 1 && tight.insert(index) => {}
                // It trapped by itself, so the next attempt skips it.
                Err((index, kind)) if batch == 1 => {
                    self.parts.record_trap(self.index, index, kind)?;
                }
                Err(_) => batch = 1,
            }
            instance = match self.new_instance()? {
                Ok(instance) => instance,
                Err(failure) => return Ok(Err(failure)),
            };
        };
        Ok(Ok(NewInstance {
            instance,
            previous: None,
            dropped: 0,
            replies: Some(replies),
        }))
    }

    /// Applies the commands from `next` up to the activation.
    fn replay(
        &mut self,
        mut next: LogIndex,
        replay: &mut Replay<'_>,
    ) -> Result<Result<(), Trapped>, FsmError> {
        while next < self.index {
            let portion = self.parts.read(next, self.index)?;
            let portion = portion.ok_or(FsmError::MissingEntry(next))?;
            next = portion.upto.index + 1;
            let suspects = self.parts.crashes.suspects();
            let batch = replay.batch;
            for entries in runs(&portion.entries, suspects).flat_map(|run| run.chunks(batch)) {
                let commands = self.commands(entries, replay)?;
                let Some(first) = commands.first() else {
                    continue;
                };
                let (index, steady_ms) = (first.context.index, first.context.time.steady_ms);
                if replay.tight.contains(&index) && !self.compact(replay.instance)? {
                    return Ok(Err((index, TrapKind::OutOfMemory)));
                }
                match apply_commands(replay.instance, commands.iter()) {
                    Ok(outcomes) => {
                        // A command with a key is a run of its own.
                        if let (Some(key), Some(outcome)) =
                            (&first.idempotency_key, outcomes.first())
                        {
                            let reply = reply_of(outcome.response.clone());
                            let at = (index, steady_ms);
                            replay.replies.add(key, &first.bytes, at, &reply);
                        }
                    }
                    Err(Fault::Memory) => return Ok(Err((index, TrapKind::OutOfMemory))),
                    Err(Fault::Trap(kind)) => return Ok(Err((index, kind))),
                    Err(fault) => return Err(FsmError::Fault(fault.to_string())),
                }
            }
        }
        Ok(Ok(()))
    }

    /// Moves the state to a new instance, whose heap then has nothing else. Returns whether the module could do that.
    fn compact(&self, instance: &mut Instance) -> Result<bool, FsmError> {
        let Ok(mut compacted) = self.new_instance()? else {
            return Ok(false);
        };
        let module = self.parts.registry.load(self.activation.module)?;
        let copied = copy_state(instance, &mut compacted, module.description())?;
        *instance = compacted;
        Ok(matches!(copied, Copied::Done(_)))
    }

    /// The commands among `entries` that are to be applied: not those that failed with a trap, in the old module
    /// or in this one, and not those that repeat an earlier one.
    fn commands(
        &mut self,
        entries: &[Entry],
        replay: &mut Replay<'_>,
    ) -> Result<Vec<Command>, FsmError> {
        let mut commands = Vec::with_capacity(entries.len());
        for entry in entries {
            commands.extend(
                self.contexts
                    .command(entry, &mut replay.time, replay.frame)?,
            );
        }
        commands.retain(|command| {
            let index = command.context.index;
            let skipped = self.activation.skip.binary_search(&index).is_ok();
            let steady_ms = command.context.time.steady_ms;
            let is_repeated = command.idempotency_key.as_ref().is_some_and(|key| {
                let known = replay.replies.find(key, &command.bytes, steady_ms);
                known.is_some()
            });
            !skipped && !is_repeated && self.parts.traps.get(self.index, index).is_none()
        });
        Ok(commands)
    }
}

/// A replay in progress.
struct Replay<'a> {
    instance: &'a mut Instance,
    time: Time,
    replies: KnownReplies,
    frame: Frame,
    /// Commands in one call.
    batch: usize,
    /// Commands before which the memory is compacted.
    tight: &'a BTreeSet<LogIndex>,
}

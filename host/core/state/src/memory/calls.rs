//! Operations on an instance that take several calls, or to which the host adds a rule.

use rkv_types::Failure;
use rkv_wasm::{Allowance, ApplyEntry, Fault, Instance, Restore, Snapshot};

use super::room;
use crate::spool::Spool;
use crate::{CHUNK_BYTES, Command, Failed, Outcome, Refusal, Saved, Setup, StateError};

/// A new instance with an empty state.
pub(super) fn instantiate(setup: &Setup, allowance: Allowance) -> Result<Instance, StateError> {
    let instance = setup.module.instantiate(&setup.limits);
    let mut instance = instance.map_err(StateError::reading)?;
    instance.allow(allowance);
    Ok(instance)
}

/// Commands that are applied in one call.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run<'a> {
    pub(super) commands: &'a [Command],
    /// See [`crate::Rules::isolates_draws`].
    pub(super) isolates_draws: bool,
}

/// The results of a run.
#[derive(Debug)]
pub(super) struct Applied {
    pub(super) outcomes: Vec<Outcome>,
    /// Whether the outcomes count only if they are computed again after [`warm_up`].
    pub(super) may_have_seeded: bool,
}

/// Applies commands in one call.
///
/// Returns [`Fault::Memory`] even if the module has handled a refused allocation: another node may have granted the
/// allocation, and then the states would differ.
pub(super) fn apply(instance: &mut Instance, run: Run<'_>) -> Result<Applied, Fault> {
    let entries = run.commands.iter().map(|command| ApplyEntry {
        context: command.context,
        caller: command.caller.as_deref(),
        command: &command.bytes,
        salt: run.isolates_draws.then(|| command.salt()),
    });
    let outcomes = instance.apply(&entries.collect::<Vec<_>>())?;
    if instance.memory_refused() {
        return Err(Fault::Memory);
    }
    let outcomes = outcomes.into_iter().map(|outcome| Outcome {
        response: outcome.response.map_err(Failed::Refused),
        events: outcome.events,
    });
    Ok(Applied {
        outcomes: outcomes.collect(),
        may_have_seeded: instance.take_may_have_seeded() && run.isolates_draws,
    })
}

/// Applies a run and then restores the state before it, so that the runtime has all seeds that the run takes.
pub(super) fn warm_up(
    setup: &Setup,
    instance: &mut Instance,
    run: Run<'_>,
) -> Result<(), StateError> {
    let saved = save(setup, instance)?;
    if let Some(kind) = saved.trap() {
        return Err(StateError::Unwritable(kind));
    }
    let empty = save(setup, &mut instantiate(setup, room::spare(&setup.limits))?)?;
    apply(instance, run).map_err(StateError::writing)?;
    // A heap never shrinks, so free the old state before the new one is read.
    restore(instance, &empty)?;
    restore(instance, &saved)
}

/// Gives an instance a saved state.
pub(super) fn restore(instance: &mut Instance, saved: &Saved) -> Result<(), StateError> {
    let restore = instance.begin_restore(saved.description());
    let restore = restore.map_err(StateError::reading)?;
    for chunk in saved.chunks() {
        accepted(instance.restore_chunk(&restore, &chunk?))?;
    }
    match saved.trap() {
        Some(kind) => Err(StateError::Unwritable(kind)),
        None => accepted(instance.finish_restore(restore)),
    }
}

/// Reads the next chunk of the snapshot in `open`. Closes the snapshot at its end.
pub(super) fn next_chunk(
    instance: &mut Instance,
    open: &mut Option<Snapshot>,
) -> Result<Option<Vec<u8>>, Fault> {
    let Some(snapshot) = open.take() else {
        return Ok(None);
    };
    let chunk = instance.read_snapshot(&snapshot, CHUNK_BYTES)?;
    if chunk.is_empty() {
        instance.close_snapshot(snapshot)?;
        return Ok(None);
    }
    *open = Some(snapshot);
    Ok(Some(chunk))
}

/// Saves the state of an instance. If the module traps, the result has the chunks so far and the trap, and the instance
/// cannot be used any more.
pub(super) fn save(setup: &Setup, instance: &mut Instance) -> Result<Saved, StateError> {
    let mut spool = Spool::new(setup.scratch.clone());
    let mut write = || {
        let mut open = Some(instance.open_snapshot()?);
        while let Some(chunk) = next_chunk(instance, &mut open)? {
            spool.push(chunk);
        }
        Ok(())
    };
    let trap = match write().map_err(StateError::writing) {
        Ok(()) => None,
        Err(StateError::Unwritable(kind)) => Some(kind),
        Err(error) => return Err(error),
    };
    let description = setup.module.description().clone();
    Ok(Saved::spooled(description, spool, trap))
}

/// Checks that a snapshot is readable by restoring it while it is written, as a restart would. Otherwise the log could
/// be purged although no module can read the state.
#[derive(Debug)]
pub struct Proof {
    instance: Instance,
    restore: Restore,
}

impl Proof {
    /// Begins to read a snapshot with the module that writes it.
    pub fn begin(setup: &Setup) -> Result<Self, StateError> {
        let mut instance = instantiate(setup, room::spare(&setup.limits))?;
        let restore = instance.begin_restore(setup.module.description());
        let restore = restore.map_err(StateError::reading)?;
        Ok(Self { instance, restore })
    }

    /// Reads the next chunk.
    pub fn write(&mut self, chunk: &[u8]) -> Result<(), StateError> {
        accepted(self.instance.restore_chunk(&self.restore, chunk))
    }

    /// Fails unless the module accepts the state.
    pub fn finish(self) -> Result<(), StateError> {
        self.into_instance().map(drop)
    }

    /// As [`Self::finish`], and returns the instance that has the state.
    pub fn into_instance(mut self) -> Result<Instance, StateError> {
        accepted(self.instance.finish_restore(self.restore))?;
        Ok(self.instance)
    }
}

fn accepted(answer: Result<Result<(), Failure>, Fault>) -> Result<(), StateError> {
    let answer = answer.map_err(StateError::reading)?;
    answer.map_err(|failure| StateError::Unreadable(Refusal::Failure(failure)))
}

//! Operations on an instance that take several calls, or to which the host adds a rule.

use rkv_types::{Description, Failure};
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

/// Applies commands in one call.
///
/// Returns [`Fault::Memory`] even if the module has handled a refused allocation: another node may have granted the
/// allocation, and then the states would differ.
pub(super) fn apply(instance: &mut Instance, run: &[Command]) -> Result<Vec<Outcome>, Fault> {
    let entries = run.iter().map(|command| ApplyEntry {
        context: command.context,
        caller: command.caller.as_deref(),
        command: &command.bytes,
    });
    let outcomes = instance.apply(&entries.collect::<Vec<_>>())?;
    if instance.memory_refused() {
        return Err(Fault::Memory);
    }
    let outcomes = outcomes.into_iter().map(|outcome| Outcome {
        response: outcome.response.map_err(Failed::Refused),
        events: outcome.events,
    });
    Ok(outcomes.collect())
}

/// Gives an instance a saved state.
pub(super) fn restore(instance: Instance, saved: &Saved) -> Result<Instance, StateError> {
    let mut restoring = Proof::of(instance, saved.description())?;
    for chunk in saved.chunks() {
        restoring.write(&chunk?)?;
    }
    match saved.trap() {
        Some(kind) => Err(StateError::Unwritable(kind)),
        None => restoring.into_instance(),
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
        let instance = instantiate(setup, room::spare(&setup.limits))?;
        Self::of(instance, setup.module.description())
    }

    fn of(mut instance: Instance, writer: &Description) -> Result<Self, StateError> {
        let restore = instance.begin_restore(writer);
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

    fn into_instance(mut self) -> Result<Instance, StateError> {
        accepted(self.instance.finish_restore(self.restore))?;
        Ok(self.instance)
    }
}

fn accepted(answer: Result<Result<(), Failure>, Fault>) -> Result<(), StateError> {
    let answer = answer.map_err(StateError::reading)?;
    answer.map_err(|failure| StateError::Unreadable(Refusal::Failure(failure)))
}

//! Recovery from faults of a module: a command fails exactly when it fails alone, however entries are cut into batches.
//! Nodes recover in this way, and so does `rkvd fsm check`.

use std::slice;

use rkv_types::TrapKind;
use rkv_wasm::Fault;

use crate::state::ApplyError;

/// Commands in one call during a replay. Few enough for the fuel of one entry to suffice.
pub const REPLAY_BATCH: usize = 256;

/// How a replay ended.
#[derive(Debug)]
pub enum Replay<I> {
    /// All entries were applied.
    Done,
    /// A batch trapped that begins with this entry.
    Trapped(I, TrapKind),
    /// Entries needed more memory than there was, and will need less at the next attempt.
    OutOfMemory,
}

/// A state machine that can be built again from a snapshot and the entries after it.
pub trait Recover {
    /// An entry to apply.
    type Entry;
    /// Names an entry.
    type Index: Copy;
    /// The results of entries.
    type Applied: Default;
    /// Why the state machine cannot go on.
    type Error;

    /// The name of an entry.
    fn index(entry: &Self::Entry) -> Self::Index;

    /// Applies entries in one call, without those that trapped before. After a fault the state has to be rebuilt.
    fn try_apply(&mut self, run: &[Self::Entry]) -> Result<Self::Applied, ApplyError<Self::Error>>;

    /// Adds the results of later entries.
    fn join(applied: &mut Self::Applied, next: Self::Applied);

    /// The last entry applied, if there is one.
    fn last_applied(&self) -> Option<Self::Index>;

    /// Builds the state as of the entry `upto`, with at most `batch` entries in a call.
    fn try_rebuild(
        &mut self,
        upto: Self::Index,
        batch: usize,
    ) -> Result<Replay<Self::Index>, Self::Error>;

    /// Replaces an instance that has applied nothing.
    fn restart(&mut self) -> Result<(), Self::Error>;

    /// Moves the state to a new instance, whose heap then has nothing else.
    fn compact(&mut self) -> Result<(), Self::Error>;

    /// Notes that an entry trapped. From then on it is skipped.
    fn record_trap(&mut self, index: Self::Index, kind: TrapKind) -> Result<(), Self::Error>;

    /// The error for a fault after which no recovery is possible.
    fn unrecoverable(&self, fault: Fault) -> Self::Error;

    /// Applies entries, and recovers from faults.
    fn apply_or_recover(&mut self, run: &[Self::Entry]) -> Result<Self::Applied, Self::Error> {
        match self.try_apply(run) {
            Ok(applied) => Ok(applied),
            Err(ApplyError::Node(error)) => Err(error),
            Err(ApplyError::Fault(fault)) => self.recover(run, fault),
        }
    }

    /// Applies a run after it has faulted.
    fn recover(&mut self, run: &[Self::Entry], fault: Fault) -> Result<Self::Applied, Self::Error> {
        match (fault, run) {
            // The commands of a batch share fuel and memory, so one can fail because of the others. Each is
            // applied alone, and only those that fail again count as failed.
            (Fault::Trap(_) | Fault::Memory, [_, _, ..]) => {
                self.rebuild()?;
                let mut applied = Self::Applied::default();
                for entry in run {
                    let next = self.apply_or_recover(slice::from_ref(entry))?;
                    Self::join(&mut applied, next);
                }
                Ok(applied)
            }
            (Fault::Trap(kind), [entry]) => self.skip(entry, kind),
            (Fault::Memory, [entry]) => self.recover_memory(entry),
            (fault, _) => Err(self.unrecoverable(fault)),
        }
    }

    /// Retries an entry that ran out of memory. Nodes with the same state can have different heaps, so the
    /// failure only counts in a heap that contains nothing but the state before the entry.
    fn recover_memory(&mut self, entry: &Self::Entry) -> Result<Self::Applied, Self::Error> {
        for compact in [false, true] {
            self.rebuild()?;
            if compact {
                self.compact()?;
            }
            match self.try_apply(slice::from_ref(entry)) {
                Ok(applied) => return Ok(applied),
                Err(ApplyError::Fault(Fault::Memory)) => {}
                Err(ApplyError::Fault(Fault::Trap(kind))) => return self.skip(entry, kind),
                Err(error) => return Err(self.give_up(error)),
            }
        }
        self.skip(entry, TrapKind::OutOfMemory)
    }

    /// Records the trap of an entry and applies the entry as failed: the module never sees it.
    fn skip(&mut self, entry: &Self::Entry, kind: TrapKind) -> Result<Self::Applied, Self::Error> {
        self.record_trap(Self::index(entry), kind)?;
        self.rebuild()?;
        let applied = self.try_apply(slice::from_ref(entry));
        applied.map_err(|error| self.give_up(error))
    }

    /// Builds the state as of the last entry applied again, in a new instance. After an error the state may be that of
    /// an earlier entry.
    fn rebuild(&mut self) -> Result<(), Self::Error> {
        let Some(upto) = self.last_applied() else {
            return self.restart();
        };
        let mut batch = REPLAY_BATCH;
        loop {
            match self.try_rebuild(upto, batch)? {
                Replay::Done => return Ok(()),
                // It trapped by itself, so the next attempt skips it.
                Replay::Trapped(index, kind) if batch == 1 => self.record_trap(index, kind)?,
                Replay::Trapped(..) | Replay::OutOfMemory => batch = 1,
            }
        }
    }

    /// The error where no recovery is possible.
    fn give_up(&self, error: ApplyError<Self::Error>) -> Self::Error {
        match error {
            ApplyError::Fault(fault) => self.unrecoverable(fault),
            ApplyError::Node(error) => error,
        }
    }
}

//! Frozen states, which are read for snapshots while more entries are applied.

use std::collections::{HashMap, VecDeque};

use rkv_storage::{Chunks, SnapshotStore};
use rkv_types::LogIndex;
use rkv_wasm::{Fault, Instance, Snapshot};
use rkv_wire::{Entry, Proposal, SnapshotMeta, proposal_of};

use super::Executor;
use crate::modules::PreviousState;
use crate::recover::Recover;
use crate::state::{CHUNK_BYTES, FsmError, HostState};

/// If the instance was replaced during this many snapshots in a row, the next state is copied to a file at once. The
/// machine's commands wait for that. Otherwise it could keep all machines from ever having a snapshot.
const MAX_INTERRUPTIONS: u32 = 2;

/// Identifies an open snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Ticket(u64);

/// The host's part of an open snapshot. The module's part is read in chunks with the ticket.
#[derive(Debug)]
pub(crate) struct Frozen {
    pub(crate) ticket: Ticket,
    pub(crate) host: HostState,
    /// The state from before the last activation.
    pub(crate) previous: PreviousState,
}

/// The result of reading from an open snapshot.
#[derive(Debug)]
pub(crate) enum SnapshotRead {
    /// At most 1 MiB. Empty at the end.
    Chunk(Vec<u8>),
    /// The instance was replaced, so the snapshot has to start again.
    Superseded,
}

/// The module's part of a frozen state.
#[derive(Debug, Default)]
struct Cursor {
    /// [`Machine::generation`](super::Machine::generation) of its instance.
    generation: u64,
    /// `None` without a module, and once all of it was read.
    snapshot: Option<Snapshot>,
    /// What was read already. A small state is read at once, so that it can be written even if the module traps
    /// all the time, which replaces the instance.
    ready: VecDeque<Vec<u8>>,
    /// What follows `ready`, if that was copied to a file.
    copied: Option<Chunks>,
}

impl Cursor {
    /// Opens the snapshot of an instance and reads the first chunk, or all of it if there is no more.
    fn begin(&mut self, instance: &mut Instance) -> Result<(), FsmError> {
        self.snapshot = Some(instance.open_snapshot().map_err(FsmError::Snapshot)?);
        let mut bytes = 0;
        while bytes < CHUNK_BYTES as usize
            && let Some(chunk) = self.next(instance).map_err(FsmError::Snapshot)?
        {
            bytes += chunk.len();
            self.ready.push_back(chunk);
        }
        Ok(())
    }

    /// Copies what was not read yet to a file without a name.
    fn copy(&mut self, instance: &mut Instance, store: &SnapshotStore) -> Result<(), FsmError> {
        let mut writer = store.begin_temporary(SnapshotMeta::default(), Vec::new())?;
        while let Some(chunk) = self.next(instance).map_err(FsmError::Snapshot)? {
            writer.write_chunk(&chunk)?;
        }
        self.copied = Some(writer.complete()?.chunks());
        Ok(())
    }

    /// Reads a chunk from the instance. Closes its snapshot at the end.
    fn next(&mut self, instance: &mut Instance) -> Result<Option<Vec<u8>>, Fault> {
        let Some(snapshot) = self.snapshot.take() else {
            return Ok(None);
        };
        let chunk = instance.read_snapshot(&snapshot, CHUNK_BYTES)?;
        if chunk.is_empty() {
            instance.close_snapshot(snapshot)?;
            return Ok(None);
        }
        self.snapshot = Some(snapshot);
        Ok(Some(chunk))
    }
}

#[derive(Debug)]
struct FrozenState {
    cursor: Cursor,
    host: HostState,
    previous: PreviousState,
}

/// The frozen states of a state machine.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    /// The state at the last checkpoint that asked for a snapshot, until that is opened.
    due: Option<FrozenState>,
    open: HashMap<Ticket, Cursor>,
    next_ticket: u64,
    /// How many of the last snapshots have outlived their instance.
    interruptions: u32,
}

impl Snapshots {
    /// Freezes the state if `run`, which was just applied, is a checkpoint that asks for a snapshot. Returns its
    /// index then.
    pub(crate) fn freeze_if_due(
        &mut self,
        executor: &mut Executor,
        run: &[Entry],
    ) -> Result<Option<LogIndex>, FsmError> {
        let is_due = matches!(
            run.last().and_then(proposal_of),
            Some(Proposal::Checkpoint(checkpoint)) if checkpoint.snapshot
        );
        if !is_due || executor.halted().is_some() {
            return Ok(None);
        }
        match freeze(executor, self.interruptions) {
            Ok(frozen) => {
                let index = frozen.host.applied.map(|id| id.index);
                if let Some(older) = self.due.replace(frozen) {
                    release(executor, older.cursor)?;
                }
                Ok(index)
            }
            // The log is not purged until a later snapshot succeeds.
            Err(error) if !error.is_fatal() => {
                tracing::error!(%error, "cannot take a snapshot of this checkpoint");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Gives up all frozen states, because the state was wrong.
    pub(crate) fn forget(&mut self) {
        self.due = None;
        self.open.clear();
    }

    /// Opens the state of the last checkpoint that asked for a snapshot, if that was not written yet, or else the
    /// present state.
    pub(crate) fn open_due(&mut self, executor: &mut Executor) -> Result<Frozen, FsmError> {
        let Some(due) = self.due.take() else {
            return self.open_present(executor);
        };
        let newest = executor.machine.parts.snapshots.indexes().last().copied();
        let is_current =
            due.cursor.snapshot.is_none() || due.cursor.generation == executor.machine.generation;
        if is_current && due.host.applied.map(|id| id.index) > newest {
            return Ok(self.open(due));
        }
        release(executor, due.cursor)?;
        self.open_present(executor)
    }

    /// Opens the state at the checkpoint at `index`, if that asked for a snapshot and no later one did.
    pub(crate) fn open_due_at(&mut self, index: LogIndex) -> Option<Frozen> {
        let is_it = |due: &mut FrozenState| due.host.applied.map(|id| id.index) == Some(index);
        let due = self.due.take_if(is_it)?;
        Some(self.open(due))
    }

    /// Opens the present state.
    pub(crate) fn open_present(&mut self, executor: &mut Executor) -> Result<Frozen, FsmError> {
        let frozen = freeze(executor, self.interruptions)?;
        Ok(self.open(frozen))
    }

    fn open(&mut self, frozen: FrozenState) -> Frozen {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        self.open.insert(ticket, frozen.cursor);
        Frozen {
            ticket,
            host: frozen.host,
            previous: frozen.previous,
        }
    }

    pub(crate) fn read(
        &mut self,
        executor: &mut Executor,
        ticket: Ticket,
    ) -> Result<SnapshotRead, FsmError> {
        let machine = &mut executor.machine;
        let Some(cursor) = self.open.get_mut(&ticket) else {
            return Ok(SnapshotRead::Superseded);
        };
        if let Some(chunk) = cursor.ready.pop_front() {
            return Ok(SnapshotRead::Chunk(chunk));
        }
        if let Some(chunk) = cursor.copied.as_mut().and_then(Iterator::next) {
            return Ok(SnapshotRead::Chunk(chunk?));
        }
        let Some(snapshot) = &cursor.snapshot else {
            return Ok(SnapshotRead::Chunk(Vec::new()));
        };
        let instance = machine.instance.as_mut();
        let Some(instance) = instance.filter(|_| cursor.generation == machine.generation) else {
            return Ok(SnapshotRead::Superseded);
        };
        match instance.read_snapshot(snapshot, CHUNK_BYTES) {
            Ok(chunk) => Ok(SnapshotRead::Chunk(chunk)),
            Err(fault) => {
                executor.rebuild()?;
                Err(FsmError::Snapshot(fault))
            }
        }
    }

    pub(crate) fn close(
        &mut self,
        executor: &mut Executor,
        ticket: Ticket,
    ) -> Result<(), FsmError> {
        let Some(cursor) = self.open.remove(&ticket) else {
            return Ok(());
        };
        self.interruptions = match cursor.generation == executor.machine.generation {
            true => 0,
            false => self.interruptions.saturating_add(1),
        };
        release(executor, cursor)
    }
}

fn freeze(executor: &mut Executor, interruptions: u32) -> Result<FrozenState, FsmError> {
    if let Some(quarantine) = executor.halted() {
        return Err(FsmError::Quarantined(quarantine.reason.clone()));
    }
    let machine = &mut executor.machine;
    let mut cursor = Cursor {
        generation: machine.generation,
        ..Cursor::default()
    };
    if let Some(instance) = &mut machine.instance {
        let mut read = cursor.begin(instance);
        if cursor.snapshot.is_some() && interruptions >= MAX_INTERRUPTIONS {
            read = read.and_then(|()| cursor.copy(instance, &machine.parts.snapshots));
        }
        if let Err(error) = read {
            match error {
                FsmError::Snapshot(_) => executor.rebuild()?,
                _ => release(executor, cursor)?,
            }
            return Err(error);
        }
    }
    Ok(FrozenState {
        cursor,
        host: machine.host.clone(),
        previous: machine.previous_state()?,
    })
}

/// Lets the module free a frozen state.
fn release(executor: &mut Executor, cursor: Cursor) -> Result<(), FsmError> {
    let machine = &mut executor.machine;
    let (Some(snapshot), Some(instance)) = (cursor.snapshot, &mut machine.instance) else {
        return Ok(());
    };
    if cursor.generation != machine.generation {
        return Ok(());
    }
    match instance.close_snapshot(snapshot) {
        Ok(()) => Ok(()),
        Err(fault) => {
            tracing::warn!(%fault, "the module failed while a snapshot was closed");
            executor.rebuild()
        }
    }
}

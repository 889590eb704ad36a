//! A frozen state of a memory machine, which is read while more commands are applied.
//!
//! The chunks normally come from the live instance. If that instance is replaced meanwhile, or runs out of memory, the
//! state is rebuilt in a separate instance with extra memory. So neither traps nor a full heap prevent a state from
//! being saved.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rkv_wasm::{Fault, Instance, Snapshot};

use super::past::{Moment, Past};
use super::{Shared, calls};
use crate::{CHUNK_BYTES, Frozen, Piece, Saved, StateError};

#[derive(Debug)]
pub(super) struct FrozenMemory {
    shared: Arc<Shared>,
    past: Past,
    moment: Moment,
    /// The chunks that `read_ahead` has already read.
    ready: VecDeque<Vec<u8>>,
    source: Source,
}

/// Where the next chunk comes from. A snapshot is `None` after its last chunk.
#[derive(Debug)]
enum Source {
    Live(Option<Snapshot>),
    NotBuilt,
    Apart(Box<Instance>, Option<Snapshot>),
}

impl FrozenMemory {
    /// Freezes the state of the live instance. The instance may trap, and the caller must then rebuild it.
    pub(super) fn begin(shared: &Arc<Shared>, instance: &mut Instance) -> Self {
        let (moment, past) = {
            let mut past = shared.past.lock();
            (past.now(&shared.setup), past.clone())
        };
        let mut frozen = Self {
            shared: Arc::clone(shared),
            past,
            moment,
            ready: VecDeque::new(),
            source: Source::NotBuilt,
        };
        if !shared.writes_apart.load(Ordering::Relaxed)
            && let Err(fault) = frozen.read_ahead(instance)
        {
            frozen.leave_live(&fault);
        }
        frozen
    }

    /// Reads a small state at once, so that a later trap costs no second instance.
    fn read_ahead(&mut self, instance: &mut Instance) -> Result<(), Fault> {
        let (mut open, mut bytes) = (Some(instance.open_snapshot()?), 0);
        while bytes < CHUNK_BYTES as usize
            && let Some(chunk) = calls::next_chunk(instance, &mut open)?
        {
            bytes += chunk.len();
            self.ready.push_back(chunk);
        }
        self.source = Source::Live(open);
        Ok(())
    }

    fn leave_live(&mut self, fault: &Fault) {
        if *fault != Fault::Poisoned {
            // Each further attempt in the live instance would cause another rebuild, which delays commands.
            self.shared.writes_apart.store(true, Ordering::Relaxed);
        }
        self.ready.clear();
        self.source = Source::NotBuilt;
    }
}

impl Frozen for FrozenMemory {
    fn read(&mut self) -> Result<Piece, StateError> {
        if let Some(chunk) = self.ready.pop_front() {
            return Ok(Piece::Chunk(chunk));
        }
        let chunk = match &mut self.source {
            Source::Live(None) => None,
            Source::Live(open) => {
                let read = calls::next_chunk(&mut self.shared.instance.lock(), open);
                match read {
                    Ok(chunk) => chunk,
                    Err(fault) => {
                        self.leave_live(&fault);
                        return Ok(Piece::Again);
                    }
                }
            }
            Source::NotBuilt => {
                let mut instance = self.past.build(&self.shared.setup)?.instance;
                let open = instance.open_snapshot().map_err(StateError::writing)?;
                self.source = Source::Apart(Box::new(instance), Some(open));
                return self.read();
            }
            Source::Apart(instance, open) => {
                calls::next_chunk(instance, open).map_err(StateError::writing)?
            }
        };
        let Some(chunk) = chunk else {
            // Frees the separate instance.
            self.source = Source::Live(None);
            return Ok(Piece::End);
        };
        Ok(Piece::Chunk(chunk))
    }

    fn stored_as(&self, saved: Saved) {
        self.shared.past.lock().begin_at(self.moment, saved);
    }
}

impl Drop for FrozenMemory {
    fn drop(&mut self) {
        // Leave closing the snapshot to the next call, because this thread may lack the stack to call the module.
        if let Source::Live(open) = &mut self.source {
            self.shared.abandoned.lock().extend(open.take());
        }
    }
}

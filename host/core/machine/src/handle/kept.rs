//! The sizes of a machine's kept states.

use std::collections::BTreeMap;

use rkv_map::{Operation, RollbackState};
use rkv_types::LogIndex;

use super::MachineHandle;
use crate::error::MachineError;
use crate::meta::{KeptState, Place};

impl MachineHandle {
    /// The size of the old values of each kept state in the machine's map, in bytes.
    pub async fn rollback_sizes(&self) -> BTreeMap<LogIndex, u64> {
        if !self.view().kept().any(KeptState::is_in_map) {
            return BTreeMap::new();
        }
        let sizes = self.call(|machine| {
            let states = machine.map().map(|map| &map.stats().rollbacks);
            let size = |state: &RollbackState| (state.since, state.tally.used_bytes());
            Ok(states.into_iter().flatten().map(size).collect())
        });
        sizes.await.unwrap_or_default()
    }

    /// What a return to `kept` writes to the disk. `None` for the state of a memory machine.
    ///
    /// # Errors
    /// If this node has no state that it can use.
    pub async fn returning_to(&self, kept: &KeptState) -> Result<Option<Operation>, MachineError> {
        let size = match kept.place {
            _ if !kept.active.description.stored => return Ok(None),
            // A state that is not the whole map passes through a temporary map.
            Place::Retired(index) if index != kept.until => 2 * kept.bytes,
            Place::Retired(_) | Place::Saved => kept.bytes,
            Place::Map => match self
                .map_view()
                .await?
                .and_then(|view| view.past(kept.until))
            {
                // The values that are replaced become old values in turn.
                Some(past) if past.is_near() => 2 * past.bytes(),
                past => 2 * (self.view().room().0 + past.map_or(0, |past| past.bytes())),
            },
        };
        Ok(Some(Operation::Return { size }))
    }
}

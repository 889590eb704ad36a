//! The writer's share of [`crate::compat`]: the file layout before log version 6, and the base of `from=snapshot`.

use rkv_types::LogIndex;
use rkv_wire::{Proposal, StateSource};

use super::part::PartWriter;
use super::write::Output;
use crate::apply::Place;
use crate::catalog::{Contents, Script};
use crate::compat::v5;
use crate::error::FsmError;
use crate::meta::FsmState;

impl Output {
    /// Whether a machine that cannot write its state may lag.
    pub(super) fn has_parts(&self) -> bool {
        !v5::applies_to(self.cluster.log_version)
    }
}

impl PartWriter {
    /// The head, for the header of a file in which no machine can lag.
    pub(super) fn head(&mut self) -> Result<FsmState, FsmError> {
        match &self.frozen.fresh {
            Ok(fresh) => Ok(fresh.fsm.clone()),
            Err(error) => Err(self.blocks_all(error)),
        }
    }

    /// The error of a file in which no machine can lag.
    pub(super) fn blocks_all(&self, error: &FsmError) -> FsmError {
        let Some(name) = self.machine.name().beside_main() else {
            return match error {
                FsmError::Quarantined(reason) => FsmError::Quarantined(reason.clone()),
                error => FsmError::Unsaved(error.to_string()),
            };
        };
        let reason = format!(
            "state machine {name}: {error}. It blocks the snapshots of the others until `rkv upgrade finish`"
        );
        match error {
            FsmError::Quarantined(_) => FsmError::Quarantined(reason),
            _ => FsmError::Unsaved(reason),
        }
    }
}

/// The snapshot from which an activation after `newest` starts, if the node has it. The part has to begin there.
pub(super) fn base_of_replay(
    place: &Place,
    newest: Option<&Contents>,
    end: LogIndex,
) -> Result<Option<Contents>, FsmError> {
    let mut script = Script::open(&place.shelf, place.since, newest, end)?;
    while let Some(steps) = script.next()? {
        for step in steps {
            if let Some(Proposal::Activate(activation)) = step.proposal
                && let StateSource::Snapshot(base) = activation.state
            {
                return Ok(place.shelf.with_part_at(place.since, base)?);
            }
        }
    }
    Ok(None)
}

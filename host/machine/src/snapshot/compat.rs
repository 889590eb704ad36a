//! The snapshot writer's part of [`crate::compat`]: the file layout before log version 6, and the base of
//! `from=snapshot`.

use rkv_types::LogIndex;
use rkv_wire::{Proposal, StateSource};

use super::part::PartWriter;
use super::write::Output;
use crate::apply::MachineContext;
use crate::catalog::{Contents, EntryReader};
use crate::compat::v5;
use crate::error::MachineError;
use crate::meta::MachineMeta;

impl Output {
    /// Whether a machine that cannot write its state may lag.
    pub(super) fn has_parts(&self) -> bool {
        !v5::applies_to(self.cluster.log_version)
    }
}

impl PartWriter {
    /// The machine metadata, for the header of a file in which no machine can lag.
    pub(super) fn meta(&mut self) -> Result<MachineMeta, MachineError> {
        match &self.frozen.fresh {
            Ok(fresh) => Ok(fresh.meta.clone()),
            Err(error) => Err(self.blocks_all(error)),
        }
    }

    /// The error with which this machine fails the whole snapshot, if no machine can lag.
    pub(super) fn blocks_all(&self, error: &MachineError) -> MachineError {
        let Some(name) = self.machine.name().beside_main() else {
            return match error {
                MachineError::Quarantined(reason) => MachineError::Quarantined(reason.clone()),
                error => MachineError::Unsaved(error.to_string()),
            };
        };
        let reason = format!(
            "state machine {name}: {error}. It blocks the snapshots of the others until `rkv upgrade finish`"
        );
        match error {
            MachineError::Quarantined(_) => MachineError::Quarantined(reason),
            _ => MachineError::Unsaved(reason),
        }
    }
}

/// Finds the first activation with `from=snapshot` after `newest`, and returns its base snapshot if the node has
/// it. The machine's part must start from that base.
pub(super) fn base_of_replay(
    context: &MachineContext,
    newest: Option<&Contents>,
    end: LogIndex,
) -> Result<Option<Contents>, MachineError> {
    let mut reader = EntryReader::open(&context.catalog, context.since, newest, end)?;
    while let Some(entries) = reader.next()? {
        for entry in entries {
            if let Some(Proposal::Activate(activation)) = entry.proposal
                && let StateSource::Snapshot(base) = activation.state
            {
                return Ok(context.catalog.with_part_at(context.since, base)?);
            }
        }
    }
    Ok(None)
}

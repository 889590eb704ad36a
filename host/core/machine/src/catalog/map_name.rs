//! How a node's own snapshots refer to the map of a stored machine.

use rkv_map::MapId;
use rkv_types::LogIndex;

use crate::error::MachineError;
use crate::meta::MachineMeta;

/// A reference to a map of this node. The map's file must be at `flush_point` or later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MapName {
    /// The map.
    pub id: MapId,
    /// The index of the flush point that the snapshot needs.
    pub flush_point: LogIndex,
}

impl MapName {
    pub(crate) fn encode(self) -> Vec<u8> {
        [self.id.0, self.flush_point].map(u64::to_le_bytes).concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (&[id, flush_point], []) = bytes.as_chunks() else {
            return None;
        };
        Some(Self {
            id: MapId(u64::from_le_bytes(id)),
            flush_point: u64::from_le_bytes(flush_point),
        })
    }

    /// The metadata that matches the pairs in the map's file. If the file has no later flush point, this is the
    /// snapshot's metadata, which also reflects the checkpoints at which the machine was idle.
    pub(crate) fn current_meta(
        self,
        in_file: MachineMeta,
        in_snapshot: &MachineMeta,
    ) -> Result<MachineMeta, MachineError> {
        self.expect_reached(&in_file)?;
        if in_file.applied.map(|id| id.index) == Some(self.flush_point) {
            return Ok(in_snapshot.clone());
        }
        Ok(in_file)
    }

    /// Fails if the map's file, whose metadata is `stored_meta`, is older than the snapshot requires. The log entries
    /// in between may have been purged.
    pub fn expect_reached(self, stored_meta: &MachineMeta) -> Result<(), MachineError> {
        match stored_meta.applied.map(|id| id.index) {
            Some(index) if index >= self.flush_point => Ok(()),
            found => Err(MachineError::Damaged(format!(
                "maps/{} ends at log entry {}, and a snapshot needs it up to {}",
                self.id.file_name(),
                found.unwrap_or_default(),
                self.flush_point
            ))),
        }
    }
}

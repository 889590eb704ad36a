//! How a node's own snapshots refer to the map of a stored machine.

use rkv_map::MapId;
use rkv_storage::{SnapshotFile, StorageError};
use rkv_types::LogIndex;

use super::Contents;
use crate::error::FsmError;
use crate::meta::FsmState;

/// A map of this node, whose file has a cut or a later one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MapName {
    /// The map.
    pub id: MapId,
    /// The last entry of that cut.
    pub cut: LogIndex,
}

impl MapName {
    pub(crate) fn encode(self) -> Vec<u8> {
        [self.id.0, self.cut].map(u64::to_le_bytes).concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (&[id, cut], []) = bytes.as_chunks() else {
            return None;
        };
        Some(Self {
            id: MapId(u64::from_le_bytes(id)),
            cut: u64::from_le_bytes(cut),
        })
    }

    /// The head that belongs to the pairs in the file. If the file has no later cut, that is the snapshot's head, which
    /// also reflects the checkpoints at which the machine was idle.
    pub(crate) fn current_head(
        self,
        in_file: FsmState,
        in_snapshot: &FsmState,
    ) -> Result<FsmState, FsmError> {
        self.expect_reached(&in_file)?;
        Ok(match in_file.applied.map(|id| id.index) == Some(self.cut) {
            true => in_snapshot.clone(),
            false => in_file,
        })
    }

    /// Fails if the file, which has this head, is behind the snapshot. The log between them may be gone.
    pub fn expect_reached(self, head: &FsmState) -> Result<(), FsmError> {
        match head.applied.map(|id| id.index) {
            Some(index) if index >= self.cut => Ok(()),
            found => Err(FsmError::Damaged(format!(
                "maps/{} ends at log entry {}, and a snapshot needs it up to {}",
                self.id.file_name(),
                found.unwrap_or_default(),
                self.cut
            ))),
        }
    }
}

/// The maps without which a snapshot is incomplete.
pub fn maps_of(file: &SnapshotFile) -> Result<Vec<MapName>, StorageError> {
    Contents::of(file.clone())?.maps()
}

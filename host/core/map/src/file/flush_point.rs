//! A state of a map that a snapshot can refer to.

use std::sync::Arc;

use super::{MapFile, turns, wait_until};
use crate::{MapError, MapId, View};

/// A flush point of a map, which may or may not be flushed yet.
#[derive(Debug, Clone)]
pub struct FlushPoint {
    /// The map's state at the flush point.
    pub view: View,
    pub(super) file: Arc<MapFile>,
    pub(super) number: u64,
}

impl FlushPoint {
    /// Waits until this flush point or a later one is in the file, and returns the map's id.
    pub fn flushed(&self) -> Result<Option<MapId>, MapError> {
        self.file.flush_upto(self.number)?;
        Ok(self.file.id())
    }

    /// Like [`Self::flushed`], but leaves the flush to the flush thread, which waits for this node's [`Turn`](super::Turn). For a flush
    /// that all nodes need at the same moment.
    pub fn flushed_in_turn(&self) -> Result<Option<MapId>, MapError> {
        let file = &self.file;
        if file.more.get().is_some() {
            wait_until(turns::MAX_DELAY, || {
                file.is_flushed(self.number) || file.check().is_err()
            });
        }
        self.flushed()
    }

    /// Empties the view except for its stats. A view keeps later flushes from reusing the pages of its commit.
    pub fn release_pairs(&mut self) {
        self.view = View {
            stats: self.view.stats.clone(),
            ..View::default()
        };
    }
}

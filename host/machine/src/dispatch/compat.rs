//! The dispatcher's part of [`crate::compat`]: pinned snapshots, and the removal of modules before log version 6.

use std::sync::Arc;

use rkv_types::ModuleId;
use rkv_wire::{Entry, Proposal, proposal_of};
use tokio::task::block_in_place;

use super::{Dispatch, Machines};
use crate::compat::{SnapshotPin, v5};

impl Dispatch {
    /// The module that `entry` removes, if the log version lets the main machine prevent the removal.
    pub(super) fn v5_removal(&self, entry: &Entry) -> Option<ModuleId> {
        match proposal_of(entry) {
            Some(Proposal::RemoveModule { module }) => {
                v5::applies_to(self.router.cluster.log_version).then_some(*module)
            }
            _ => None,
        }
    }
}

impl Machines {
    /// Whether the snapshots are pinned: this node adds no snapshot until a checkpoint asks for one.
    pub fn pins_snapshots(&self) -> bool {
        self.0.pin.is_pinned()
    }

    pub(crate) fn pin(&self) -> &SnapshotPin {
        &self.0.pin
    }

    pub(super) fn unpin_snapshots(&self, dispatch: &Dispatch) {
        let applied = dispatch.router.cluster.applied;
        self.0.pin.end(applied.map_or(0, |id| id.index));
    }

    /// Waits until the main machine has applied all dispatched entries, then removes `module` unless that machine needs it.
    pub(super) async fn remove_unless_main_needs(&self, dispatch: &mut Dispatch, module: ModuleId) {
        self.main().work_until(self.dispatched()).await;
        if !self.main().view().needs(module) {
            Arc::make_mut(&mut dispatch.router.cluster.modules).remove(&module);
            block_in_place(|| self.0.catalog.stores.registry.forget(module));
        }
    }
}

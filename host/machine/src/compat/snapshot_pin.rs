//! Keeps the snapshots of a node as they are, while the leader chooses one for `from=snapshot`.
//!
//! A hold begins and ends in the log, and no snapshot is of an entry in between. So a restart finds it again, and no file
//! has to record it.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use rkv_types::{LogIndex, failpoint};

const PINNED: LogIndex = LogIndex::MAX;

/// Decides which snapshots may be added to those that the node keeps.
#[derive(Debug, Default)]
pub(crate) struct SnapshotPin {
    /// The first entry of which a snapshot may be kept.
    first: AtomicU64,
    /// Locked while one is added.
    adding: Mutex<()>,
}

impl SnapshotPin {
    /// Returns once no further snapshot can be added. Waits for the disk if one is being added.
    pub(crate) fn begin(&self) {
        let _adding = self.adding.lock();
        if !failpoint::is_armed("snapshots-not-held") {
            self.first.store(PINNED, Ordering::SeqCst);
        }
    }

    /// Allows snapshots from the entry `first` on. An earlier one may still be under way, and could replace the base of an
    /// activation that a slow machine has not reached.
    pub(crate) fn end(&self, first: LogIndex) {
        if self.is_pinned() {
            self.first.store(first, Ordering::SeqCst);
        }
    }

    pub(crate) fn is_pinned(&self) -> bool {
        self.first.load(Ordering::SeqCst) == PINNED
    }

    /// The right to add the snapshot of the entry `index`, for as long as the guard lives.
    pub(crate) fn admit(&self, index: LogIndex) -> Option<MutexGuard<'_, ()>> {
        let adding = self.adding.lock();
        (index >= self.first.load(Ordering::SeqCst)).then_some(adding)
    }
}

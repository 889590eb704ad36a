//! Keeps the snapshots of a node as they are, while the leader chooses one for `from=snapshot`.
//!
//! A pin begins and ends at log entries, and no snapshot is taken at an entry in between. A restart therefore replays
//! the entry that began the pin, and no file has to record the pin.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use rkv_types::{LogIndex, failpoint};

const PINNED: LogIndex = LogIndex::MAX;

/// Decides which snapshots may be added to those that the node keeps.
#[derive(Debug, Default)]
pub(crate) struct SnapshotPin {
    /// The lowest index at which a snapshot may be added. `PINNED` if none may be added.
    first: AtomicU64,
    /// Locked while a snapshot is added.
    adding: Mutex<()>,
}

impl SnapshotPin {
    /// Begins the pin. Blocks until a snapshot that is currently being added is on disk.
    pub(crate) fn begin(&self) {
        let _adding = self.adding.lock();
        if !failpoint::is_armed("snapshots-not-held") {
            self.first.store(PINNED, Ordering::SeqCst);
        }
    }

    /// Ends the pin, and allows snapshots from the entry `first` on. An earlier snapshot may still be in progress, and
    /// must not replace the base of an activation that a slow machine has not reached yet.
    pub(crate) fn end(&self, first: LogIndex) {
        if self.is_pinned() {
            self.first.store(first, Ordering::SeqCst);
        }
    }

    pub(crate) fn is_pinned(&self) -> bool {
        self.first.load(Ordering::SeqCst) == PINNED
    }

    /// Permits adding the snapshot at `index` while the guard lives. `None` if that snapshot must not be added.
    pub(crate) fn admit(&self, index: LogIndex) -> Option<MutexGuard<'_, ()>> {
        let adding = self.adding.lock();
        (index >= self.first.load(Ordering::SeqCst)).then_some(adding)
    }
}

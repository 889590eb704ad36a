//! The traits that let a stored machine replace a memory machine with its state, and be replaced by one.

use super::{Map, StoredMachine};
use crate::{Description, Failure, Records};

/// A stored machine that reads and writes the snapshots of a [`StateMachine`](crate::StateMachine).
///
/// The host uses this only to change from one kind to the other. A snapshot or a restore has an instance
/// to itself, so it can keep its position in memory.
pub trait Portable: StoredMachine {
    /// Writes the map as a snapshot.
    type Snapshot: Snapshot;
    /// Fills a map from a snapshot.
    type Restore: Restore;

    /// Starts a snapshot. The map does not change until it ends.
    fn snapshot(map: &Map) -> Self::Snapshot;

    /// Starts to fill an empty map from a snapshot of `saved`. [`adopt`](StoredMachine::adopt) follows.
    ///
    /// # Errors
    ///
    /// If this state machine cannot read the snapshot.
    fn restore(saved: Description) -> Result<Self::Restore, Failure>;
}

/// A position in the snapshot of a map. Equal states must give equal bytes.
pub trait Snapshot: 'static {
    /// Appends whole records to `out` until they have at least `wanted` bytes. Fewer bytes mean the
    /// end. Appends nothing after the end.
    fn append(&mut self, map: &Map, wanted: usize, out: &mut Vec<u8>);
}

/// Fills a map from the chunks of a snapshot. [`Reassembly`](crate::Reassembly) converts them to records.
pub trait Restore: 'static {
    /// Receives the next bytes. Chunks can end anywhere. Not called again after a failure.
    ///
    /// # Errors
    ///
    /// If the snapshot is invalid.
    fn write(&mut self, map: &mut Map, chunk: &[u8]) -> Result<(), Failure>;

    /// Called after all bytes were written. Checks that they are complete.
    ///
    /// # Errors
    ///
    /// If the snapshot is incomplete.
    fn finish(self, map: &mut Map) -> Result<(), Failure>;
}

/// A snapshot with its map.
pub(super) struct Reading<M: Portable> {
    snapshot: M::Snapshot,
    map: Map,
}

impl<M: Portable> Reading<M> {
    pub(super) fn new(map: Map) -> Self {
        let snapshot = M::snapshot(&map);
        Self { snapshot, map }
    }
}

impl<M: Portable> Records for Reading<M> {
    fn append(&mut self, wanted: usize, out: &mut Vec<u8>) {
        self.snapshot.append(&self.map, wanted, out);
    }
}

/// Exports a [`Portable`] machine as a component of the world `portable`. Otherwise as
/// [`export_stored!`](crate::export_stored!).
#[macro_export]
macro_rules! export_portable {
    ($machine:ty) => {
        $crate::export_stored!($machine);

        #[cfg(target_arch = "wasm32")]
        const _: () = {
            type Component = $crate::stored::export::Exports<$machine>;
            $crate::stored::bindings::portable::export_transfer_component!(Component with_types_in $crate::stored::bindings::portable);
        };
    };
}

//! Observes a node for the snapshot policy.

use rkv_map::Space;
use rkv_storage::{PurgeFloor, StorageError};
use rkv_types::LogIndex;

use super::policy::{Observed, Policy};
use crate::dispatch::Machines;
use crate::handle::MachineHandle;

impl Machines {
    /// Lets the log be purged up to the older snapshot. Must follow each new snapshot.
    ///
    /// # Errors
    /// If the log cannot be written.
    pub fn follow_snapshots(&self) -> Result<(), StorageError> {
        let stores = &self.catalog().stores;
        stores.log.set_purge_floor(stores.snapshots.purge_floor())
    }

    /// The last entry of the older of this node's two snapshots.
    pub fn older_snapshot(&self) -> Option<LogIndex> {
        match self.catalog().stores.snapshots.purge_floor() {
            PurgeFloor::Upto(older) => Some(older.index),
            PurgeFloor::Nothing | PurgeFloor::Unlimited => None,
        }
    }

    /// Observes this node, whose newest complete snapshot is at the index `snapshot`. The caller adds
    /// [`Observed::is_leader`] and [`Observed::is_sending`]. Every member stores the log, so the log must fit the
    /// `smallest` disk.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn observe(
        &self,
        policy: &Policy,
        snapshot: Option<LogIndex>,
        smallest: Space,
    ) -> Result<Observed, StorageError> {
        let (stores, all) = (&self.catalog().stores, self.all());
        let older = self.older_snapshot();
        let maps = all.iter().filter_map(|machine| machine.view().usage.map);
        let map_bytes = maps.map(|map| map.used_bytes).sum();
        let log_bytes = stores.log.bytes_after(None)?;
        let requested = *self.snapshots_due().borrow();
        let switches = all.iter().map(|machine| machine.view().last_switch());
        let refills = all.iter().filter_map(|machine| self.refill_bytes(machine));
        Ok(Observed {
            is_leader: false,
            is_sending: false,
            is_pinned: self.pins_snapshots(),
            keeps_removed: self.keeps_removed(),
            applied: self.dispatched(),
            snapshot,
            older,
            requested,
            last_switch: switches.flatten().max(),
            log_bytes,
            bytes_after_older: stores.log.bytes_after(older)?,
            new_bytes: stores.log.bytes_after(policy.covered(snapshot))?,
            log_room: smallest.log_room(log_bytes, map_bytes),
            interval: smallest.snapshot_interval(),
            snapshot_bytes: stores.snapshots.sizes().pop().unwrap_or_default(),
            map_bytes,
            refill_bytes: refills.max(),
        })
    }

    /// The size of a machine's map, if a restart would have to refill the map or a snapshot still has a copy of it.
    fn refill_bytes(&self, machine: &MachineHandle) -> Option<u64> {
        let (view, catalog) = (machine.view(), self.catalog());
        let id = view.file.as_ref()?.id()?;
        let is_done = view.quarantine().is_some() || catalog.is_named(machine.since(), id);
        (!is_done).then(|| view.room().0.max(catalog.state_bytes(machine.since())))
    }

    /// Whether a snapshot has a machine, a kept state or a module that was removed since, and so keeps it on the disk.
    fn keeps_removed(&self) -> bool {
        let dispatched = self.dispatched();
        let present: Vec<LogIndex> = self.all().iter().map(MachineHandle::since).collect();
        let is_removed = |since| Some(since) <= dispatched && !present.contains(&since);
        let cluster = self.cluster();
        let modules = self.catalog().listed_modules(dispatched);
        let keeps_ended = |machine: &MachineHandle| {
            let view = machine.view();
            let has_ended = |id: &LogIndex| {
                Some(*id) <= view.applied && view.kept().all(|kept| kept.data_id() != Some(*id))
            };
            let kept_ids = || self.catalog().kept_ids(machine.since());
            !view.is_halted() && kept_ids().iter().any(has_ended)
        };
        self.all().iter().any(keeps_ended)
            || self.catalog().machines().any(is_removed)
            || modules.iter().any(|id| !cluster.modules.contains_key(id))
    }
}

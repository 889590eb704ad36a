//! The disk space that complete snapshots take.

use std::collections::{BTreeMap, BTreeSet};

use crate::meta::Place;
use rkv_map::{Export, MapId, Operation, Reservation, SNAPSHOTS_ON_DISK, Shortage};
use rkv_types::LogIndex;

use super::plan::Purpose;
use crate::dispatch::Machines;
use crate::handle::MachineHandle;

/// The size in bytes of each further reservation, once a file has outgrown its estimate.
const STEP_BYTES: u64 = 1 << 20;

/// The space of a backup or of a snapshot for a peer, while the file is written.
#[derive(Debug)]
pub(super) struct Reserved {
    reservation: Reservation,
    operation: fn(u64) -> Operation,
    /// The part of the file that the reservation is for.
    range: std::ops::Range<u64>,
}

impl Reserved {
    /// Reserves the estimated size. A node's own snapshot needs no reservation, because it lets the log be purged.
    pub(super) fn of(machines: &Machines, purpose: &Purpose) -> Result<Option<Self>, Shortage> {
        let operation: fn(u64) -> Operation = match purpose {
            Purpose::Keep | Purpose::Copy(None) => return Ok(None),
            Purpose::Copy(Some(_)) => |size| Operation::Backup { size },
            Purpose::Transfer => |size| Operation::Send { size },
        };
        let size = machines.copy_bytes();
        Ok(Some(Self {
            reservation: machines.budget().reserve(operation(size))?,
            operation,
            range: 0..size,
        }))
    }

    /// Notes the size of the file, and reserves more if the estimate was too low.
    pub(super) fn written(&mut self, machines: &Machines, bytes: u64) -> Result<(), Shortage> {
        self.reservation
            .written(bytes.saturating_sub(self.range.start));
        if bytes > self.range.end {
            self.reservation = machines.budget().reserve((self.operation)(STEP_BYTES))?;
            self.range = bytes..bytes + STEP_BYTES;
        }
        Ok(())
    }
}

/// The size of a machine's kept states outside of its map. Retired maps count only for a snapshot that `is_complete`.
fn kept_bytes(machine: &MachineHandle, is_complete: bool) -> u64 {
    let view = machine.view();
    let counted = view
        .kept()
        .filter(|kept| is_complete || kept.place == Place::Saved);
    let sizes: BTreeMap<_, _> = counted.map(|kept| (kept.data_id(), kept.bytes)).collect();
    sizes.values().sum()
}

impl Machines {
    /// Estimates the size of a complete snapshot in bytes.
    pub fn copy_bytes(&self) -> u64 {
        let modules: u64 = self.cluster().modules.values().sum();
        let all = self.all();
        let states: u64 = all.iter().map(|machine| self.part_bytes(machine)).sum();
        modules + states
    }

    /// Estimates how much more disk space the node's own snapshots will take. They contain the modules and the states of
    /// memory machines, which are assumed to have grown by the log since the newest snapshot, at the index `snapshot`.
    pub fn snapshot_growth(&self, snapshot: Option<LogIndex>) -> u64 {
        let (catalog, all) = (self.catalog(), self.all());
        let logged = || catalog.stores.log.bytes_after(snapshot).unwrap_or_default();
        let in_memory = all.iter().filter(|machine| !machine.view().is_stored());
        let heaps = in_memory.map(|machine| {
            (catalog.state_bytes(machine.since()) + logged()).min(machine.view().usage.memory_bytes)
        });
        let kept = all.iter().map(|machine| kept_bytes(machine, false));
        let next: u64 = heaps
            .chain(kept)
            .chain(self.cluster().modules.values().copied())
            .sum();
        let stored: u64 = catalog.stores.snapshots.sizes().into_iter().sum();
        (SNAPSHOTS_ON_DISK * next).saturating_sub(stored)
    }

    fn part_bytes(&self, machine: &MachineHandle) -> u64 {
        let view = machine.view();
        let state = match view.usage.map {
            Some(map) => {
                Export::bytes_for(map.pairs, map.used_bytes)
                    + map.rollback_bytes.unwrap_or_default()
            }
            // Only the module knows how much of its memory is state.
            None => self.catalog().state_bytes(machine.since()),
        };
        state + kept_bytes(machine, true)
    }

    /// The operation of keeping a memory machine's state. `None` if that takes no further space.
    pub fn keeping_state(&self, machine: &MachineHandle) -> Option<Operation> {
        let growth = self.catalog().state_bytes(machine.since());
        (growth > 0 && !machine.view().is_stored()).then_some(Operation::KeepState { growth })
    }

    /// The disk space of the maps and snapshots that a snapshot from the leader replaces, in bytes.
    pub fn replaceable_bytes(&self) -> u64 {
        let open = self.all().into_iter();
        let open = open.filter_map(|machine| machine.view().file.as_ref()?.id());
        let mut maps: BTreeSet<MapId> = self.catalog().named_maps().unwrap_or_default();
        maps.extend(open);
        let maps = maps.into_iter().map(|id| self.budget().allocated(id));
        maps.chain(self.catalog().stores.snapshots.sizes()).sum()
    }
}

//! Steps that only runs with stored machines have.

use anyhow::Context;

use crate::Checked;
use crate::model::DAY_MS;
use crate::node::{Purpose, Transfer};
use crate::world::World;

impl World<'_> {
    pub(crate) fn maps_step(&mut self) -> Checked {
        let place = self.rng.usize(..self.replicas.len());
        let may_repair =
            self.troubles.repairs && self.model.state.has_new_rules && place != self.leader;
        let (rng, record) = (&mut self.rng, &mut self.record);
        let replica = &mut self.replicas[place];
        if !replica.is_running() {
            return replica.start(record);
        }
        match rng.u32(..100) {
            0..3 => {
                self.steady_ms += DAY_MS;
                record.history.add("pause", "a day");
                Ok(())
            }
            3..13 if may_repair => self.repair(place),
            13..25 if may_repair => {
                replica.lose_map(rng, record)?;
                self.repair(place)
            }
            25..40 => {
                self.checkpoint_with_snapshot()?;
                let (rng, record) = (&mut self.rng, &mut self.record);
                self.replicas[place].catch_up(rng, record)?;
                self.replicas[place].crash_in_flush(rng, record)
            }
            40..55 => {
                replica.receive(rng, record)?;
                replica.crash_in_flush(rng, record)
            }
            _ => replica.flush(record),
        }
    }

    /// The snapshot that the leader sends for a repair.
    pub(crate) fn donation(&mut self) -> Checked<Transfer> {
        self.lead()?;
        // Write two snapshots, because the first may be taken at an earlier checkpoint.
        for _ in 0..2 {
            self.replicas[self.leader].write_now(Purpose::Kept, &mut self.record)?;
        }
        let transfer = self.lead()?.snapshot_for_peer()?;
        transfer.context("the leader has no snapshot for a repair")
    }

    /// Repairs a replica from the leader's snapshot, while the log keeps growing.
    pub(crate) fn repair(&mut self, place: usize) -> Checked {
        let transfer = self.donation()?;
        for _ in 0..self.rng.u32(..3) {
            self.clients_step()?;
            if self.chance(30) {
                self.checkpoint_with_snapshot()?;
            }
        }
        let name = self.some_machine();
        self.replicas[place].repair(name, &transfer, &mut self.record)
    }

    /// No replica may keep the file of a map that it does not need.
    pub(crate) fn check_files(&mut self) -> Checked {
        self.checkpoint_with_snapshot()?;
        self.catch_up_all()?;
        let mut replicas = self.replicas.iter_mut();
        replicas.try_for_each(|replica| replica.check_files(&mut self.record))
    }
}

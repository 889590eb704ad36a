//! Steps that only the runs with faulty disks have. In these runs the real policy also decides about snapshots.

use anyhow::{bail, ensure};

use crate::Checked;
use crate::world::World;

/// More rounds than the policy needs to replace both snapshots of every replica.
const MAX_ROUNDS: usize = 12;

impl World<'_> {
    pub(crate) fn disk_step(&mut self) -> Checked {
        let place = self.rng.usize(..self.replicas.len());
        let is_follower = place != self.leader;
        let may_repair = is_follower && self.model.state.has_new_rules;
        let (rng, record) = (&mut self.rng, &mut self.record);
        let replica = &mut self.replicas[place];
        if !replica.is_running() {
            return replica.start(record);
        }
        // An activation with `from=snapshot` needs a snapshot that an earlier copy of the disk may lack.
        let has_copy = replica
            .copied_at()
            .is_some_and(|at| Some(at) > self.last_replay);
        match rng.u32(..100) {
            0..8 => replica.refuse_copies(record),
            8..18 => replica.fill_disk(rng, record),
            18..28 if is_follower => {
                let transfer = self.donation()?;
                let (rng, record) = (&mut self.rng, &mut self.record);
                self.replicas[place].install_on_full_disk(&transfer, rng, record)
            }
            28..38 if may_repair => {
                replica.flip_bit(rng, record)?;
                self.repair(place)
            }
            38..46 if has_copy && is_follower => replica.set_back(record),
            46..56 if has_copy && is_follower => replica.start_from_mixed_copy(rng, record),
            #[cfg(feature = "failpoints")]
            56..66 if may_repair => {
                replica.run_without_memory(record)?;
                self.repair(place)
            }
            66..80 => {
                self.send_on_short_disks();
                Ok(())
            }
            38..56 => replica.copy_disk(rng, record),
            _ => self.follow_policy(place).map(drop),
        }
    }

    /// One round of the snapshot policy on a replica. Returns whether the policy has asked for anything.
    fn follow_policy(&mut self, place: usize) -> Checked<bool> {
        let actions = self.replicas[place].follow_policy(place == self.leader, &mut self.record)?;
        if actions.checkpoint {
            self.record.history.count("due checkpoint");
            self.checkpoint_with_snapshot()?;
        }
        Ok(actions.checkpoint || actions.snapshot)
    }

    /// Without further commands, the policy must free the disk space of removed machines and modules, and then request nothing
    /// more.
    pub(crate) fn come_to_rest(&mut self) -> Checked {
        self.checkpoint_with_snapshot()?;
        for _ in 0..MAX_ROUNDS {
            let mut is_busy = false;
            for place in 0..self.replicas.len() {
                self.catch_up_all()?;
                is_busy |= self.follow_policy(place)?;
                self.replicas[place].finish_job(&mut self.record)?;
            }
            if !is_busy {
                let leader = self.lead()?.observe()?;
                ensure!(
                    !leader.keeps_removed,
                    "the leader keeps a removed machine or module: {leader:?}"
                );
                return Ok(());
            }
        }
        bail!("the snapshot policy does not come to rest")
    }
}

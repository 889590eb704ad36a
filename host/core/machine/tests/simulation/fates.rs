//! Steps that happen to one replica.

use crate::Checked;
use crate::model::Expected;
use crate::node::Purpose;
use crate::replica::Replica;
use crate::world::World;

impl World<'_> {
    pub(crate) fn fate_step(&mut self) -> Checked {
        let place = self.rng.usize(..self.replicas.len());
        let machine = self.some_machine();
        let (rng, record) = (&mut self.rng, &mut self.record);
        let replica = &mut self.replicas[place];
        if !replica.is_running() {
            return replica.start(record);
        }
        // Without this extra step, a snapshot of many chunks would seldom finish.
        if rng.bool() {
            replica.step_job(record)?;
        }
        match rng.u32(..100) {
            0..16 => replica.work(machine, record),
            16..24 => replica.settle(record),
            24..31 => replica.catch_up(rng, record),
            31..34 => replica.begin_job(Purpose::Kept, record),
            34..43 if self.troubles.many_snapshots => replica.begin_job(Purpose::Kept, record),
            43..47 => replica.begin_job(Purpose::Backup, record),
            47..50 => replica.shut_down(record),
            50..53 => replica.kill(record),
            53..56 => replica.lose_power(rng.u64(..), record),
            56..59 if self.troubles.traps => replica.send_trapping_query(machine, record),
            59..65 if place != self.leader => self.install(place),
            65..68 if place != self.leader => self.replace(place),
            68..71 => {
                self.elect(place);
                Ok(())
            }
            _ => replica.receive(rng, record),
        }
    }

    fn elect(&mut self, place: usize) {
        self.leader = place;
        self.term += 1;
        let details = format!("#{} node {}", self.record.end(), self.replicas[place].id);
        self.record.history.add("new leader", details);
        self.append(None, Expected::DONE);
    }

    /// Sends the leader's snapshot to a replica, if the replica is behind the snapshot.
    fn install(&mut self, place: usize) -> Checked {
        match self.lead()?.snapshot_for_peer()? {
            Some(transfer) => self.replicas[place].install(&transfer, &mut self.record),
            None => Ok(()),
        }
    }

    /// A new node with an empty disk takes the place of a replica.
    fn replace(&mut self, place: usize) -> Checked {
        // Applying an activation with `from=snapshot` needs the base snapshot, which a new node does not get.
        // So the node must join from a later snapshot.
        let needs_snapshot = self.last_replay.is_some() || self.rng.bool();
        if needs_snapshot && self.lead()?.covered() <= self.last_replay {
            self.replicas[self.leader].write_now(Purpose::Kept, &mut self.record)?;
            if self.lead()?.covered() <= self.last_replay {
                return Ok(());
            }
        }
        let ids = self.replicas.iter().map(|replica| replica.id);
        let id = ids.max().unwrap() + 1;
        let old = std::mem::replace(&mut self.replicas[place], Replica::new(id)).id;
        let kind = if needs_snapshot {
            "join by snapshot"
        } else {
            "join by log"
        };
        let details = format!("#{} node {id} for node {old}", self.record.end());
        self.record.history.add(kind, details);
        self.append_membership();
        self.replicas[place].start(&mut self.record)?;
        if needs_snapshot {
            self.install(place)?;
        }
        Ok(())
    }
}

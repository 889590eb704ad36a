//! Scripted scenarios with stored machines, which a random walk would seldom reach.

use anyhow::ensure;
use rkv_types::MAIN_MACHINE;

use crate::Checked;
use crate::model::{Expected, Request};
use crate::node::Purpose;
use crate::rows::Op;
use crate::world::World;

impl World<'_> {
    fn found_with_map(&mut self) -> Checked {
        self.replicas.truncate(2);
        self.found()?;
        self.raise_version();
        self.change_rights();
        while !self.model.machine(MAIN_MACHINE).rows.is_stored() {
            self.migrate(MAIN_MACHINE)?;
        }
        Ok(())
    }

    /// A flush point becomes due between commands that do not reach the module, on two nodes that batch the log
    /// differently. One node then continues from its own flush point with the other node's snapshot.
    pub(crate) fn walk_with_flush_point_before_refusal(&mut self) -> Checked {
        self.found_with_map()?;
        self.add_machine()?;
        self.catch_up_all()?;
        let outdated = Request {
            caller: Some("ann"),
            auth_revision: 1,
            ..Request::plain(Op::Note)
        };
        self.send(MAIN_MACHINE, Request::plain(Op::Panic));
        for _ in 0..60 {
            self.send(MAIN_MACHINE, Request::plain(Op::Note));
            self.send(MAIN_MACHINE, outdated);
        }
        let transfer = self.donation()?;
        self.append(None, Expected::DONE);
        let mut names = self.model.state.machines.keys().copied();
        let other = names.find(|name| *name != MAIN_MACHINE).unwrap();
        let (replica, record) = (&mut self.replicas[1], &mut self.record);
        replica.crawl(record)?;
        replica.repair(other, &transfer, record)?;
        replica.write_now(Purpose::Kept, record)?;
        self.finish()
    }

    /// The power fails right after a flush, before another entry makes the log's committed id durable.
    pub(crate) fn walk_with_power_failures_after_flushes(&mut self) -> Checked {
        self.found_with_map()?;
        self.catch_up_all()?;
        // Without a snapshot that names the map, a start would replay the log into a new map.
        self.replicas[1].write_now(Purpose::Kept, &mut self.record)?;
        for _ in 0..8 {
            self.send(MAIN_MACHINE, Request::plain(Op::Note));
            self.checkpoint_with_snapshot()?;
            let (replica, record) = (&mut self.replicas[1], &mut self.record);
            replica.catch_up(&mut self.rng, record)?;
            replica.flush(record)?;
            replica.lose_power(self.rng.u64(..), record)?;
        }
        self.finish()
    }

    /// A directory is copied file by file while the cluster is idle, so its files fit together.
    pub(crate) fn walk_with_harmless_mixed_copy(&mut self) -> Checked {
        self.found_with_map()?;
        self.send(MAIN_MACHINE, Request::plain(Op::Note));
        self.catch_up_all()?;
        let (replica, record) = (&mut self.replicas[1], &mut self.record);
        replica.write_now(Purpose::Kept, record)?;
        replica.copy_disk(&mut self.rng, record)?;
        replica.start_from_mixed_copy(&mut self.rng, record)?;
        self.send(MAIN_MACHINE, Request::plain(Op::Note));
        self.finish()
    }

    /// A node takes its own snapshots and purges its log while it writes a snapshot for a peer.
    pub(crate) fn walk_with_slow_transfer(&mut self) -> Checked {
        self.found_with_map()?;
        self.send(MAIN_MACHINE, Request::plain(Op::Note));
        let begun = self.record.end() - 1;
        let mut job = self.lead()?.begin_snapshot(Purpose::Peer);
        job.step();
        for _ in 0..3 {
            self.send(MAIN_MACHINE, Request::plain(Op::Note));
            self.lead()?;
            self.replicas[self.leader].write_now(Purpose::Kept, &mut self.record)?;
        }
        let transfer = job.finish()?;
        let is_same = transfer.index() == begun;
        ensure!(is_same, "the snapshot of #{begun} had to begin again");
        self.replicas[1].start(&mut self.record)?;
        self.replicas[1].install(&transfer, &mut self.record)?;
        self.finish()
    }
}

//! Network faults.

use std::collections::BTreeSet;
use std::time::Duration;

use rkv_tests::Traffic;

use super::Nemesis;

/// Delay in milliseconds: from that of a distant region to more than a heartbeat interval.
const DELAY_MS: std::ops::Range<u64> = 5..150;

/// Bytes per second, so low that snapshots and long values take a while.
const THROTTLE: std::ops::Range<u32> = 20_000..200_000;

impl Nemesis {
    /// A random way to cut a connection.
    fn cut(&mut self) -> Traffic {
        self.tally.partitions += 1;
        let ways = [Traffic::Hold, Traffic::Drop, Traffic::Reset];
        ways[self.random.usize(..ways.len())]
    }

    async fn isolate(&mut self, id: u64) -> bool {
        let (group, cut) = (BTreeSet::from([id]), self.cut());
        self.links.partition(&group, &self.all_except(&group), cut);
        self.long_pause().await;
        true
    }

    pub(super) async fn isolate_leader(&mut self) -> bool {
        let leader = self.leader().await;
        self.isolate(leader).await
    }

    pub(super) async fn isolate_follower(&mut self) -> bool {
        let follower = self.follower().await;
        self.isolate(follower).await
    }

    pub(super) async fn two_groups(&mut self) -> bool {
        let (group, cut) = (self.random_group(), self.cut());
        self.links.partition(&group, &self.all_except(&group), cut);
        self.long_pause().await;
        true
    }

    /// Cuts one direction between two groups. In half of the cases one group is the leader alone.
    pub(super) async fn one_way(&mut self) -> bool {
        let mut group = self.random_group();
        let leader = self.leader().await;
        if self.random.bool() {
            group = BTreeSet::from([leader]);
        }
        let rest = self.all_except(&group);
        self.tally.partitions += 1;
        let ways = [Traffic::Hold, Traffic::Drop];
        let cut = ways[self.random.usize(..ways.len())];
        if self.random.bool() {
            self.links.set_each(&group, &rest, cut);
        } else {
            self.links.set_each(&rest, &group, cut);
        }
        self.long_pause().await;
        true
    }

    pub(super) async fn closed_port(&mut self) -> bool {
        let leader = self.leader().await;
        self.tally.partitions += 1;
        self.links.close_port(leader);
        self.stall_pause().await;
        true
    }

    pub(super) async fn bridge(&mut self) -> bool {
        let bridge = BTreeSet::from([self.random_of(&self.ids())]);
        let (mut left, mut right) = (BTreeSet::new(), BTreeSet::new());
        for (number, id) in self.all_except(&bridge).into_iter().enumerate() {
            if number % 2 == 0 {
                left.insert(id);
            } else {
                right.insert(id);
            }
        }
        let cut = self.cut();
        self.links.partition(&left, &right, cut);
        self.long_pause().await;
        true
    }

    pub(super) async fn delay(&mut self) -> bool {
        let mut ms = || Duration::from_millis(self.random.u64(DELAY_MS));
        let (fixed, jitter) = (ms(), ms());
        let all = self.ids();
        self.links
            .set_each(&all, &all, Traffic::Delay { fixed, jitter });
        self.long_pause().await;
        true
    }

    pub(super) async fn throttle(&mut self) -> bool {
        let bytes_per_second = self.random.u32(THROTTLE);
        let all = self.ids();
        self.links
            .set_each(&all, &all, Traffic::Throttle { bytes_per_second });
        self.long_pause().await;
        true
    }

    pub(super) async fn reset(&mut self) -> bool {
        let all = self.ids();
        for _ in 0..self.random.usize(1..6) {
            self.links.set_each(&all, &all, Traffic::Reset);
            self.short_pause().await;
            self.links.heal();
            self.short_pause().await;
        }
        true
    }

    pub(super) async fn isolate_and_kill(&mut self) -> bool {
        let leader = self.leader().await;
        let (group, cut) = (BTreeSet::from([leader]), self.cut());
        let rest = self.all_except(&group);
        self.links.partition(&group, &rest, cut);
        self.short_pause().await;
        let victim = self.random_of(&rest);
        self.kill(victim);
        self.long_pause().await;
        // In half of the cases the victim restarts while the old leader is still cut off.
        if self.random.bool() {
            self.start(victim);
            self.long_pause().await;
        }
        true
    }
}

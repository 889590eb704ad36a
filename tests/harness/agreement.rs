//! Whether the nodes of a cluster have the same state.

use std::collections::BTreeSet;

use crate::cluster::Cluster;
use crate::wait::{self, TIMEOUT, check};

impl Cluster {
    /// Waits until every running node has applied the leader's log, and checks that all have the
    /// same keys, values and revisions.
    ///
    /// # Panics
    ///
    /// If a node does not catch up, or the states differ.
    pub async fn assert_same_state(&mut self) {
        let leader = self.wait_until_applied().await;
        let expected = self.client(leader).lines("stale").await;
        for id in self.running().into_iter().filter(|id| *id != leader) {
            let here = self.client(id).lines("stale").await;
            let difference = here
                .iter()
                .zip(&expected)
                .find(|(here, there)| here != there);
            if let Some((here, there)) = difference {
                panic!(
                    "node {id} has
{here:.500}
where leader {leader} has
{there:.500}"
                );
            }
            assert_eq!(
                here.len(),
                expected.len(),
                "keys of node {id} and of leader {leader}"
            );
        }
    }

    /// Waits until every running node has applied the same entries, and checks that their digests
    /// are equal, for each state machine.
    ///
    /// # Panics
    ///
    /// If they do not reach the same entry, or the digests differ.
    pub async fn assert_equal_digests(&mut self) {
        let running = self.running();
        wait::until("the nodes are at one entry", TIMEOUT, async || {
            let mut marks = Vec::new();
            for &id in &running {
                let stats = self.client(id).stats().await;
                check(stats.fsm.quarantine.is_none(), || format!("{stats:?}"))?;
                marks.push(stats.fsm.digest.ok_or("no digest yet")?);
            }
            let same_index = marks.iter().all(|mark| mark.index == marks[0].index);
            check(same_index, || format!("{marks:?}"))?;
            // Not an `Err`: a difference is permanent, so waiting longer is useless.
            assert!(marks.iter().all(|mark| *mark == marks[0]), "{marks:?}");
            Ok(())
        })
        .await;
        wait::until("all machines are the same", TIMEOUT, async || {
            let mut all = BTreeSet::new();
            for &id in &running {
                let machines = self.client(id).stats().await.machines.into_iter();
                // Without the index, which also grows with the timers of other machines.
                let digests = machines.map(|(name, machine)| {
                    let digest = machine.digest.map(|mark| mark.digest);
                    (name, digest, machine.quarantine)
                });
                all.insert(digests.collect::<Vec<_>>());
            }
            let works = |(_, _, quarantine): &(_, _, Option<_>)| quarantine.is_none();
            let is_equal = all.len() == 1 && all.iter().flatten().all(works);
            check(is_equal, || format!("{all:?}"))
        })
        .await;
    }

    /// Waits until every running node has applied the leader's log. Returns the leader.
    ///
    /// # Panics
    ///
    /// If a node does not catch up.
    pub async fn wait_until_applied(&mut self) -> u64 {
        let leader = self.leader().await;
        let running = self.running();
        let goal = self.client(leader).stats().await.last_log_index;
        for id in running {
            let (client, what) = (self.client(id), format!("node {id} has applied {goal:?}"));
            client
                .wait_for_stats(&what, |stats| stats.applied_index >= goal)
                .await;
        }
        leader
    }
}

//! When a learner may become a voter: once it has the whole state on its disk, and its reserve of disk space left.
//!
//! A voter counts towards the majority that must have room for new writes ([`crate::node::disk_space`]). So a voter without room can
//! make a healthy cluster refuse writes.

use std::collections::BTreeMap;

use crate::base::ClusterView;
use crate::base::NodeStatus;
use crate::node::Disk;
use crate::node::RaftNode;
use rkv_machine::MachineHandle;
use rkv_machine::MachineStatus;
use rkv_types::{LogIndex, MachineName, NodeId};

/// A running flush may have begun before the last flush point. The flush after it covers that
/// point.
const FLUSHES_TO_WAIT: u64 = 2;

/// The message for an operator, on the learner and on the leader.
pub(super) fn stays_learner(id: NodeId, obstacle: &str) -> String {
    format!("node {id} stays a learner for now, because {obstacle}")
}

/// Why a state machine keeps its node from becoming a voter, regardless of how much of the log it
/// has applied.
fn obstacle_in(name: &MachineName, machine: &MachineStatus) -> Option<String> {
    if machine.map.as_ref().is_some_and(|map| map.waits_for_room) {
        return Some(format!(
            "its disk has no room for the state of the machine {name}: free some space there, or enlarge the disk"
        ));
    }
    if let Some(reason) = &machine.quarantine {
        return Some(format!("its machine {name} is quarantined: {reason}"));
    }
    machine
        .loading
        .then(|| format!("it is loading the state of the machine {name}"))
}

/// Follows a learner, on the leader, until it has stored the state as of one log entry.
#[derive(Debug)]
pub(super) struct Promotion {
    target: Option<LogIndex>,
    /// The state machines that the learner must have.
    machines: Vec<MachineName>,
    /// For each map, the number of its flushes when its machine was first seen at the target.
    flushes: BTreeMap<MachineName, u64>,
}

/// What keeps this node from becoming a voter, if it is a learner and knows a reason.
pub fn why_learner(node: &RaftNode, view: &ClusterView) -> Option<String> {
    let mut learners = view.membership().non_write_voter_ids();
    let id = learners.find(|learner| *learner == node.local.id)?;
    let of_machine =
        |handle: &MachineHandle| obstacle_in(handle.name(), &MachineStatus::of(handle));
    let shortage = node.disk().and_then(Disk::shortage);
    let obstacle = shortage.or_else(|| node.machines.all().iter().find_map(of_machine))?;
    Some(stays_learner(id, &obstacle))
}

impl Promotion {
    pub(super) fn new(target: Option<LogIndex>, machines: Vec<MachineName>) -> Self {
        Self {
            target,
            machines,
            flushes: BTreeMap::new(),
        }
    }

    /// Why the learner cannot vote yet, given its latest status.
    pub(super) fn obstacle(&mut self, learner: &NodeStatus) -> Option<String> {
        let machines = self.machines.iter();
        let machines = machines.filter_map(|name| Some((name, learner.machine(name)?)));
        let machines: Vec<_> = machines.collect();
        let has_maps = machines.iter().any(|(_, machine)| machine.map.is_some());
        let disk = Disk::of(learner).filter(|_| has_maps);
        let obstacle = (disk.and_then(Disk::shortage)).or_else(|| {
            machines
                .iter()
                .find_map(|(name, machine)| obstacle_in(name, machine))
        });
        if obstacle.is_some() {
            return obstacle;
        }
        let is_behind = |machine: &MachineStatus| {
            machine
                .digest
                .is_some_and(|digest| Some(digest.index) < self.target)
        };
        if learner.applied_index < self.target
            || machines.iter().any(|(_, machine)| is_behind(machine))
        {
            return Some("it is still catching up".to_owned());
        }
        let mut unflushed = None;
        for (name, machine) in machines {
            let Some(map) = &machine.map else { continue };
            let first = *self.flushes.entry(name.clone()).or_insert(map.flushes);
            // Under load there may always be unflushed writes, so count flushes as well.
            if map.unflushed_bytes > 0 && map.flushes < first + FLUSHES_TO_WAIT {
                unflushed = Some(name);
            }
        }
        unflushed
            .map(|name| format!("it is still writing the state of the machine {name} to its disk"))
    }
}

#[cfg(test)]
mod tests {
    use rkv_machine::MapStatus;

    use super::*;

    fn learner(applied: LogIndex, map: MapStatus) -> NodeStatus {
        NodeStatus {
            applied_index: Some(applied),
            fsm: MachineStatus {
                map: Some(map),
                ..MachineStatus::default()
            },
            ..NodeStatus::default()
        }
    }

    fn flushing(flushes: u64) -> MapStatus {
        MapStatus {
            flushes,
            unflushed_bytes: 1,
            ..MapStatus::default()
        }
    }

    fn promotion() -> Promotion {
        Promotion::new(Some(10), vec![MachineName::main()])
    }

    #[test]
    fn a_learner_is_promoted_once_caught_up_and_flushed_to_the_target() {
        let mut promotion = promotion();
        let mut obstacle = |applied, map| promotion.obstacle(&learner(applied, map));
        assert!(
            obstacle(9, MapStatus::default())
                .unwrap()
                .contains("catching up")
        );
        assert!(obstacle(10, flushing(5)).unwrap().contains("writing"));
        assert!(obstacle(20, flushing(6)).unwrap().contains("writing"));
        assert_eq!(obstacle(30, flushing(7)), None);
        assert_eq!(obstacle(10, MapStatus::default()), None);
    }

    #[test]
    fn a_learner_that_is_low_on_disk_loading_or_quarantined_is_not_promoted() {
        let obstacle = |change: fn(&mut NodeStatus)| {
            let mut status = learner(10, MapStatus::default());
            change(&mut status);
            promotion().obstacle(&status).unwrap()
        };
        let short = obstacle(|it| {
            it.disk_room_bytes = Some(-1);
            it.resources.get_or_insert_default().disk_bytes = 1 << 30;
        });
        assert!(short.contains("less than its reserve"), "{short}");
        let waits = obstacle(|it| it.fsm.map.as_mut().unwrap().waits_for_room = true);
        assert!(waits.contains("no room"), "{waits}");
        assert!(obstacle(|it| it.fsm.loading = true).contains("loading"));
        assert!(obstacle(|it| it.fsm.quarantine = Some("damaged".to_owned())).contains("damaged"));
    }
}

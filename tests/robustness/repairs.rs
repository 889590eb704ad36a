//! Decides whether a quarantine or a repair has a cause that was injected.
//!
//! Only one fault justifies a repair: a node that is killed twice while it applies the same entry
//! concludes that the entry crashes its process.

use std::collections::BTreeMap;

use rkv_tests::views::Stats;
use rkv_tests::{Incident, IncidentKind};

/// Part of the reason that the node gives for such a quarantine.
const KILLED_TWICE: &str = "crashed twice at log entry";

/// The quarantines with a cause. Each excuses one repair.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    nodes: BTreeMap<u64, Excused>,
}

#[derive(Debug, Default)]
struct Excused {
    /// The number of excused quarantines of each machine.
    quarantines: BTreeMap<String, u64>,
    /// The number of repairs of all machines, because the log does not say which one was repaired.
    repairs: u64,
}

impl Repairs {
    /// Judges a line in the log of a node that has been killed `kills` times.
    pub(crate) fn check_log(&mut self, incident: &Incident, kills: u64) -> Result<(), String> {
        let Incident { node, line, .. } = incident;
        let excused = self.nodes.entry(*node).or_default();
        match incident.kind {
            IncidentKind::Quarantine if line.contains(KILLED_TWICE) && kills >= 2 => {
                let machine = incident.machine.clone();
                *excused.quarantines.entry(machine).or_default() += 1;
                Ok(())
            }
            IncidentKind::Quarantine => Err(format!(
                "node {node} was quarantined without a cause: {line}"
            )),
            IncidentKind::Repair if excused.repairs < excused.quarantines.values().sum() => {
                excused.repairs += 1;
                Ok(())
            }
            IncidentKind::Repair => {
                Err(format!("node {node} was repaired without a cause: {line}"))
            }
        }
    }

    /// Checks the statistics of a node. Its log must have been read after the statistics were
    /// fetched.
    pub(crate) fn check_stats(&self, stats: &Stats) -> Result<(), String> {
        let id = stats.id;
        let quarantines = self.nodes.get(&id).map(|node| &node.quarantines);
        for (name, machine) in stats.all_machines() {
            let excused = quarantines.and_then(|all| all.get(name)).copied();
            let is_excused = |reason: &str| reason.contains(KILLED_TWICE) && excused.is_some();
            if !machine.quarantine.as_deref().is_none_or(is_excused)
                || machine.repairs > excused.unwrap_or_default()
            {
                return Err(format!(
                    "{name} on node {id} was quarantined or repaired without a cause: {machine:?}"
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observer::tests::stats;

    fn incident(node: u64, kind: IncidentKind, line: &str) -> Incident {
        Incident {
            node,
            machine: "jobs".to_owned(),
            kind,
            line: line.to_owned(),
        }
    }

    #[test]
    fn one_repair_is_allowed_for_a_node_killed_twice_at_the_same_entry() {
        let mut repairs = Repairs::default();
        let halted = incident(1, IncidentKind::Quarantine, KILLED_TWICE);
        assert!(repairs.check_log(&halted, 1).is_err());
        assert_eq!(repairs.check_log(&halted, 2), Ok(()));
        let repaired = |node| incident(node, IncidentKind::Repair, "");
        assert!(repairs.check_log(&repaired(2), 2).is_err());
        assert_eq!(repairs.check_log(&repaired(1), 2), Ok(()));
        assert!(repairs.check_log(&repaired(1), 2).is_err());
        let differs = incident(1, IncidentKind::Quarantine, "another digest");
        assert!(repairs.check_log(&differs, 2).is_err());
    }

    #[test]
    fn a_repair_allowed_for_one_machine_is_not_allowed_for_another() {
        let mut repairs = Repairs::default();
        let mut stats = stats(1, "Follower", 1, 1);
        let mut repaired = stats.fsm.clone();
        repaired.repairs = 1;
        stats.machines.insert("jobs".to_owned(), repaired);
        assert!(repairs.check_stats(&stats).is_err());
        let halted = incident(1, IncidentKind::Quarantine, KILLED_TWICE);
        assert_eq!(repairs.check_log(&halted, 2), Ok(()));
        assert_eq!(repairs.check_stats(&stats), Ok(()));
        stats.fsm.repairs = 1;
        assert!(repairs.check_stats(&stats).is_err());
    }
}

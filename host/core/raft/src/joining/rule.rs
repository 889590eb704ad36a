//! Decides whether an empty node founds a cluster, joins one, or waits.
//!
//! Only the node with the first name founds a cluster, and only if all listed nodes were empty at one moment. Nodes answer
//! at different times, and data can move from a node that was not asked yet to one that was. So the founder asks twice. A
//! process that has data never reports [`Report::Empty`] again. If the same processes are empty in both rounds, all were
//! empty between the rounds, and no member is left that could admit one of them later.

use crate::peers::inquiry::Report;
use rkv_types::InstanceId;
use rkv_types::config::InitialCluster;

/// The next step of an empty node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    Found,
    /// Ask all nodes again at once.
    Confirm,
    /// Ask the members at these addresses for an id.
    Join(Vec<String>),
    /// Ask all nodes again later, for this reason.
    Wait(String),
}

/// The state of one process between its rounds.
#[derive(Debug)]
pub(super) struct Rule {
    listed: InitialCluster,
    process: InstanceId,
    /// The processes of the last round, if all of them were empty.
    earlier: Option<Vec<InstanceId>>,
}

impl Rule {
    pub(super) fn new(listed: InitialCluster, process: InstanceId) -> Self {
        Self {
            listed,
            process,
            earlier: None,
        }
    }

    /// The report of this node while it has no request to join in flight.
    pub(super) fn idle_report(&self) -> Report {
        if self.listed.exists {
            return Report::Joining;
        }
        Report::Empty {
            name: self.listed.name.clone(),
            process: self.process,
            names: self.listed.nodes.keys().cloned().collect(),
        }
    }

    /// Takes the answers of all listed nodes, this one included, in the order of their names. A round must begin after the
    /// previous round has ended.
    pub(super) fn decide(&mut self, round: &[Result<Report, String>]) -> Step {
        let earlier = self.earlier.take();
        let answers = || self.listed.nodes.iter().zip(round);
        let members = answers().filter_map(|((name, addr), answer)| match answer {
            Ok(Report::Member(cluster)) => Some((name, addr, cluster)),
            _ => None,
        });
        let members: Vec<_> = members.collect();
        if let Some((first, _, cluster)) = members.first() {
            return match members.iter().find(|(_, _, other)| other != cluster) {
                None => Step::Join(members.iter().map(|(_, addr, _)| (*addr).clone()).collect()),
                Some((other, _, its)) => Step::Wait(format!(
                    "{first} and {other} belong to different clusters, {cluster} and {its}. If `rkvd recover` or `rkvd \
                     restore` has printed one of these ids, delete the data of the nodes of the other cluster"
                )),
            };
        }
        if self.listed.exists {
            let silent = round.iter().filter_map(|answer| answer.as_ref().err());
            return Step::Wait(silent.fold(
                "no listed node is a member, and --initial-cluster-state existing forbids a new cluster".to_owned(),
                |all, reason| format!("{all}; {reason}"),
            ));
        }
        let processes =
            answers().map(|((name, addr), answer)| self.empty_process(name, addr, answer));
        match processes.collect::<Result<Vec<_>, _>>() {
            Err(reason) => Step::Wait(reason),
            Ok(processes) => match self.listed.nodes.keys().next() {
                Some(first) if *first != self.listed.name => Step::Wait(format!(
                    "all nodes are empty, and {first} founds the cluster"
                )),
                _ if earlier.as_ref() == Some(&processes) => Step::Found,
                _ => {
                    self.earlier = Some(processes);
                    Step::Confirm
                }
            },
        }
    }

    /// The process of the listed node `name`, if its answer allows a new cluster.
    fn empty_process(
        &self,
        name: &str,
        addr: &str,
        answer: &Result<Report, String>,
    ) -> Result<InstanceId, String> {
        let (reported, process, names) = match answer {
            Ok(Report::Empty {
                name,
                process,
                names,
            }) => (name, *process, names),
            Ok(_) => {
                return Err(format!(
                    "{name} expects an existing cluster, and no member answers"
                ));
            }
            Err(reason) => {
                return Err(format!(
                    "no member answers, and a new cluster needs every listed node. {name} cannot be asked; if it runs, read \
                     its log: {reason}"
                ));
            }
        };
        if reported != name {
            return Err(format!(
                "{addr} is listed for {name}, but the node there has --name {reported}"
            ));
        }
        if name == self.listed.name && process != self.process {
            return Err(format!("another node at {addr} also has --name {name}"));
        }
        if !names.iter().eq(self.listed.nodes.keys()) {
            return Err(format!(
                "{name} has other names in its --initial-cluster: give all nodes the same list"
            ));
        }
        Ok(process)
    }
}

#[cfg(test)]
mod tests {
    use rkv_types::ClusterId;

    use super::*;

    fn rule(name: &str, list: &str, process: u8) -> Rule {
        let entries: Vec<_> = list
            .chars()
            .map(|name| format!("{name}={name}:1"))
            .collect();
        let listed = InitialCluster::parse(name.to_owned(), &entries, false).unwrap();
        Rule::new(listed, InstanceId([process; 16]))
    }

    fn empty(name: &str, list: &str, process: u8) -> Result<Report, String> {
        Ok(rule(name, list, process).idle_report())
    }

    #[test]
    fn a_peer_restart_between_two_discovery_polls_delays_the_bootstrap_by_another_poll() {
        let mut a = rule("a", "ab", 1);
        let round = |process| [empty("a", "ab", 1), empty("b", "ab", process)];
        assert_eq!(a.decide(&round(2)), Step::Confirm);
        assert_eq!(a.decide(&round(3)), Step::Confirm);
        assert_eq!(a.decide(&round(3)), Step::Found);
    }

    #[test]
    fn a_misconfiguration_prevents_the_bootstrap_and_reports_the_cause() {
        let member = |id| Ok(Report::Member(ClusterId([id; 16])));
        let own = || empty("a", "ab", 1);
        for (round, cause) in [
            ([own(), empty("a", "ab", 2)], "has --name a"),
            (
                [empty("a", "ab", 2), empty("b", "ab", 3)],
                "also has --name a",
            ),
            ([own(), empty("b", "bc", 2)], "the same list"),
            ([own(), Ok(Report::Joining)], "expects an existing cluster"),
            ([member(1), member(2)], "different clusters"),
        ] {
            match rule("a", "ab", 1).decide(&round) {
                Step::Wait(reason) => assert!(reason.contains(cause), "{reason}"),
                step => panic!("{cause}: {step:?}"),
            }
        }
    }
}

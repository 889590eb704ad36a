//! Whether a cluster has lost its majority, and the way out. `rkv status` and the console show both.

use std::collections::BTreeMap;

use serde::Serialize;

use super::Check;
use crate::base::{ClusterStatus, NodeStatus, Role};
use rkv_types::NodeId;

/// Fewer than a majority of the voters answer.
#[derive(Debug, Serialize)]
pub struct Outage {
    summary: String,
    /// In the order in which to try them.
    steps: Vec<Step>,
}

#[derive(Debug, Serialize)]
struct Step {
    text: String,
    /// For a shell.
    command: Option<String>,
}

impl Outage {
    /// Judges the answers that the node `own` got. `addrs` are the members' addresses for clients.
    pub(super) fn of(
        own: NodeId,
        nodes: &[ClusterStatus],
        addrs: &BTreeMap<NodeId, String>,
    ) -> Option<Self> {
        let answering = || nodes.iter().filter_map(|node| node.stats.as_ref());
        let voters = &answering().find(|it| it.id == own)?.voters;
        let is_silent = |id: &NodeId| answering().all(|it| it.id != *id);
        let silent: Vec<NodeId> = voters.iter().copied().filter(is_silent).collect();
        let (present, needed) = (voters.len() - silent.len(), voters.len() / 2 + 1);
        // Another leader may reach voters that this node does not.
        let is_led = answering().any(|it| it.id != own && leads_a_majority(it));
        if silent.is_empty() || present >= needed || is_led {
            return None;
        }
        let ids: Vec<String> = silent.iter().map(ToString::to_string).collect();
        let addrs = silent.iter().filter_map(|id| addrs.get(id));
        let addrs: Vec<&str> = addrs
            .map(String::as_str)
            .filter(|it| !it.is_empty())
            .collect();
        let newest = answering().max_by_key(|it| it.last_log_index)?;
        let dir = quoted(newest.data_dir.as_deref().unwrap_or("DIR"));
        let start = Step {
            text: format!(
                "Start the silent nodes ({}), or repair the network. If they run, they may have a majority without \
                 node {own}, so ask them",
                ids.join(", ")
            ),
            command: (!addrs.is_empty())
                .then(|| format!("rkv --endpoints {} status", quoted(&addrs.join(",")))),
        };
        let recover = Step {
            text: format!(
                "Only if they are lost for good: stop all nodes, and make node {0} a new cluster, which lacks the \
                 writes that node {0} never received. Then start node {0}, and let the others join with empty data \
                 directories. On the host of node {0}",
                newest.id
            ),
            command: Some(format!("rkvd recover --data-dir {dir} --yes")),
        };
        Some(Self {
            summary: format!(
                "{present} of {} nodes answering, {needed} needed",
                voters.len()
            ),
            steps: vec![start, recover],
        })
    }
}

fn leads_a_majority(node: &NodeStatus) -> bool {
    let quorum = node.checks.get(Check::Quorum.name());
    node.state == Role::Leader && quorum.is_none_or(Option::is_none)
}

/// One word for a shell.
fn quoted(text: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "/.,:_-".contains(it);
    match text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The view of node 1 in a cluster of five voters and the learner 6. Higher ids have longer logs.
    fn outage(answering: &[NodeId], leader: NodeId) -> Option<Outage> {
        let node = |id: NodeId| ClusterStatus {
            id,
            reachable: answering.contains(&id),
            stats: answering.contains(&id).then(|| NodeStatus {
                id,
                state: if id == leader {
                    Role::Leader
                } else {
                    Role::Follower
                },
                voters: (1..=5).collect(),
                last_log_index: Some(id),
                data_dir: Some(format!("/it's/{id}")),
                ..NodeStatus::default()
            }),
        };
        let nodes: Vec<ClusterStatus> = (1..=6).map(node).collect();
        let addrs = (1..=6).map(|id| (id, format!("h{id}:1"))).collect();
        Outage::of(1, &nodes, &addrs)
    }

    #[test]
    fn only_voters_count_towards_the_majority() {
        assert!(outage(&[1, 2, 3], 0).is_none());
        let outage = outage(&[1, 2, 6], 0).unwrap();
        assert_eq!(outage.summary, "2 of 5 nodes answering, 3 needed");
    }

    #[test]
    fn only_another_leader_disproves_an_outage() {
        assert!(outage(&[1, 2], 1).is_some());
        assert!(outage(&[1, 2], 2).is_none());
    }

    #[test]
    fn the_commands_name_the_silent_nodes_and_the_longest_log() {
        let steps = outage(&[1, 2], 0).unwrap().steps;
        let commands: Vec<String> = steps.into_iter().filter_map(|it| it.command).collect();
        let expected = [
            "rkv --endpoints h3:1,h4:1,h5:1 status",
            r"rkvd recover --data-dir '/it'\''s/2' --yes",
        ];
        assert_eq!(commands, expected);
    }
}

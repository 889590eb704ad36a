//! Whether a cluster has lost its majority, and the way out. `rkv status` and the console show both.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use rkv_api::cluster::{Outage, OutageStep};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{Check, Status};
use rkv_raft::{ClusterStatus, ConnectError, NodeStatus, Role, connect};
use rkv_types::NodeId;

/// How long a silent node may take for the connection to its address for clients, and then for an answer.
const KNOCK_DEADLINE: Duration = Duration::from_millis(500);

impl Status {
    /// The loss of the majority, if the statuses of all members show one. `has_tls` is whether the client needs TLS.
    pub async fn outage(&self, nodes: &[ClusterStatus], has_tls: bool) -> Option<Outage> {
        let (own, view) = (self.node.local.id, self.node.view());
        let members = view.membership().nodes();
        let addrs: Addresses = members
            .map(|(id, node)| (*id, node.http_addr.clone()))
            .collect();
        // With the same address on every host, this node would hear itself.
        let is_other = |addr: &&String| Some(*addr) != addrs.get(&own);
        let knocks = silent_voters(own, nodes)?.into_iter().map(async |id| {
            may_be_running(addrs.get(&id).filter(is_other)?)
                .await
                .then_some(id)
        });
        let running: Vec<NodeId> = join_all(knocks).await.into_iter().flatten().collect();
        judge(own, nodes, &addrs, has_tls, &running)
    }
}

/// The members' addresses for clients.
type Addresses = BTreeMap<NodeId, String>;

/// Judges the answers that the node `own` got. `running` are the silent voters that may be running all the same.
fn judge(
    own: NodeId,
    nodes: &[ClusterStatus],
    addrs: &Addresses,
    has_tls: bool,
    running: &[NodeId],
) -> Option<Outage> {
    let answering = || nodes.iter().filter_map(|node| node.stats.as_ref());
    let voters = &answering().find(|node| node.id == own)?.voters;
    let silent = silent_voters(own, nodes)?;
    let (present, needed) = (voters.len() - silent.len(), voters.len() / 2 + 1);
    let ids: Vec<String> = silent.iter().map(ToString::to_string).collect();
    let addrs = silent.iter().filter_map(|id| addrs.get(id));
    let scheme = if has_tls { "https://" } else { "" };
    let addrs: Vec<String> = addrs
        .filter(|addr| !addr.is_empty())
        .map(|addr| format!("{scheme}{addr}"))
        .collect();
    let newest = answering().max_by_key(|node| node.last_log_index)?;
    let dir = quoted(newest.data_dir.as_deref().unwrap_or("DIR"));
    let start = OutageStep {
        text: format!(
            "Start the silent nodes ({}), or repair the network. If they run, they may have a majority without \
             node {own}, so ask them",
            ids.join(", ")
        ),
        command: (!addrs.is_empty())
            .then(|| format!("rkv --endpoints {} status", quoted(&addrs.join(",")))),
    };
    let recover = OutageStep {
        text: format!(
            "Only if they are lost for good: stop all nodes, and make node {0} a new cluster, which lacks the \
             writes that node {0} never received. Then start node {0}, and let the others join with empty data \
             directories and, if they have --id, with new ids. On the host of node {0}",
            newest.id
        ),
        command: Some(format!("rkvd recover --data-dir {dir} --yes")),
    };
    let repair = OutageStep {
        text: format!(
            "A majority of the processes seems to run, but node {own} gets no status from their Raft addresses: check the \
             warnings, the firewalls, DNS and the disks. If nodes have lost their data, their logs name the way out"
        ),
        command: None,
    };
    let is_lost = present + running.len() < needed;
    Some(Outage {
        summary: format!(
            "{present} of {} nodes answering, {needed} needed",
            voters.len()
        ),
        steps: if is_lost {
            vec![start, recover]
        } else {
            vec![repair, start]
        },
    })
}

/// The voters that do not answer the node `own`, if the others are no majority.
fn silent_voters(own: NodeId, nodes: &[ClusterStatus]) -> Option<Vec<NodeId>> {
    let answering = || nodes.iter().filter_map(|node| node.stats.as_ref());
    let voters = &answering().find(|node| node.id == own)?.voters;
    let is_silent = |id: &NodeId| answering().all(|node| node.id != *id);
    let silent: Vec<NodeId> = voters.iter().copied().filter(is_silent).collect();
    // Another leader may reach voters that this node does not.
    let is_led = answering().any(|node| node.id != own && leads_a_majority(node));
    (!silent.is_empty() && 2 * silent.len() >= voters.len() && !is_led).then_some(silent)
}

/// Whether anything answers at a node's address for clients, or DNS is too slow to tell. A server that requires TLS answers
/// too, with a refusal.
async fn may_be_running(addr: &str) -> bool {
    let mut stream = match connect(addr, KNOCK_DEADLINE).await {
        Ok(stream) => stream,
        Err(ConnectError::Resolve { source, .. }) => {
            return source.kind() == std::io::ErrorKind::TimedOut;
        }
        Err(ConnectError::Unreachable { .. }) => return false,
    };
    let answer = async {
        stream.write_all(b"GET /livez HTTP/1.0\r\n\r\n").await?;
        stream.read_u8().await
    };
    matches!(
        tokio::time::timeout(KNOCK_DEADLINE, answer).await,
        Ok(Ok(_))
    )
}

fn leads_a_majority(node: &NodeStatus) -> bool {
    let quorum = node.checks.get(Check::Quorum.name());
    node.state == Role::Leader && quorum.is_none_or(Option::is_none)
}

/// One word for a shell.
fn quoted(text: &str) -> String {
    let is_plain = |sign: char| sign.is_ascii_alphanumeric() || "/.,:_-".contains(sign);
    if text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The view of node 1 in a cluster of five voters and the learner 6. Higher ids have longer logs.
    fn outage(answering: &[NodeId], leader: NodeId) -> Option<Outage> {
        outage_with(answering, leader, &[])
    }

    fn outage_with(answering: &[NodeId], leader: NodeId, running: &[NodeId]) -> Option<Outage> {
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
        judge(1, &nodes, &addrs, false, running)
    }

    #[test]
    fn recovery_is_advised_only_without_a_majority_of_running_processes() {
        for (running, is_advised) in [(&[3][..], true), (&[3, 5], false)] {
            let steps = outage_with(&[1], 0, running).unwrap().steps;
            assert_eq!(format!("{steps:?}").contains("recover"), is_advised);
        }
    }

    #[tokio::test]
    async fn a_proxy_that_accepts_and_closes_connections_does_not_count_as_a_running_node() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let close = async { drop(listener.accept().await) };
        assert!(!tokio::join!(may_be_running(&addr), close).0);
    }

    #[test]
    fn only_voters_count_towards_the_majority() {
        assert!(outage(&[1, 2, 3], 0).is_none());
        let outage = outage(&[1, 2, 6], 0).unwrap();
        assert_eq!(outage.summary, "2 of 5 nodes answering, 3 needed");
    }

    #[test]
    fn an_outage_is_reported_unless_another_node_is_the_leader() {
        assert!(outage(&[1, 2], 1).is_some());
        assert!(outage(&[1, 2], 2).is_none());
    }

    #[test]
    fn suggested_commands_name_the_unresponsive_nodes_and_the_node_with_the_longest_log() {
        let steps = outage(&[1, 2], 0).unwrap().steps;
        let commands: Vec<String> = steps.into_iter().filter_map(|step| step.command).collect();
        let expected = [
            "rkv --endpoints h3:1,h4:1,h5:1 status",
            r"rkvd recover --data-dir '/it'\''s/2' --yes",
        ];
        assert_eq!(commands, expected);
    }
}

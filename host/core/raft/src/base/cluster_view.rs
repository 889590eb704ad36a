//! What this node knows of its cluster at one moment.

use std::time::Duration;

use openraft::type_config::alias::InstantOf;
use openraft::{Instant as _, Membership, RaftMetrics, ServerState};

use super::node_status::{Leadership, Role};
use rkv_types::{InstanceId, LogIndex, NodeId, NodeInfo};
use rkv_wire::TypeConfig;

/// A snapshot of openraft's metrics, and of how long ago a leader was heard from.
#[derive(Debug, Clone)]
pub struct ClusterView {
    /// What openraft last published.
    pub metrics: RaftMetrics<TypeConfig>,
    /// Time since a leader last sent something to this node.
    pub(crate) leader_contact_age: Duration,
    /// A node that has not answered for this long counts as lost.
    pub(crate) quorum_deadline: Duration,
}

impl ClusterView {
    /// The members, voters and learners.
    pub fn membership(&self) -> &Membership<NodeId, NodeInfo> {
        self.metrics.membership_config.membership()
    }

    /// The ids of the members that vote.
    pub fn voters(&self) -> Vec<NodeId> {
        self.membership().voter_ids().collect()
    }

    /// Whether this node leads.
    pub fn is_leader(&self) -> bool {
        self.metrics.state == ServerState::Leader
    }

    /// The role of this node.
    pub fn role(&self) -> Role {
        match self.metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Follower => Role::Follower,
            ServerState::Learner | ServerState::Shutdown => Role::Learner,
        }
    }

    /// The leader. openraft remembers a leader until it hears of the next one; clients should not be
    /// sent to one that has been silent for longer than the quorum deadline.
    pub fn leader(&self) -> Option<(NodeId, &NodeInfo)> {
        leader(&self.metrics, self.leader_contact_age, self.quorum_deadline)
    }

    /// The leader that reports name. A leader without a quorum refuses requests, and steps down only later.
    pub fn leader_with_quorum(&self) -> Option<NodeId> {
        let (id, _) = self.leader()?;
        self.has_quorum().then_some(id)
    }

    /// The leader and its term.
    pub fn leadership(&self) -> Option<Leadership> {
        let (leader, _) = self.leader()?;
        let term = self.metrics.current_term;
        Some(Leadership { leader, term })
    }

    /// The data directory that the membership has for a node.
    pub(crate) fn instance_of(&self, id: NodeId) -> Option<InstanceId> {
        let instance = self.membership().get_node(&id)?.instance;
        (instance != InstanceId::default()).then_some(instance)
    }

    /// Whether this node, if it leads, has heard from a majority within the quorum deadline.
    pub fn has_quorum(&self) -> bool {
        has_quorum(&self.metrics, self.quorum_deadline)
    }

    /// The time since this leader sent the newest message that a majority has answered.
    pub fn quorum_contact_age(&self) -> Option<Duration> {
        quorum_contact_age(&self.metrics)
    }

    /// When this leader sent the newest message that a node has answered.
    pub fn acked(&self, id: NodeId) -> Option<InstantOf<TypeConfig>> {
        let sent = self.metrics.heartbeat.as_ref()?.get(&id)?.as_ref()?;
        Some(**sent)
    }

    /// Whether a node has answered this leader within the quorum deadline.
    pub fn is_reachable(&self, id: NodeId) -> bool {
        self.acked(id)
            .is_some_and(|sent| sent.elapsed() < self.quorum_deadline)
    }

    /// The last entry that a node is known to share with this leader.
    pub fn matched(&self, id: NodeId) -> Option<LogIndex> {
        let matched = self.metrics.replication.as_ref()?.get(&id)?.as_ref()?;
        Some(matched.index)
    }

    /// The other voters, best transfer target first: reachable voters, then those with the longest
    /// matching log.
    pub(crate) fn transfer_targets(&self) -> Vec<NodeId> {
        let mut targets = self.voters();
        targets.retain(|id| *id != self.metrics.id);
        targets.sort_by_key(|id| std::cmp::Reverse((self.is_reachable(*id), self.matched(*id))));
        targets
    }
}

/// See [`ClusterView::leader`].
pub(crate) fn leader(
    metrics: &RaftMetrics<TypeConfig>,
    contact_age: Duration,
    deadline: Duration,
) -> Option<(NodeId, &NodeInfo)> {
    let id = metrics.current_leader?;
    if id != metrics.id && contact_age > deadline {
        return None;
    }
    Some((id, metrics.membership_config.membership().get_node(&id)?))
}

/// Whether the node of these metrics, if it leads, has heard from a majority within `deadline`.
pub(crate) fn has_quorum(metrics: &RaftMetrics<TypeConfig>, deadline: Duration) -> bool {
    // `voter_ids` would build a set, for every write.
    let configurations = metrics.membership_config.membership().get_joint_config();
    let mut voters = configurations.iter().flatten();
    let first = voters.next();
    metrics.state != ServerState::Leader
        || voters.all(|voter| Some(voter) == first)
        || quorum_contact_age(metrics).is_none_or(|age| age < deadline)
}

fn quorum_contact_age(metrics: &RaftMetrics<TypeConfig>) -> Option<Duration> {
    let acked = metrics.last_quorum_acked.as_ref();
    acked.map(|acked| acked.elapsed())
}

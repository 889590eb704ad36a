//! Adding and removing members. This happens on the leader, one change at a time.

mod certificates;
mod changes;
mod elections;
mod enrolment;
pub(crate) mod formation;
mod leadership;
pub(crate) mod placement;
mod promotion;
mod removal;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::{ClientWriteResponse, Precondition};
use openraft::{ChangeMembers, EntryPayload, Membership};
use tokio::time::Instant;

use crate::base::{MembershipError, ProposeError};
use crate::node::RaftNode;
use crate::node::formation::is_forming;
use crate::peers::{DialError, HandshakeError, Lane, Refusal, Target, dial};
use rkv_types::{NodeId, NodeInfo};
use rkv_wire::{StoredMembership, TypeConfig};

pub(crate) use changes::CHANGE_DEADLINE;
pub use elections::Elections;
pub use leadership::LeadershipTransfer;
pub use promotion::why_learner;
use promotion::{Promotion, stays_learner};
pub use removal::watch_for_removal;

/// A learner that lacks at most this many entries is promoted: it will not delay commits for long.
const MAX_MISSING_ENTRIES: u64 = 1_000;

/// How long a request waits for a learner to catch up. With a larger state, the request must be repeated.
const CATCH_UP_DEADLINE: Duration = Duration::from_secs(20);

const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(50);

type WriteError = RaftError<TypeConfig, ClientWriteError<TypeConfig>>;

/// Changes the members of the cluster.
#[derive(Debug, Clone)]
pub struct Members {
    pub(crate) node: Arc<RaftNode>,
    pub(crate) leadership: LeadershipTransfer,
}

impl Members {
    /// Makes the node at `raft_addr` a voter: first a learner, then promoted once it has stored the state.
    /// Succeeds if it votes already. The node is called first, and must answer as `id`.
    pub async fn add(&self, id: NodeId, raft_addr: String) -> Result<(), MembershipError> {
        match self.add_learner(id, raft_addr).await? {
            true => Ok(()),
            false => self.promote(id, CATCH_UP_DEADLINE).await,
        }
    }

    /// Promotes a learner to a voter. Fails if the learner has not caught up within the timeout `patience`.
    async fn promote(&self, id: NodeId, patience: Duration) -> Result<(), MembershipError> {
        self.wait_caught_up(id, patience).await?;
        let _guard = self.node.begin_change().await?;
        let before = self.settled_membership().await?;
        let voters = before.voter_ids().chain([id]).collect();
        self.change_voters(&before, voters).await
    }

    /// Makes a node a member, at this address. Returns whether it votes already.
    async fn add_learner(&self, id: NodeId, raft_addr: String) -> Result<bool, MembershipError> {
        let _guard = self.node.begin_change().await?;
        let before = self.settled_membership().await?;
        self.expect_first_module()?;
        if self.node.is_retired(id) {
            return Err(MembershipError::Conflict(format!(
                "node {id} was removed from this cluster, and an id is never used twice: start the \
                 node with a new --id and an empty data directory"
            )));
        }
        let known = before.get_node(&id);
        let info = NodeInfo {
            awaits_promotion: known.is_some_and(|known| known.awaits_promotion),
            // A restored node without a list has nobody to wait for.
            is_forming: self.node.local.listed.is_some() && is_forming(before.membership()),
            ..self.probe(id, raft_addr).await?
        };
        let mut nodes = BTreeMap::from([(id, info.clone())]);
        nodes.extend(self.free_name(&before, id, &info.name).await?);
        match known {
            Some(known) if known.instance != info.instance && !known.is_unstarted() => {
                return Err(MembershipError::Conflict(format!(
                    "node {id} is a member with another data directory, whose votes and log are \
                     gone if that was wiped: remove node {id}, then start this one with a new --id"
                )));
            }
            Some(known) if *known == info => {}
            _ => self.change(&before, ChangeMembers::SetNodes(nodes)).await?,
        }
        Ok(before.voter_ids().any(|voter| voter == id))
    }

    /// Takes `name` from a member other than `id` that was renamed too, as when two nodes swap their names. That member then
    /// announces its new name. Fails if the member may still use the name.
    async fn free_name(
        &self,
        members: &StoredMembership,
        id: NodeId,
        name: &str,
    ) -> Result<Option<(NodeId, NodeInfo)>, MembershipError> {
        let has_name = |it: &NodeInfo| !name.is_empty() && *it.name == *name;
        let holder = members
            .nodes()
            .find(|(other, it)| **other != id && has_name(it));
        let Some((&other, known)) = holder else {
            return Ok(None);
        };
        let reported = self.probe(other, known.raft_addr.clone()).await;
        if reported.ok().is_none_or(|reported| has_name(&reported)) {
            return Err(MembershipError::Conflict(format!(
                "node {other} has the name {name}: restart node {id} or node {other} with another --name, and with \
                 its present --data-dir. If node {other} is gone for good, run `rkv node rm {other}`"
            )));
        }
        let nameless = NodeInfo {
            name: Box::default(),
            ..known.clone()
        };
        Ok(Some((other, nameless)))
    }

    /// Only the founder activates the first module, and only while it leads. With a second voter, the founder could lose
    /// leadership before that activation.
    fn expect_first_module(&self) -> Result<(), ProposeError> {
        let main = self.node.machines.main();
        match main.active().is_none() && main.quarantine().is_none() {
            true => Err(ProposeError::NoModule),
            false => Ok(()),
        }
    }

    /// Removes a member. Its id is retired and cannot be used again. A leader that is to be removed transfers
    /// leadership and refuses; the next leader can remove it. A removal that would cost the quorum is refused
    /// unless `force` is set.
    pub async fn remove(
        &self,
        id: NodeId,
        raft_addr: &str,
        force: bool,
    ) -> Result<(), MembershipError> {
        let _guard = self.node.begin_change().await?;
        let before = self.settled_membership().await?;
        let node = before.get_node(&id).ok_or(MembershipError::Unknown(id))?;
        if node.raft_addr != raft_addr {
            return Err(MembershipError::Conflict(format!(
                "node {id} has the raft address {}, not {raft_addr}",
                node.raft_addr
            )));
        }
        let voters: BTreeSet<NodeId> = before.voter_ids().collect();
        let ids = BTreeSet::from([id]);
        if !voters.contains(&id) {
            return self.change(&before, ChangeMembers::RemoveNodes(ids)).await;
        }
        if voters.len() == 1 {
            return Err(MembershipError::Conflict(format!(
                "node {id} is the only voter: a cluster without voters cannot come back"
            )));
        }
        let rest: BTreeSet<NodeId> = voters.difference(&ids).copied().collect();
        if !force {
            self.expect_quorum_without(id, &rest, rest.len()).await?;
        }
        if id == self.node.local.id {
            let targets = self.node.view().transfer_targets();
            match self.leadership.transfer_to_any(&targets).await {
                Ok(now) => {
                    let id = now.leader;
                    let node = before.get_node(&id);
                    let node = node.ok_or(MembershipError::Unknown(id))?.clone();
                    return Err(ProposeError::NotLeader { id, node }.into());
                }
                // This leader can still commit its own removal. The others elect the next one after a timeout.
                Err(MembershipError::Unfit(_)) if force => {}
                Err(error) => return Err(error),
            }
        }
        self.change_voters(&before, rest).await
    }

    /// Fails unless the nodes in `rest` that answer are a majority of so many `voters`.
    async fn expect_quorum_without(
        &self,
        id: NodeId,
        rest: &BTreeSet<NodeId>,
        voters: usize,
    ) -> Result<(), MembershipError> {
        let own = BTreeSet::from([self.node.local.id]);
        let peers: BTreeSet<NodeId> = rest.difference(&own).copied().collect();
        let answering = self.leadership.answering(&peers).await;
        let silent: Vec<NodeId> = peers.difference(&answering).copied().collect();
        if (rest.len() - silent.len()) * 2 > voters {
            return Ok(());
        }
        Err(MembershipError::CostsQuorum { id, silent })
    }

    /// Asks the node at `raft_addr` for its identity, and invites it if it is waiting to join a
    /// cluster.
    async fn probe(&self, id: NodeId, raft_addr: String) -> Result<NodeInfo, MembershipError> {
        let local = &self.node.local;
        if id == local.id {
            let info = local.info();
            if info.raft_addr == raft_addr {
                return Ok(info);
            }
        }
        let target = Target {
            id,
            addr: raft_addr.clone(),
            ..Target::default()
        };
        let dialled = dial(local, &target, Lane::Invite).await;
        let (_, welcome) = dialled.map_err(|error| match error {
            DialError::Handshake(HandshakeError::Refused { addr, refusal })
                if !matches!(refusal, Refusal::Other(_)) =>
            {
                MembershipError::Conflict(format!(
                    "the node at {addr} cannot become node {id} of this cluster: {refusal}"
                ))
            }
            error => MembershipError::Unreachable {
                id,
                reason: error.to_string(),
            },
        })?;
        let needed = self.node.log_version();
        if welcome.support.newest_log < needed {
            return Err(MembershipError::Conflict(format!(
                "node {id} cannot join: {}",
                Refusal::OldBuild { needed }
            )));
        }
        Ok(NodeInfo {
            raft_addr,
            ..welcome.node
        })
    }

    async fn wait_caught_up(&self, id: NodeId, patience: Duration) -> Result<(), MembershipError> {
        let deadline = Instant::now() + patience;
        // The learner cannot be expected to have a state that the leader lacks.
        let machines = self.node.machines.all().into_iter();
        let machines = machines.filter(|handle| handle.quarantine().is_none());
        let names = machines.map(|handle| handle.name().clone()).collect();
        let mut promotion = Promotion::new(self.node.machines.dispatched(), names);
        loop {
            let view = self.node.view();
            if view.metrics.replication.is_none() {
                return Err(ProposeError::NoLeader.into());
            }
            let last = view.metrics.last_log_index.unwrap_or(0);
            let matched = view.matched(id);
            let has_log = matched.is_some_and(|matched| matched + MAX_MISSING_ENTRIES >= last);
            // The metrics may not show the new learner yet.
            let obstacle = match view.membership().get_node(&id) {
                Some(node) => match self.node.peer_status(id, node).await {
                    Ok(status) => promotion.obstacle(&status),
                    Err(error) => Some(format!("it does not answer: {error}")),
                },
                None if self.node.is_retired(id) => return Err(MembershipError::Unknown(id)),
                None => Some("it is being added".to_owned()),
            };
            let obstacle = match obstacle {
                None if has_log => return Ok(()),
                None => "it is still catching up".to_owned(),
                Some(obstacle) => obstacle,
            };
            if Instant::now() >= deadline {
                return Err(MembershipError::CatchingUp(stays_learner(id, &obstacle)));
            }
            tokio::time::sleep(CATCH_UP_POLL_INTERVAL).await;
        }
    }

    /// Adds a voter, or removes one together with its membership, in a single entry (Raft thesis,
    /// section 4.1). A joint configuration would take two entries. If the leader failed between
    /// them, majorities of both the old and the new voters would have to agree from then on, so
    /// with two old voters neither could be down.
    async fn change_voters(
        &self,
        before: &StoredMembership,
        voters: BTreeSet<NodeId>,
    ) -> Result<(), MembershipError> {
        let mut nodes: BTreeMap<_, _> = before
            .nodes()
            .map(|(id, node)| (*id, node.clone()))
            .collect();
        for removed in before.voter_ids().filter(|id| !voters.contains(id)) {
            nodes.remove(&removed);
        }
        let after = Membership::new(vec![voters], nodes);
        let after = after.map_err(|error| MembershipError::Conflict(error.to_string()))?;
        let raft = &self.node.raft;
        let appended = raft.append_membership(after, EntryPayload::Blank, [unchanged(before)]);
        self.within_timeout(appended).await
    }

    /// Changes the membership without changing the set of voters.
    async fn change(
        &self,
        before: &StoredMembership,
        change: ChangeMembers<NodeId, NodeInfo>,
    ) -> Result<(), MembershipError> {
        let raft = &self.node.raft;
        let changed = raft.change_membership_if(change, false, [unchanged(before)]);
        self.within_timeout(changed).await
    }

    /// Returns the membership once this node has applied both the membership and an entry of its
    /// own term. Before that, two leaders could each change an older membership by one voter, and
    /// both find a majority (<https://groups.google.com/g/raft-dev/c/t4xj6dJTP6E>).
    async fn settled_membership(&self) -> Result<StoredMembership, MembershipError> {
        let mut changes = self.node.raft.metrics();
        let settled = async {
            loop {
                let now = self.node.view();
                if !now.is_leader() {
                    return Err(self.node.not_leader().into());
                }
                let now = now.metrics;
                let applied = now.last_applied.as_ref();
                let term = applied.map(|id| **id.committed_leader_id());
                if term == Some(now.current_term)
                    && applied >= now.membership_config.log_id().as_ref()
                {
                    return Ok((*now.membership_config).clone());
                }
                let changed = changes.changed().await;
                changed.map_err(|_| ProposeError::Stopped("it is shutting down".to_owned()))?;
            }
        };
        let settled = tokio::time::timeout(self.node.request_timeout, settled).await;
        settled.unwrap_or(Err(MembershipError::Busy))
    }

    async fn within_timeout(
        &self,
        change: impl Future<Output = Result<ClientWriteResponse<TypeConfig>, WriteError>>,
    ) -> Result<(), MembershipError> {
        let timeout = self.node.request_timeout;
        match tokio::time::timeout(timeout, change).await {
            Err(_) => {
                Err(ProposeError::Unknown(format!("not committed within {timeout:?}")).into())
            }
            Ok(Ok(_)) => Ok(()),
            Ok(Err(RaftError::APIError(
                ClientWriteError::PreconditionFailed(_)
                | ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_)
                    | ChangeMembershipError::UncommittedLeaderLog(_),
                ),
            ))) => Err(MembershipError::Busy),
            Ok(Err(error)) => Err(self.node.write_error(error).into()),
        }
    }
}

/// Makes openraft refuse the change if the membership is not this one any more.
fn unchanged(membership: &StoredMembership) -> Precondition<TypeConfig> {
    Precondition::LastMembershipLogId {
        last_membership_log_id: *membership.log_id(),
    }
}

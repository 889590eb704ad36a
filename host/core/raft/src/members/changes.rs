//! Carries out a [`MemberChange`], which any member can request.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::ChangeMembers;
use tokio::time::Instant;

use super::Members;
use crate::base::{ChangeError, Declined, MemberChange, MembershipError, ProposeError};
use crate::peers::{CallError, ControlRequest, ControlResponse};
use rkv_types::{NodeId, NodeInfo};
use rkv_wire::{Proposal, Reply, StoredMembership};

/// How long the leader may take for a change. Must exceed the time for which it waits for a learner.
pub(crate) const CHANGE_DEADLINE: Duration = Duration::from_secs(60);

/// The pause before a change that found no leader is tried again.
const ELECTION_PAUSE: Duration = Duration::from_millis(100);

/// How long a promotion waits for the learner. etcd's clients expect a quick refusal, and try again.
const PROMOTION_PATIENCE: Duration = Duration::from_secs(1);

/// The maximum number of learners that these changes add. The leader keeps calling each of them.
const MAX_LEARNERS: usize = 64;

impl Members {
    /// Has the leader carry out a change, and returns the member that it concerned. Without a leader, waits for one.
    pub async fn request(&self, change: MemberChange) -> Result<NodeId, ChangeError> {
        let deadline = Instant::now() + self.node.request_timeout;
        loop {
            let view = self.node.view();
            let outcome = match view.leader() {
                Some((id, _)) if id == self.node.local.id => self.carry_out(change.clone()).await,
                Some((id, leader)) => self.forward(id, leader, change.clone()).await,
                None => Err(ProposeError::NoLeader.into()),
            };
            match outcome {
                Err(error) if error.kind == Declined::NoLeader && Instant::now() < deadline => {
                    tokio::time::sleep(ELECTION_PAUSE).await;
                }
                outcome => return outcome,
            }
        }
    }

    async fn forward(
        &self,
        id: NodeId,
        leader: &NodeInfo,
        change: MemberChange,
    ) -> Result<NodeId, ChangeError> {
        let lane = self.node.network.control(id, leader);
        match lane
            .call_once(ControlRequest::Change(change), CHANGE_DEADLINE)
            .await
        {
            Ok(ControlResponse::Changed(outcome)) => outcome,
            Ok(_) => {
                Err(ProposeError::Unknown(format!("node {id} has answered another request")).into())
            }
            Err(error @ CallError::Dial(_)) => Err(Declined::NoLeader.because(error)),
            Err(error) => Err(ProposeError::Unknown(error.to_string()).into()),
        }
    }

    /// Carries out a change if this node leads. The change continues if the caller stops waiting.
    pub(crate) async fn carry_out(&self, change: MemberChange) -> Result<NodeId, ChangeError> {
        let members = self.clone();
        let work = async move { members.apply(change).await };
        let stopped =
            || Err(ProposeError::Unknown("the leader is shutting down".to_owned()).into());
        let outcome = self.node.tasks.run("member-change", work).await;
        outcome.unwrap_or_else(stopped)
    }

    async fn apply(&self, change: MemberChange) -> Result<NodeId, ChangeError> {
        match change {
            MemberChange::Reserve {
                raft_addr,
                awaits_promotion,
            } => self.reserve(raft_addr, awaits_promotion).await,
            MemberChange::Enrol(newcomer) => self.enrol(newcomer).await,
            MemberChange::Announce { id, raft_addr } => {
                if self.member(id).await?.awaits_promotion {
                    self.add_learner(id, raft_addr).await?;
                } else {
                    self.add(id, raft_addr).await?;
                }
                Ok(id)
            }
            MemberChange::Promote(id) => {
                self.member(id).await?;
                if self.node.view().voters().contains(&id) {
                    return Err(Declined::NoLearner.because(format!("node {id} votes already")));
                }
                self.promote(id, PROMOTION_PATIENCE).await?;
                Ok(id)
            }
            MemberChange::Move { id, raft_addr } => self.move_to(id, raft_addr).await.map(|()| id),
            MemberChange::Remove(id) => {
                let member = self.member(id).await?;
                self.remove(id, &member.raft_addr, false).await?;
                Ok(id)
            }
            MemberChange::Alarm { member, is_raised } => {
                self.node.expect_leader()?;
                self.node.wait_formed(self.node.request_timeout).await?;
                match self
                    .node
                    .propose(Proposal::Alarm { member, is_raised })
                    .await?
                {
                    Reply::Rejected(reason) => Err(Declined::Conflict.because(reason)),
                    _ => Ok(member),
                }
            }
        }
    }

    async fn member(&self, id: NodeId) -> Result<NodeInfo, MembershipError> {
        let member = self.settled_membership().await?.get_node(&id).cloned();
        member.ok_or(MembershipError::Unknown(id))
    }

    async fn reserve(
        &self,
        raft_addr: String,
        awaits_promotion: bool,
    ) -> Result<NodeId, ChangeError> {
        let _guard = self.node.begin_change().await?;
        let before = self.settled_membership().await?;
        expect_free(&before, &raft_addr, None)?;
        let node = NodeInfo {
            raft_addr,
            awaits_promotion,
            ..NodeInfo::default()
        };
        self.add_with_new_id(&before, node).await
    }

    pub(super) async fn add_with_new_id(
        &self,
        before: &StoredMembership,
        node: NodeInfo,
    ) -> Result<NodeId, ChangeError> {
        self.expect_first_module()?;
        if before.membership().non_write_voter_ids().count() >= MAX_LEARNERS {
            let reason = format!("the cluster has {MAX_LEARNERS} learners: promote or remove some");
            return Err(Declined::TooManyLearners.because(reason));
        }
        let mut id = 1;
        while before.get_node(&id).is_some() || self.node.is_retired(id) {
            id += 1;
        }
        let nodes = BTreeMap::from([(id, node)]);
        self.change(before, ChangeMembers::AddNodes(nodes)).await?;
        Ok(id)
    }

    async fn move_to(&self, id: NodeId, raft_addr: String) -> Result<(), ChangeError> {
        let _guard = self.node.begin_change().await?;
        let before = self.settled_membership().await?;
        let known = before.get_node(&id).ok_or(MembershipError::Unknown(id))?;
        // When peers change to TLS, only the scheme of a URL changes.
        if known.raft_addr == raft_addr {
            return Ok(());
        }
        expect_free(&before, &raft_addr, Some(id))?;
        let mut voters: BTreeSet<NodeId> = before.voter_ids().collect();
        // The leader uses the new address at once, so it may have to commit the change without this voter.
        if id != self.node.local.id
            && voters.remove(&id)
            && self.probe(id, raft_addr.clone()).await.is_err()
        {
            (self.expect_quorum_without(id, &voters, voters.len() + 1)).await?;
        }
        let node = NodeInfo {
            raft_addr,
            ..known.clone()
        };
        let nodes = BTreeMap::from([(id, node)]);
        Ok(self.change(&before, ChangeMembers::SetNodes(nodes)).await?)
    }
}

/// Fails if a member other than `own` has this address.
fn expect_free(
    members: &StoredMembership,
    addr: &str,
    own: Option<NodeId>,
) -> Result<(), ChangeError> {
    let mut others = members.nodes().filter(|(id, _)| Some(**id) != own);
    match others.find(|(_, it)| it.raft_addr == addr) {
        Some((id, _)) => {
            Err(Declined::AddressInUse.because(format!("node {id} has the address {addr}")))
        }
        None => Ok(()),
    }
}

//! Gives an empty node with a name an id, in place of the members that [`place`] chooses.

use std::collections::BTreeMap;

use futures::future::join_all;
use openraft::ChangeMembers;

use super::Members;
use super::placement::{Placement, Seen, place};
use crate::base::{ChangeError, Declined, MembershipError, Newcomer};
use crate::node::formation::is_forming;
use crate::peers::inquiry::{Report, report_of};
use rkv_types::{NodeId, NodeInfo};

impl Members {
    /// Repeating the request gives the same id.
    pub(super) async fn enrol(&self, newcomer: Newcomer) -> Result<NodeId, ChangeError> {
        let members = self.settled_membership().await?;
        let seen = members.nodes().map(|(id, node)| {
            let is_voter = members.voter_ids().any(|voter| voter == *id);
            self.look_at(*id, node, is_voter, &newcomer)
        });
        let seen = join_all(seen).await;
        let ids = expect_place(&newcomer, &seen)?;
        let former: Vec<&Seen<'_>> = seen.iter().filter(|it| ids.contains(&it.id)).collect();
        if let Some(it) = former
            .iter()
            .find(|member| self.node.view().is_reachable(member.id))
        {
            let reason = format!("node {} has answered a moment ago", it.id);
            return Err(Declined::Later.because(reason));
        }
        self.expect_at(&newcomer.raft_addr, &newcomer).await?;
        for it in &former {
            self.remove(it.id, &it.node.raft_addr, false).await?;
            tracing::warn!(
                id = it.id,
                name = newcomer.name,
                "removed a member that has returned without its data"
            );
        }
        let awaits_promotion = former
            .iter()
            .any(|member| member.node.awaits_promotion && !member.is_voter);
        let reserved = seen
            .iter()
            .find(|member| member.node.is_unstarted() && member.has_address);
        let reserved = reserved.map(|member| member.id);
        self.add_newcomer(newcomer, reserved, awaits_promotion)
            .await
    }

    /// Calls a member, unless its answer cannot matter: other learners may be busy with their own start.
    async fn look_at<'a>(
        &self,
        id: NodeId,
        node: &'a NodeInfo,
        is_voter: bool,
        newcomer: &Newcomer,
    ) -> Seen<'a> {
        let is_spelt_alike = node.raft_addr == newcomer.raft_addr;
        let matters = is_voter || is_spelt_alike || *node.name == *newcomer.name;
        let is_silent = node.is_unstarted()
            || (matters
                && id != self.node.local.id
                && self.node.peer_status(id, node).await.is_err());
        // A call also recognises a host name and its IP address, or two addresses of one host.
        let has_address = is_spelt_alike
            || (is_silent && self.expect_at(&node.raft_addr, newcomer).await.is_ok());
        Seen {
            id,
            node,
            is_voter,
            is_silent,
            has_address,
        }
    }

    /// Fails unless the newcomer itself answers at `addr`. A copy of another node's configuration must not replace that node
    /// while it restarts.
    async fn expect_at(&self, addr: &str, newcomer: &Newcomer) -> Result<(), ChangeError> {
        let reason = match report_of(&self.node.local.tls, addr).await {
            Ok(Report::Enrolling(instance)) if instance == newcomer.instance => return Ok(()),
            Ok(_) => format!("another node answers at {addr}"),
            Err(reason) => reason,
        };
        Err(Declined::Later.because(format!("the leader cannot call this node: {reason}")))
    }

    /// Adds a learner, or gives it the place that was `reserved` for its address.
    async fn add_newcomer(
        &self,
        newcomer: Newcomer,
        reserved: Option<NodeId>,
        awaits_promotion: bool,
    ) -> Result<NodeId, ChangeError> {
        let _guard = self.node.begin_change().await?;
        let before = self.settled_membership().await?;
        if let Some((id, _)) = before
            .nodes()
            .find(|(_, it)| it.instance == newcomer.instance)
        {
            return Ok(*id);
        }
        if before.nodes().any(|(_, it)| *it.name == *newcomer.name) {
            return Err(MembershipError::Busy.into());
        }
        let mut node = NodeInfo {
            raft_addr: newcomer.raft_addr,
            http_addr: newcomer.http_addr,
            instance: newcomer.instance,
            name: newcomer.name.into(),
            awaits_promotion,
            is_forming: is_forming(before.membership()),
            ..NodeInfo::default()
        };
        let Some(id) = reserved else {
            return self.add_with_new_id(&before, node).await;
        };
        let place = before.get_node(&id).filter(|node| node.is_unstarted());
        node.awaits_promotion = place.ok_or(MembershipError::Busy)?.awaits_promotion;
        let nodes = BTreeMap::from([(id, node)]);
        self.change(&before, ChangeMembers::SetNodes(nodes)).await?;
        Ok(id)
    }
}

/// The members that the newcomer replaces. The advice never has the operator stop a member, because the leader cannot
/// refuse that. It does refuse a removal that would cost the majority.
fn expect_place(newcomer: &Newcomer, seen: &[Seen<'_>]) -> Result<Vec<NodeId>, ChangeError> {
    let name = &newcomer.name;
    let removal = |id: NodeId| {
        format!(
            "If node {id} is gone for good, run `rkv node rm {id}` or `etcdctl member remove {id:x}`"
        )
    };
    match place(newcomer, seen) {
        Placement::Replace(ids) => Ok(ids),
        Placement::NameInUse(id) => Err(Declined::NameInUse.because(format!(
            "{name} is node {id}, which still answers: give this node a --name that no running member has. To move \
             {name} to this host, first run `rkv node rm {id}`"
        ))),
        Placement::AddressInUse(id) => Err(Declined::Later.because(format!(
            "node {id} has the address of this node, and does not answer: start it at its new address. {}",
            removal(id)
        ))),
        Placement::Unlisted(id) => Err(Declined::Later.because(format!(
            "node {id} does not answer, and is not in --initial-cluster of this node, so one more voter could cost the \
             majority: start it. {}",
            removal(id)
        ))),
    }
}

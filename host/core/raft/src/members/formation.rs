//! Ends the [formation](crate::node::formation) of a new cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, Membership};

use super::Members;
use crate::base::MembershipError;
use crate::node::formation::{has_all_voters, is_forming};
use rkv_types::config::InitialCluster;
use rkv_types::{NodeId, NodeInfo};

const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The members without their marks, if the formation can end now.
pub(crate) fn formed(
    members: &Membership<NodeId, NodeInfo>,
    listed: &InitialCluster,
) -> Option<BTreeMap<NodeId, NodeInfo>> {
    let cleared = members.nodes().map(|(id, node)| {
        let node = NodeInfo {
            is_forming: false,
            ..node.clone()
        };
        (*id, node)
    });
    (is_forming(members) && has_all_voters(members, listed)).then(|| cleared.collect())
}

impl Members {
    /// Lets the cluster accept writes as soon as this node leads and all listed nodes vote.
    pub(crate) async fn watch_formation(self) {
        let Some(listed) = &self.node.local.listed else {
            return;
        };
        // The server metrics change rarely, so an established cluster wakes this task rarely.
        let mut server = self.node.raft.server_metrics();
        loop {
            let view = self.node.view();
            if view.is_leader()
                && formed(view.membership(), listed).is_some()
                && let Err(error) = self.end_formation(listed).await
            {
                tracing::debug!(%error, "the cluster does not accept writes yet");
            }
            let is_waiting = is_forming(server.borrow_watched().membership_config.membership());
            if !is_waiting && server.changed().await.is_err() {
                return;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    async fn end_formation(&self, listed: &InitialCluster) -> Result<(), MembershipError> {
        let _guard = self.node.begin_change().await?;
        let before = self.settled_membership().await?;
        if let Some(nodes) = formed(before.membership(), listed) {
            self.change(&before, ChangeMembers::SetNodes(nodes)).await?;
            tracing::info!("all listed nodes vote, so the cluster accepts writes");
        }
        Ok(())
    }
}

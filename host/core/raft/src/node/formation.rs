//! A new cluster of listed nodes accepts no write until all of them vote.
//!
//! A cluster begins with one voter, whose disk would have the only copy of a write. So the founder, or `rkvd restore`, sets
//! [`NodeInfo::is_forming`], and each new member inherits that mark. The marks are in the log, and thus survive restarts and
//! elections. The leader clears them once, before the first write, so no later list or removal can block the cluster again.

use std::time::Duration;

use openraft::Membership;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use super::RaftNode;
use crate::base::{ClusterView, ProposeError};
use rkv_types::config::InitialCluster;
use rkv_types::{NodeId, NodeInfo};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

tokio::task_local! {
    /// Set within [`RaftNode::as_founder`].
    static FOUNDER: ();
}

/// Whether the cluster with these members has not accepted a write yet.
pub(crate) fn is_forming(members: &Membership<NodeId, NodeInfo>) -> bool {
    members.nodes().any(|(_, node)| node.is_forming)
}

/// Whether a forming cluster has as many voters as the list promises.
pub(crate) fn has_all_voters(
    members: &Membership<NodeId, NodeInfo>,
    listed: &InitialCluster,
) -> bool {
    members.voter_ids().count() >= listed.nodes.len()
}

impl RaftNode {
    /// Whether the cluster still refuses writes, because it is new and waits for the votes of its listed nodes.
    pub fn is_forming(&self) -> bool {
        // Borrow the metrics instead of copying them, because every write calls this function.
        self.local.listed.is_some() && {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            is_forming(metrics.membership_config.membership())
        }
    }

    /// Whether this node is the only voter, and the membership does not have its name and addresses yet, as after
    /// `rkvd restore`. New members would be told the wrong ones.
    pub fn has_outdated_entry(&self, view: &ClusterView) -> bool {
        let (local, members) = (&self.local, view.membership());
        members.voter_ids().eq([local.id])
            && members.get_node(&local.id).is_some_and(|own| {
                let listed = (&*own.name, &own.raft_addr, &own.http_addr);
                listed != (local.name(), &local.raft_addr, &local.http_addr)
                    && !own.describes(&local.info())
            })
    }

    /// While [`Self::is_forming`], a message with the missing nodes and the way out.
    pub fn why_forming(&self) -> Option<String> {
        let listed = self.local.listed.as_ref().filter(|_| self.is_forming())?;
        let view = self.view();
        let members = view.membership();
        let votes = |name: &str| {
            let mut voters = members.voter_ids().filter_map(|id| members.get_node(&id));
            voters.any(|node| *node.name == *name)
        };
        let names = listed.nodes.keys().map(String::as_str);
        let missing: Vec<&str> = names.filter(|name| !votes(name)).collect();
        if missing.is_empty() {
            return Some("the cluster is new, and is about to accept writes: try again".to_owned());
        }
        Some(format!(
            "the cluster is new, and accepts writes once all listed nodes vote. It waits for {}: start each, or read its \
             log. To go on without a node, remove it from --initial-cluster of the other nodes, and restart them",
            missing.join(", ")
        ))
    }

    /// Runs `setup`, whose proposals do not wait for the other nodes. They can join only a cluster that has a module.
    pub async fn as_founder<T>(setup: impl Future<Output = T>) -> T {
        FOUNDER.scope((), setup).await
    }

    /// Waits on the leader until the cluster accepts writes. Leaves a quarter of `timeout` for the write or the refusal.
    pub async fn wait_formed(&self, timeout: Duration) -> Result<(), ProposeError> {
        if !self.is_forming() || FOUNDER.try_with(|_| ()).is_ok() {
            return Ok(());
        }
        let deadline = Instant::now() + timeout / 4 * 3;
        while let Some(reason) = self.why_forming() {
            self.expect_leader()?;
            self.expect_no_rival().map_err(ProposeError::Rejected)?;
            if Instant::now() >= deadline {
                return Err(ProposeError::Forming(reason));
            }
            // Boxed, so that the timer does not enlarge the future of every write.
            Box::pin(tokio::time::sleep(POLL_INTERVAL)).await;
        }
        Ok(())
    }
}

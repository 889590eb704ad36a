//! Connections on which a node passes requests of its clients on to the leader.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use rkv_net::stream::NetStream;
use rkv_types::NodeId;

use super::RaftNode;
use crate::base::AskError;
use crate::peers::{Lane, Target, dial};

/// Most requests to the leader end sooner, and so never watch openraft's metrics, which change with every entry.
const PATIENCE: Duration = Duration::from_millis(200);

impl RaftNode {
    /// Connects to the HTTP interface of the leader. `None` if this node leads, if there is no leader, or if it cannot be
    /// reached.
    pub async fn connect_to_leader(&self) -> Option<(NodeId, NetStream)> {
        let view = self.view();
        let (leader, node) = view
            .leader()
            .filter(|(leader, _)| *leader != self.local.id)?;
        let target = Target::of(leader, node);
        match dial(&self.local, &target, Lane::Http).await {
            // Nothing follows the welcome until the leader has got a request.
            Ok((connection, _)) => Some((leader, connection.into_inner())),
            Err(error) => {
                tracing::debug!(leader, %error, "a request cannot be passed on");
                self.suspect(leader);
                None
            }
        }
    }

    /// A connection to another member for one HTTP request.
    ///
    /// # Errors
    /// If there is no such member, or it does not answer.
    pub async fn connect_to(&self, id: NodeId) -> Result<NetStream, AskError> {
        let member = self.view().membership().get_node(&id).cloned();
        let target = Target::of(id, &member.ok_or(AskError::NoMember(id))?);
        let dialed = dial(&self.local, &target, Lane::Http).await;
        let (connection, _) = dialed.map_err(|error| AskError::NoAnswer(id, error.to_string()))?;
        Ok(connection.into_inner())
    }

    /// Waits until the current leader's id satisfies `condition`, or this node is shut down.
    pub async fn wait_for_leader(&self, condition: impl Fn(Option<NodeId>) -> bool) {
        let mut metrics = self.raft.metrics();
        while !condition(metrics.borrow_watched().current_leader) {
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// Waits until another node has replaced `leader`, or this node is shut down.
    pub async fn wait_for_successor(&self, leader: NodeId) {
        let is_other = |current: Option<NodeId>| current.is_some_and(|id| id != leader);
        self.wait_for_leader(is_other).await;
    }

    /// As [`Self::wait_for_successor`], alongside a request to `leader`. A leader whose host is frozen or cut off closes
    /// no connection, so the request would otherwise wait for its whole timeout.
    pub(crate) async fn wait_replaced(&self, leader: NodeId) {
        tokio::time::sleep(PATIENCE).await;
        self.suspect(leader);
        self.wait_for_successor(leader).await;
    }
}

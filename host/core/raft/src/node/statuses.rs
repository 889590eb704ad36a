//! Asks the members for their status. A layer above composes the status of this node.

use std::fmt::Debug;
use std::sync::Weak;
use std::time::Duration;

use futures::future::join_all;
use rkv_types::{NodeId, NodeInfo, clock};

use super::RaftNode;
use crate::base::{ClusterStatus, NodeStatus, Receiving};

/// How long a peer may take to report its time. A login waits for the answer.
const TIME_DEADLINE: Duration = Duration::from_millis(300);

/// Composes the status of this node.
pub trait OwnStatus: Debug + Send + Sync {
    /// The status at this moment.
    fn own_status(&self) -> NodeStatus;
}

impl RaftNode {
    /// Sets the source of this node's status. Only the first call has an effect.
    pub fn set_own_status(&self, source: Weak<impl OwnStatus + 'static>) {
        self.own_status.get_or_init(|| source);
    }

    /// `None` while the node starts or stops.
    pub(crate) fn own_status(&self) -> Option<NodeStatus> {
        Some(self.own_status.get()?.upgrade()?.own_status())
    }

    /// The progress of the snapshot that this node is receiving, if any.
    pub fn receiving(&self) -> Option<Receiving> {
        *self.receiving.lock()
    }

    /// The status of a member, or `None` if the member does not answer.
    pub async fn member_status(&self, id: NodeId, member: &NodeInfo) -> Option<NodeStatus> {
        if id == self.local.id {
            self.own_status()
        } else {
            self.peer_status(id, member).await.ok()
        }
    }

    /// The status of every member.
    pub async fn member_statuses(&self) -> Vec<ClusterStatus> {
        let view = self.view();
        let ask = view.membership().nodes().map(async |(id, member)| {
            let stats = self.member_status(*id, member).await;
            ClusterStatus {
                id: *id,
                reachable: stats.is_some(),
                stats,
            }
        });
        join_all(ask).await
    }

    /// The time that the wall clocks of a majority of the voters have reached, in ms since 1970.
    /// `None` if too few voters answer.
    pub async fn time_of_majority(&self) -> Option<u64> {
        let view = self.view();
        let voters = view.voters();
        let ask = voters.iter().map(async |id| {
            if *id == self.local.id {
                return Some(clock::now_ms());
            }
            let asked = self.member_status(*id, view.membership().get_node(id)?);
            tokio::time::timeout(TIME_DEADLINE, asked)
                .await
                .ok()??
                .time_ms
        });
        let mut times = join_all(ask).await;
        times.sort_unstable();
        times.into_iter().rev().nth(voters.len() / 2)?
    }
}

//! Transferring leadership to another voter: on request, before the leader is removed, when its state is
//! wrong, when it makes no progress, and at shutdown.
//!
//! openraft cannot cancel a transfer. From its start the leader accepts no writes and sends no heartbeats,
//! and an election follows whatever the target does. So unless it is urgent, a transfer starts only once the
//! target has answered and has nearly all of the log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use openraft::type_config::alias::InstantOf;
use tokio::time::Instant;

use crate::base::{Leadership, MembershipError, ProposeError};
use crate::node::RaftNode;
use rkv_types::NodeId;
use rkv_wire::TypeConfig;

/// A target that lacks at most this many entries gets them within milliseconds.
const MAX_MISSING_ENTRIES: u64 = 100;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Transfers leadership.
#[derive(Debug, Clone)]
pub struct LeadershipTransfer {
    pub(crate) node: Arc<RaftNode>,
}

impl LeadershipTransfer {
    /// Makes voter `to` the leader. Succeeds if it leads already.
    pub async fn transfer_to(&self, to: NodeId) -> Result<Leadership, MembershipError> {
        let _guard = self.node.begin_change().await?;
        let view = self.node.view();
        if !view.has_quorum() {
            return Err(ProposeError::NoQuorum.into());
        }
        if to == self.node.local.id {
            let term = view.metrics.current_term;
            return Ok(Leadership { leader: to, term });
        }
        self.expect_fit(to).await?;
        self.transfer_and_wait(to).await
    }

    /// Transfers leadership to the first of `targets` that can lead, or returns why the last one
    /// cannot. The caller must have the guard of [`RaftNode::begin_change`].
    pub(crate) async fn transfer_to_any(
        &self,
        targets: &[NodeId],
    ) -> Result<Leadership, MembershipError> {
        let mut error = MembershipError::Unfit("no other node votes".to_owned());
        for target in targets {
            match self.expect_fit(*target).await {
                Ok(()) => return self.transfer_and_wait(*target).await,
                Err(unfit) => error = unfit,
            }
        }
        Err(error)
    }

    /// If this node leads, transfers leadership to the voter that is probably best, without asking it first.
    pub async fn transfer_now(&self, deadline: Duration) {
        let view = self.node.view();
        if view.is_leader()
            && let Some(target) = view.transfer_targets().first()
            && let Err(error) = self.transfer(*target, deadline).await
        {
            tracing::warn!(target_node = target, %error, "the leadership transfer failed");
        }
    }

    /// Steps down if this leader has lost its quorum but still reaches a voter. As long as that
    /// voter hears from this leader, it refuses to vote for other nodes that might form a quorum
    /// with it.
    pub(super) async fn step_down_without_quorum(&self) {
        let view = self.node.view();
        let target = view.transfer_targets().first().copied();
        // The quorum may have come back just now.
        if !view.has_quorum() && target.is_some_and(|target| view.is_reachable(target)) {
            tracing::warn!("this leader has lost its quorum and steps down");
            self.transfer_now(self.node.quorum_deadline).await;
        }
    }

    /// Hands over to a voter that would make more progress. If `to` lacks entries that cannot be sent, the voters elect a
    /// leader after their timeout, because the heartbeats end.
    pub(super) async fn step_down_for(&self, to: NodeId) {
        let disk_wait_ms = self.node.progress().disk.as_millis() as u64;
        tracing::warn!(
            to,
            disk_wait_ms,
            "this leader hands over, because writes wait for its disk or for its connections to a majority"
        );
        if let Err(error) = self.transfer(to, self.node.quorum_deadline).await {
            tracing::info!(to, %error, "the handover is not confirmed");
        }
    }

    /// Returns which of `peers` answer this leader. Only answers to messages sent after this call count, so
    /// that a node that has just died is not taken for alive.
    pub(super) async fn answering(&self, peers: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let since = InstantOf::<TypeConfig>::now();
        if self.node.raft.trigger().heartbeat().await.is_err() {
            return BTreeSet::new();
        }
        loop {
            let view = self.node.view();
            let answers = |id: &&NodeId| view.acked(**id).is_some_and(|sent| sent >= since);
            let answering: BTreeSet<NodeId> = peers.iter().filter(answers).copied().collect();
            if answering.len() == peers.len() || since.elapsed() >= self.node.quorum_deadline {
                return answering;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks that a node could take over leadership now.
    async fn expect_fit(&self, id: NodeId) -> Result<(), MembershipError> {
        let unfit = |reason: String| MembershipError::Unfit(format!("node {id} {reason}"));
        let view = self.node.view();
        let node = view.membership().get_node(&id);
        let node = node.ok_or(MembershipError::Unknown(id))?;
        if !view.voters().contains(&id) {
            return Err(unfit(
                "is a learner, and only a voter can lead: POST /nodes promotes it".to_owned(),
            ));
        }
        if self.answering(&BTreeSet::from([id])).await.is_empty() {
            return Err(unfit("does not answer".to_owned()));
        }
        let status = self.node.peer_status(id, node).await;
        let status = status.map_err(|error| unfit(format!("does not answer: {error}")))?;
        if let Some(reason) = status.stopped.or(status.fsm.quarantine) {
            return Err(unfit(format!("is not healthy: {reason}")));
        }
        let deadline = Instant::now() + self.node.request_timeout;
        loop {
            let view = self.node.view();
            let last = view.metrics.last_log_index.unwrap_or(0);
            let missing = last.saturating_sub(view.matched(id).unwrap_or(0));
            if missing <= MAX_MISSING_ENTRIES {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(unfit(format!("is {missing} entries behind the log")));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Transfers leadership to a node that is fit for it, and waits until the new leader accepts writes.
    async fn transfer_and_wait(&self, to: NodeId) -> Result<Leadership, MembershipError> {
        let now = self.transfer(to, self.node.request_timeout).await?;
        self.wait_until_it_leads(now).await;
        if now.leader == to {
            return Ok(now);
        }
        match self.node.not_leader() {
            error @ ProposeError::NotLeader { .. } => Err(error.into()),
            _ => Err(MembershipError::Unfit(format!(
                "node {to} did not win the election; node {} still leads",
                self.node.local.id
            ))),
        }
    }

    /// Waits until the new leader accepts writes. Its followers hear of it slightly earlier: openraft sends
    /// the first messages of a new leader before it publishes the leadership on that node.
    async fn wait_until_it_leads(&self, now: Leadership) {
        let deadline = Instant::now() + self.node.quorum_deadline;
        while Instant::now() < deadline {
            let view = self.node.view();
            let Some((id, node)) = view.leader() else {
                return;
            };
            if id != now.leader || id == self.node.local.id {
                return;
            }
            match self.node.peer_status(id, node).await {
                Ok(status) if status.leader != Some(id) => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                // The new leader was elected, even if it does not answer this call.
                _ => return,
            }
        }
    }

    /// Starts a transfer and waits for the next leader, which may be another node than `to`.
    async fn transfer(
        &self,
        to: NodeId,
        deadline: Duration,
    ) -> Result<Leadership, MembershipError> {
        if self.node.view().has_quorum() {
            self.node.note_own_leadership();
        }
        let mut metrics = self.node.raft.metrics();
        let before = metrics.borrow_watched().current_term;
        let unknown = |error: String| MembershipError::from(ProposeError::Unknown(error));
        let started = self.node.raft.trigger().transfer_leader(to).await;
        started.map_err(|error| unknown(error.to_string()))?;
        let next_leader = async {
            loop {
                let (leader, term) = {
                    let metrics = metrics.borrow_watched();
                    (metrics.current_leader, metrics.current_term)
                };
                if let Some(leader) = leader
                    && term > before
                {
                    return Ok::<_, MembershipError>(Leadership { leader, term });
                }
                let changed = metrics.changed().await;
                changed.map_err(|_| unknown("this node is shutting down".to_owned()))?;
            }
        };
        let next_leader = tokio::time::timeout(deadline, next_leader).await;
        let now = next_leader.map_err(|_| {
            unknown(format!(
                "node {to} was told to lead, and this node has not heard of a new leader within \
                 {deadline:?}: GET /servers shows the leader"
            ))
        })??;
        // The new term proves that a leader is alive.
        self.node.note_leader_contact();
        tracing::info!(
            to,
            leader = now.leader,
            term = now.term,
            "leadership was transferred"
        );
        Ok(now)
    }
}

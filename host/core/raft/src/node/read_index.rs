//! Read indexes (Raft thesis, section 6.4).
//!
//! A read index is a log index such that a state which has applied it contains every write acknowledged
//! before the index was requested. The leader uses its commit index, but must first confirm that no later
//! leader has been elected. openraft does that with heartbeats to all voters. This module first tries a
//! cheaper way, and leaves it to openraft if that fails: it asks just enough voters for a majority whether
//! the newest vote on their disk is still the one for this leader.
//!
//! Why that is enough. The leader `L` of term `T`
//!
//! 1. reads its own committed vote for `T`,
//! 2. gets an index `i` from openraft: its commit index, but at least that of `L`'s first entry in `T`,
//! 3. then learns from enough voters for a majority with `L` that their newest vote is the one for `L` in `T`.
//!
//! The votes of a node only grow, and are on disk before they are given. So when step 3 began, no node of
//! this majority had voted in a later term. A leader of a later term needs the vote of one of them, so there
//! was none, and every write acknowledged until then was committed in term `T` or earlier. Writes of `T` that
//! were acknowledged before step 2 were committed by `L`, at indexes up to `i`. Committed writes of earlier
//! terms are in `L`'s log before its first entry in `T`, so also before `i`.
//!
//! - Step 1 comes first because `L` may lose its leadership and win a later term in between. Step 3 would
//!   otherwise confirm the later term for an index of the earlier one.
//! - A follower that asks for a read index sends its newest vote, and that vote counts in step 3. So with three
//!   voters, the leader asks nobody. The follower reads its vote before steps 1 and 2, but after the reads that
//!   will use the index began. At the moment of that reading, no node of the majority had voted in a later term,
//!   and the argument holds for that moment. If `i` is from a later term of `L`, it also covers all of `T`.
//! - Voters change one at a time, and a change begins after the one before it is committed. The majorities of
//!   successive configurations overlap. In a joint configuration this way is not used.
//! - A node that has lost its disk has forgotten its votes. Its data directory has another instance id, so
//!   peers refuse the connection. A node whose directory was set back stops: see [`crate::node::set_back`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ForwardToLeader, LinearizableReadError, RaftError};
use openraft::{LinearizerOption, ReadPolicy};

use super::RaftNode;
use super::set_back::Directory;
use crate::peers::{CallError, ControlLane, ControlRequest, ControlResponse};
use rkv_machine::QueryError;
use rkv_types::{LogIndex, NodeId, failpoint};
use rkv_wire::{TypeConfig, Vote};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::oneshot::error::RecvError;

/// How long a voter may take to confirm its vote, in addition to the round trips. After that openraft asks all voters.
const VOTE_CHECK_TIME: Duration = Duration::from_millis(20);

/// The round trips of a vote check on a new connection: TCP, TLS, the handshake and the request.
const VOTE_CHECK_ROUND_TRIPS: u32 = 4;

/// How long after a read a node expects another one.
const READER_PAUSE: Duration = Duration::from_secs(1);

/// Why a query was not answered. Queries change nothing and can always be repeated.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReadError {
    /// No leader is known.
    #[error("no leader is known to this node")]
    NoLeader,
    /// The leader could not confirm that it still leads.
    #[error("{0}")]
    NoQuorum(String),
    /// Getting the read index, or applying the log up to it, took too long.
    #[error("this node could not confirm within {0:?} that its state is up to date")]
    Deadline(Duration),
    /// Too many queries wait on this node.
    #[error("too many queries are waiting on this node")]
    Overloaded,
    /// This node was removed from its cluster.
    #[error("{0}")]
    Removed(String),
    /// The node has stopped.
    #[error("this node has stopped: {0}")]
    Stopped(String),
    /// The state of this node is wrong or missing. Other nodes may answer.
    #[error("this node's state is quarantined: {0}")]
    Quarantined(String),
    /// No module is active yet.
    #[error("no state machine module is active yet")]
    NoModule,
    /// The state machine restores its state, or applies the log again. Other nodes may answer.
    #[error("the state machine is loading its state on this node")]
    Loading,
    /// The module refused the query.
    #[error("the module refused the query: {} (code {})", .0.message, .0.code)]
    Refused(rkv_types::Failure),
    /// The query trapped. The state was not affected.
    #[error("the query failed: {}", .0.explained())]
    Trapped(rkv_types::TrapKind),
}

impl From<QueryError> for ReadError {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::Stopped(reason) => Self::Stopped(reason),
            QueryError::Quarantined(reason) => Self::Quarantined(reason),
            QueryError::NoModule => Self::NoModule,
            QueryError::Refused(failure) => Self::Refused(failure),
            QueryError::Trapped(kind) => Self::Trapped(kind),
        }
    }
}

impl<T> From<TrySendError<T>> for ReadError {
    fn from(error: TrySendError<T>) -> Self {
        match error {
            TrySendError::Full(_) => Self::Overloaded,
            TrySendError::Closed(_) => Self::Stopped(SHUTTING_DOWN.to_owned()),
        }
    }
}

impl From<RecvError> for ReadError {
    fn from(_: RecvError) -> Self {
        Self::Stopped(SHUTTING_DOWN.to_owned())
    }
}

/// The reason that is reported when a request queue is closed.
const SHUTTING_DOWN: &str = "it is shutting down";

/// Why a node has no read index of its own.
#[derive(Debug, thiserror::Error)]
enum LeaderError {
    #[error("this node does not lead")]
    NotLeader(Box<ForwardToLeader<TypeConfig>>),
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl RaftNode {
    /// Gets a read index: from this node if it leads, otherwise from the leader.
    pub(crate) async fn read_index(&self) -> Result<LogIndex, ReadError> {
        if let Some(removal) = self.removal() {
            return Err(ReadError::Removed(removal));
        }
        *self.last_read.lock() = Some(Instant::now());
        let index = async {
            while let Some(leader) = self.lane_to_leader() {
                tokio::select! {
                    index = self.ask_for_read_index(&leader) => return index,
                    () = self.wait_replaced(leader.target().id) => {}
                }
            }
            match self.own_read_index(None).await {
                Err(LeaderError::NotLeader(forward)) => {
                    let known = forward.leader_id.zip(forward.leader_node.as_ref());
                    let (id, node) = known.ok_or(ReadError::NoLeader)?;
                    let leader = self.network.control(id, node);
                    self.ask_for_read_index(&leader).await
                }
                Err(LeaderError::Read(error)) => Err(error),
                Ok(index) => Ok(index),
            }
        };
        let index = tokio::time::timeout(self.request_timeout, index).await;
        index.unwrap_or(Err(ReadError::Deadline(self.request_timeout)))
    }

    /// Whether this node has needed a read index within [`READER_PAUSE`].
    pub(crate) fn has_read_lately(&self) -> bool {
        let last_read = *self.last_read.lock();
        last_read.is_some_and(|time| time.elapsed() < READER_PAUSE)
    }

    /// Gets a read index, and waits until `applied` has reached it. Each step may take the request timeout.
    pub(crate) async fn reach_read_index<F: Future<Output = ()>>(
        &self,
        applied: impl FnOnce(LogIndex) -> F,
    ) -> Result<(), ReadError> {
        let applied = applied(self.read_index().await?);
        let applied = tokio::time::timeout(self.request_timeout, applied).await;
        applied.map_err(|_| ReadError::Deadline(self.request_timeout))
    }

    /// Gets a read index for the node `from`, if this node leads. `vote` is the vote that came with the request.
    pub(crate) async fn read_index_for(
        &self,
        from: NodeId,
        vote: Option<Vote>,
    ) -> Result<LogIndex, ReadError> {
        let asking = vote.map(|vote| (from, vote));
        let index = self.own_read_index(asking).await;
        index.map_err(|error| match error {
            LeaderError::NotLeader(_) => ReadError::NoLeader,
            LeaderError::Read(error) => error,
        })
    }

    async fn own_read_index(
        &self,
        asking: Option<(NodeId, Vote)>,
    ) -> Result<LogIndex, LeaderError> {
        if failpoint::is_armed("read-not-confirmed") {
            let view = self.view();
            if let (true, Some(applied)) = (view.is_leader(), view.metrics.last_applied) {
                return Ok(applied.index);
            }
        }
        let own = self.log.vote();
        let own = own.filter(|vote| vote.committed && vote.leader_id.voted_for == self.local.id);
        if let Some(vote) = own {
            // A cached index is enough here, because `is_confirmed` confirms the leadership.
            let recent = LinearizerOption::new(None, false).with_wait_timeout(Duration::ZERO);
            if let Ok(index) = self.commit_index(recent).await
                && self.is_confirmed(vote, asking).await
            {
                return Ok(index);
            }
        }
        self.commit_index(ReadPolicy::ReadIndex).await
    }

    /// The commit index, if openraft finds that this node leads. `option` tells how recently a majority
    /// must have answered it.
    async fn commit_index(
        &self,
        option: impl Into<LinearizerOption>,
    ) -> Result<LogIndex, LeaderError> {
        match self.raft.get_read_linearizer(option).await {
            Ok(linearizer) => Ok(linearizer.read_log_id().index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(LeaderError::NotLeader(Box::new(forward)))
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(missing))) => {
                let answering: Vec<NodeId> = missing.got.into_iter().collect();
                Err(ReadError::NoQuorum(format!(
                    "the leader cannot reach a quorum: only nodes {answering:?} answer"
                ))
                .into())
            }
            Err(RaftError::Fatal(fatal)) => Err(ReadError::Stopped(fatal.to_string()).into()),
        }
    }

    /// Whether enough voters for a majority with this node say that `vote` is their newest.
    async fn is_confirmed(&self, vote: Vote, asking: Option<(NodeId, Vote)>) -> bool {
        let Some(voters) = self.voters_to_ask(supporter(vote, asking)) else {
            return false;
        };
        let asked = voters.iter().map(|voter| {
            let deadline = voter
                .round_trips
                .deadline(VOTE_CHECK_ROUND_TRIPS, VOTE_CHECK_TIME);
            voter.call(ControlRequest::IsLatest(vote), deadline)
        });
        let confirms = |answer| matches!(answer, Ok(ControlResponse::IsLatest(true)));
        join_all(asked).await.into_iter().all(confirms)
    }

    /// The most recently answering voters that form a majority together with this node and `supporter`. `None` if
    /// this node does not vote, or during a joint configuration.
    fn voters_to_ask(&self, supporter: Option<NodeId>) -> Option<Vec<Arc<ControlLane>>> {
        let view = self.view();
        let membership = view.membership();
        let [voters] = membership.get_joint_config().as_slice() else {
            return None;
        };
        let lane = |id: NodeId| Some(self.network.control(id, membership.get_node(&id)?));
        let remembers_votes =
            |id: &NodeId| lane(*id).is_some_and(|lane| lane.witness.set_back().is_none());
        let supporter = supporter.filter(remembers_votes);
        let missing = missing_for_majority(voters, self.local.id, supporter, |id| view.acked(id))?;
        missing.into_iter().map(lane).collect()
    }

    async fn ask_for_read_index(&self, leader: &ControlLane) -> Result<LogIndex, ReadError> {
        let remembers_votes = *self.directory.borrow() == Directory::Current;
        let vote = self.log.vote().filter(|_| remembers_votes);
        let request = ControlRequest::ReadIndex(vote);
        match leader.call(request, self.request_timeout).await {
            Ok(ControlResponse::ReadIndex(index)) => Ok(index),
            Ok(_) => Err(ReadError::NoQuorum(
                "the leader sent an answer of the wrong kind".to_owned(),
            )),
            Err(CallError::Deadline { deadline, .. }) => Err(ReadError::Deadline(deadline)),
            Err(error) => Err(ReadError::NoQuorum(format!(
                "the leader does not answer, and if it is down, another one is elected soon: {error}"
            ))),
        }
    }

    /// The lane to the leader, if this node is running and follows another node. Cheaper than asking openraft's task.
    pub(super) fn lane_to_leader(&self) -> Option<Arc<ControlLane>> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.current_leader?;
        if id == self.local.id || metrics.running_state.is_err() {
            return None;
        }
        let node = metrics.membership_config.membership().get_node(&id)?;
        Some(self.network.control(id, node))
    }
}

/// The node that asks for a read index, if its vote is for the leader and the term of `own`.
fn supporter(own: Vote, asking: Option<(NodeId, Vote)>) -> Option<NodeId> {
    let (id, vote) = asking?;
    (vote.leader_id == own.leader_id).then_some(id)
}

/// The voters with the highest `rank` that complete a majority with `own` and `supporter`. `None` if `own` does not vote.
fn missing_for_majority<R: Ord>(
    voters: &BTreeSet<NodeId>,
    own: NodeId,
    supporter: Option<NodeId>,
    rank: impl Fn(NodeId) -> R,
) -> Option<Vec<NodeId>> {
    if !voters.contains(&own) {
        return None;
    }
    let mut others: Vec<NodeId> = voters.iter().copied().collect();
    others.retain(|id| *id != own && Some(*id) != supporter);
    others.sort_by_key(|id| std::cmp::Reverse(rank(*id)));
    let confirmed = voters.len() - others.len();
    others.truncate((voters.len() / 2 + 1).saturating_sub(confirmed));
    Some(others)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_confirms_a_read_only_with_a_vote_for_the_same_leader_and_term() {
        let own = Vote::new_committed(5, 1);
        for (term, leader, counted) in [(5, 1, Some(2)), (4, 1, None), (6, 1, None), (5, 3, None)] {
            let vote = Vote::new_committed(term, leader);
            assert_eq!(supporter(own, Some((2, vote))), counted);
        }
    }

    #[test]
    fn a_confirmation_counts_towards_the_read_quorum_only_if_from_another_voter() {
        let missing = |count: NodeId, own: NodeId, supporter: Option<NodeId>| {
            missing_for_majority(&(1..=count).collect(), own, supporter, |id| id)
        };
        assert_eq!(missing(1, 1, None), Some(vec![]));
        assert_eq!(missing(3, 1, None), Some(vec![3]));
        assert_eq!(missing(3, 1, Some(2)), Some(vec![]));
        assert_eq!(missing(3, 1, Some(1)), Some(vec![3]));
        assert_eq!(missing(3, 1, Some(9)), Some(vec![3]));
        assert_eq!(missing(4, 1, Some(4)), Some(vec![3]));
        assert_eq!(missing(5, 1, None), Some(vec![5, 4]));
        assert_eq!(missing(5, 1, Some(5)), Some(vec![4]));
        assert_eq!(missing(3, 9, Some(2)), None);
    }
}

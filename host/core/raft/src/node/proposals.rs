//! Proposes entries, and limits how many proposals are in flight.

use std::time::Duration;

use openraft::errors::{ClientWriteError, RaftError};
use rkv_types::LogIndex;
use rkv_wire::versions::log_version_of;
use rkv_wire::{Content, Proposal, Reply, TypeConfig};
use tokio::sync::SemaphorePermit;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use super::RaftNode;
use super::proposer::Written;
use crate::base::ProposeError;

impl RaftNode {
    /// Proposes an entry and waits until it is applied on this node.
    pub async fn propose(&self, content: impl Into<Content>) -> Result<Reply, ProposeError> {
        let proposed = self.propose_within(content, self.request_timeout).await;
        if matches!(proposed, Err(ProposeError::NoQuorum)) {
            self.recorder.failed_proposals.inc();
        }
        proposed.map(|(_, reply)| reply)
    }

    /// As [`Self::propose`], with a timeout of its own. Also returns the index of the entry.
    pub(crate) async fn propose_within(
        &self,
        content: impl Into<Content>,
        timeout: Duration,
    ) -> Result<(LogIndex, Reply), ProposeError> {
        let content = content.into();
        self.expect_log_version(log_version_of(content.proposal()))?;
        let proposed = self.write(content, timeout).await;
        // The caller may try again after these errors, so it counts the failure when it gives up.
        if let Err(error) = &proposed
            && !matches!(
                error,
                ProposeError::NotLeader { .. } | ProposeError::NoQuorum
            )
        {
            self.recorder.failed_proposals.inc();
        }
        proposed
    }

    pub(crate) async fn write(
        &self,
        content: Content,
        timeout: Duration,
    ) -> Result<(LogIndex, Reply), ProposeError> {
        let _permit = self.begin_proposals(1)?;
        self.outcome(self.proposer.propose(content), timeout).await
    }

    /// Proposes entries in their order, and waits until they are applied. They count as `weight` proposals in flight.
    ///
    /// An error means that nothing was proposed. If there are fewer replies than entries, the others were not proposed.
    pub(crate) async fn write_all(
        &self,
        entries: Vec<Content>,
        weight: usize,
        until: Instant,
    ) -> Result<Vec<Result<(LogIndex, Reply), ProposeError>>, ProposeError> {
        let _permits = self.begin_proposals(weight.min(self.max_in_flight))?;
        let (timeout, mut queued) = (until - Instant::now(), Vec::new());
        let queue = async {
            for content in entries {
                queued.push(self.proposer.enqueue(content).await);
            }
        };
        let _ = timeout_at(until, queue).await;
        let mut replies = Vec::with_capacity(queued.len());
        for applied in queued {
            let written = self.converted(timeout_at(until, applied).await, timeout);
            if written.is_err() {
                self.recorder.failed_proposals.inc();
            }
            replies.push(written);
        }
        Ok(replies)
    }

    /// Fails if too many proposals are in flight, or if no majority has answered lately.
    fn begin_proposals(&self, count: usize) -> Result<SemaphorePermit<'_>, ProposeError> {
        let Ok(permits) = self.in_flight.try_acquire_many(count as u32) else {
            let limit = self.max_in_flight;
            return Err(ProposeError::Overloaded { limit });
        };
        if !self.leading_term().1 {
            return Err(ProposeError::NoQuorum);
        }
        Ok(permits)
    }

    /// Proposes an entry that is appended only if this node has led without interruption since `term`.
    pub async fn propose_in_term(
        &self,
        proposal: Proposal,
        term: u64,
        timeout: Duration,
    ) -> Result<(LogIndex, Reply), ProposeError> {
        if !self.leading_term().1 {
            return Err(ProposeError::NoQuorum);
        }
        let proposed = self.proposer.propose_in_term(proposal.into(), term);
        self.outcome(proposed, timeout).await
    }

    async fn outcome(
        &self,
        proposed: impl Future<Output = Written>,
        timeout: Duration,
    ) -> Result<(LogIndex, Reply), ProposeError> {
        self.converted(tokio::time::timeout(timeout, proposed).await, timeout)
    }

    fn converted(
        &self,
        written: Result<Written, Elapsed>,
        timeout: Duration,
    ) -> Result<(LogIndex, Reply), ProposeError> {
        match written {
            Ok(Ok(written)) => Ok((written.log_id.index, written.data)),
            Ok(Err(error)) => Err(self.write_error(*error)),
            Err(_) => Err(ProposeError::Unknown(format!(
                "no result within {timeout:?}"
            ))),
        }
    }

    pub(crate) fn write_error(
        &self,
        error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
    ) -> ProposeError {
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => self.not_leader(),
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => ProposeError::Unknown(
                "the leader changed before the entry was committed".to_owned(),
            ),
            RaftError::APIError(
                error @ (ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_)),
            ) => ProposeError::Rejected(error.to_string()),
            // openraft stopped while it was processing the proposal, which may be in the log.
            RaftError::Fatal(fatal) => ProposeError::Unknown(fatal.to_string()),
        }
    }

    /// Proposals of this node that are in flight.
    pub fn proposals_pending(&self) -> usize {
        let permits = self.in_flight.available_permits();
        self.max_in_flight.saturating_sub(permits)
    }

    /// Waits until no proposal is in flight, for at most `deadline`. New ones are refused from now on.
    pub async fn finish_proposals(&self, deadline: Duration) {
        let all = u32::try_from(self.max_in_flight).unwrap_or(u32::MAX);
        match tokio::time::timeout(deadline, self.in_flight.acquire_many(all)).await {
            Ok(Ok(permits)) => permits.forget(),
            _ => tracing::warn!(?deadline, "proposals were still in flight at the end"),
        }
    }
}

//! What the leader decides for an activation with `from=snapshot`: where the replay begins, and what it skips.
//!
//! "Voters" are those that are ready for the activation. Another node that lacks the snapshot takes the state of a peer.

use std::collections::BTreeSet;
use std::time::Instant;

use rkv_raft::{NodeStatus, ProposeError, SnapshotTurn};
use rkv_types::{LogIndex, NodeId};

use crate::plan::Aim;
use crate::switches::Target;
use crate::voters::{READY_POLL_INTERVAL, READY_TIMEOUT};
use crate::{Conflict, SwitchError};

/// The most commands that an activation can skip, because a message has a limited number of fields.
const MAX_SKIPPED: usize = 200_000;

impl Target<'_> {
    /// The snapshot to start from: the newest that every voter has. The voters pin it for as long
    /// as `turn` lives. If there is none, they are asked to take one, as the module may have failed
    /// to write one at the last checkpoint.
    pub(crate) async fn base(
        &self,
        aim: &Aim,
        force: bool,
        turn: &SnapshotTurn<'_>,
    ) -> Result<LogIndex, SwitchError> {
        let ask_voters = || self.voters_ready_for(aim, force);
        let mut voters = ask_voters().await?;
        if self.common_snapshot(&voters).is_none() {
            turn.ask().await?;
        }
        let deadline = Instant::now() + READY_TIMEOUT;
        while !self.is_settled(&voters) && Instant::now() < deadline {
            tokio::time::sleep(READY_POLL_INTERVAL).await;
            voters = ask_voters().await?;
        }
        // Fail before pinning: a pin aborts snapshots that are being written, and the next request
        // may need them.
        self.choose(force, &voters).await?;

        let pinned_at = Some(turn.pin().await?);
        let deadline = Instant::now() + self.node.request_timeout;
        loop {
            let voters = ask_voters().await?.into_iter();
            let behind = voters.filter(|voter| voter.applied_index < pinned_at);
            let behind: Vec<NodeId> = behind.map(|voter| voter.id).collect();
            if behind.is_empty() {
                // Ask again: the fields of a status are not read atomically, so the list of
                // snapshots may predate the pin.
                return self.choose(force, &ask_voters().await?).await;
            }
            if Instant::now() >= deadline {
                return Err(SwitchError::NotReady(behind));
            }
            tokio::time::sleep(READY_POLL_INTERVAL).await;
        }
    }

    /// Whether all voters have the leader's newest snapshot. A node that joins gets that one, and would lack an older one.
    fn is_settled(&self, voters: &[NodeStatus]) -> bool {
        let (common, own) = (self.common_snapshot(voters), self.handle.snapshots().pop());
        let due = *self.node.machines.snapshots_due().borrow();
        common.is_some() && common == own && due <= self.node.snapshots.indexes().pop()
    }

    async fn choose(&self, force: bool, voters: &[NodeStatus]) -> Result<LogIndex, SwitchError> {
        match self.common_snapshot(voters) {
            Some(common) => Ok(common),
            None if self.can_replay_all(voters).await => Ok(self.state_begin()),
            None => self.own_snapshot(force),
        }
    }

    /// The newest snapshot that every voter has and that the current state was built from.
    fn common_snapshot(&self, voters: &[NodeStatus]) -> Option<LogIndex> {
        let snapshots = |node: &NodeStatus| {
            let machine = node.machine(self.handle.name());
            machine
                .iter()
                .flat_map(|machine| machine.snapshots.iter().copied())
                .collect::<BTreeSet<_>>()
        };
        let common = voters
            .iter()
            .map(snapshots)
            .reduce(|left, right| &left & &right);
        common?
            .pop_last()
            .filter(|index| *index >= self.state_begin())
    }

    /// Whether the state began empty, and no voter has taken a snapshot of it since. All voters
    /// then still have every command in their logs.
    async fn can_replay_all(&self, voters: &[NodeStatus]) -> bool {
        let since = self.state_begin();
        let has_none = |node: &NodeStatus| {
            let machine = node.machine(self.handle.name());
            machine.is_some_and(|machine| machine.snapshots.iter().all(|index| *index < since))
        };
        voters.iter().all(has_none) && self.handle.left_out_after(since).await.is_ok()
    }

    /// The leader's own snapshot, which needs `force`. Nodes that lack it halt at the activation,
    /// and copy the leader's state.
    fn own_snapshot(&self, force: bool) -> Result<LogIndex, SwitchError> {
        let (since, own) = (self.state_begin(), self.handle.snapshots().pop());
        let own = own.filter(|own| *own >= since);
        match own {
            Some(own) if force => Ok(own),
            _ => Err(Conflict::NoCommonSnapshot {
                since,
                has_leader_one: own.is_some(),
            }
            .into()),
        }
    }

    /// The index at which the current state began. Earlier commands do not belong to this state.
    fn state_begin(&self) -> LogIndex {
        let view = self.handle.view();
        let first = view.history.first().or(view.active.as_deref());
        view.state_since.max(first.map_or(0, |first| first.since))
    }

    /// The commands since `base` that had no effect. The caller must keep further commands from
    /// being proposed until it has proposed the activation.
    pub(crate) async fn left_out_after(
        &self,
        base: LogIndex,
    ) -> Result<Vec<LogIndex>, SwitchError> {
        let term = self.node.term();
        // The checkpoint is applied after every command in the log, even one whose client has
        // stopped waiting.
        self.machine.checkpoints.propose(false).await?;
        let skip = self.handle.left_out_after(base).await?;
        if self.node.term() != term {
            // Another leader may have added commands.
            return Err(ProposeError::NoLeader.into());
        }
        if skip.len() > MAX_SKIPPED {
            return Err(Conflict::TooManyFailures {
                limit: MAX_SKIPPED,
                base,
            }
            .into());
        }
        Ok(skip)
    }
}

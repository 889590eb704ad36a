//! What the leader decides for an activation with `from=snapshot`: where the replay begins, and what it skips.

use std::collections::BTreeSet;
use std::time::Instant;

use rkv_types::LogIndex;
use rkv_wire::versions;

use super::activation::{ActivateRequest, Activations, READY_POLL_INTERVAL, READY_TIMEOUT};
use super::modules::ModuleCallError;
use super::node_status::NodeStatus;
use super::propose_error::ProposeError;

/// Commands that an activation can list. A message has a limited number of fields.
const MAX_SKIPPED: usize = 200_000;

impl Activations {
    /// The snapshot to start from: the newest that every voter has. If there is none, they are asked to take one, as the
    /// module may have failed to write one at the last checkpoint.
    pub(super) async fn base(
        &self,
        request: &ActivateRequest,
        fingerprint: [u8; 32],
        mut voters: Vec<NodeStatus>,
    ) -> Result<LogIndex, ModuleCallError> {
        if self.common_snapshot(&voters).is_none() {
            self.checkpoints.propose(true).await?;
        }
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            let (common, own) = (self.common_snapshot(&voters), self.fsm.snapshots().pop());
            // A node that joins gets the leader's newest snapshot, and would lack an older one.
            let due = *self.node.machines.snapshots_due().borrow();
            let is_settled = common == own && due <= self.node.snapshots.indexes().pop();
            let is_late = Instant::now() >= deadline;
            match common {
                Some(common) if is_settled || is_late => return Ok(common),
                None if is_late && self.can_replay_all(&voters).await => {
                    return Ok(self.state_begin());
                }
                None if is_late => return self.own_snapshot(request, own),
                _ => tokio::time::sleep(READY_POLL_INTERVAL).await,
            }
            voters = self.voters_ready_for(request, fingerprint).await?;
        }
    }

    /// The newest snapshot that every voter has and that the current state was built from.
    fn common_snapshot(&self, voters: &[NodeStatus]) -> Option<LogIndex> {
        let snapshots = |node: &NodeStatus| {
            let fsm = node.machine(self.fsm.name());
            fsm.iter()
                .flat_map(|fsm| fsm.snapshots.iter().copied())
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

    /// Whether the state began empty, and no voter has saved it since. Then all have every command.
    async fn can_replay_all(&self, voters: &[NodeStatus]) -> bool {
        let since = self.state_begin();
        let has_none = |node: &NodeStatus| {
            let fsm = node.machine(self.fsm.name());
            fsm.is_some_and(|fsm| fsm.snapshots.iter().all(|index| *index < since))
        };
        self.node.log_version() >= versions::HAS_PARTS
            && voters.iter().all(has_none)
            && self.fsm.left_out_after(since).await.is_ok()
    }

    /// The leader's own snapshot, by force. The nodes that lack it halt at the activation, and take the leader's state.
    fn own_snapshot(
        &self,
        request: &ActivateRequest,
        own: Option<LogIndex>,
    ) -> Result<LogIndex, ModuleCallError> {
        let since = self.state_begin();
        let own = own.filter(|own| *own >= since && self.node.log_version() >= versions::HAS_PARTS);
        let way_out = match own {
            Some(own) if request.force => return Ok(own),
            Some(_) => {
                "force=true starts from that of the leader, and the other nodes then take its state"
            }
            None => "state=reset&force=true starts with an empty state and loses all writes",
        };
        Err(ModuleCallError::Conflict(format!(
            "every voter must have a snapshot since log index {since}, where the current state began. There is none, \
             and none could be taken now. {way_out}"
        )))
    }

    /// The entry before which the commands do not belong to the present state.
    fn state_begin(&self) -> LogIndex {
        let view = self.fsm.view();
        let first = view.history.first().or(view.active.as_deref());
        view.state_since.max(first.map_or(0, |first| first.since))
    }

    /// The commands since `base` that had no effect. No further ones may be proposed until the activation is.
    pub(super) async fn left_out_after(
        &self,
        base: LogIndex,
    ) -> Result<Vec<LogIndex>, ModuleCallError> {
        let term = self.node.term();
        // Follows every command in the log, also one whose client no longer waits.
        self.checkpoints.propose(false).await?;
        let skip = self.fsm.left_out_after(base).await?;
        if self.node.term() != term {
            // Another leader may have added commands.
            return Err(ProposeError::NoLeader.into());
        }
        if skip.len() > MAX_SKIPPED {
            return Err(ModuleCallError::Conflict(format!(
                "more than {MAX_SKIPPED} commands have failed since the snapshot at log index {base}"
            )));
        }
        Ok(skip)
    }
}

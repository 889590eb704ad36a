//! Checkpoints: log entries at which nodes compare their results, and may take a snapshot of the same state.

use std::sync::Arc;

use super::node::RaftNode;
use super::propose_error::ProposeError;
use rkv_machine::FsmHandle;
use rkv_types::failpoint;
use rkv_wire::versions;
use rkv_wire::{Checkpoint, Proposal};

/// Proposes checkpoints.
#[derive(Debug, Clone)]
pub struct Checkpoints {
    pub(super) node: Arc<RaftNode>,
    pub(super) fsm: FsmHandle,
}

impl Checkpoints {
    /// Proposes a checkpoint with the digests of this node, which the others compare with their own. With
    /// `snapshot`, every node takes a snapshot at the entry.
    pub async fn propose(&self, snapshot: bool) -> Result<(), ProposeError> {
        let is_for_all = snapshot && !self.fsm.name().is_main();
        let is_correct = self.fsm.quarantine().is_none() && !is_for_all;
        let checkpoint = Checkpoint {
            outcomes: self.fsm.view().newest_checkpoint().filter(|_| is_correct),
            state: self.fsm.view().newest_snapshot().filter(|_| is_correct),
            snapshot,
        };
        let proposal = Proposal::Checkpoint(checkpoint);
        // A snapshot is of all state machines.
        let proposal = match is_for_all {
            true => proposal,
            false => self.fsm.addressed(proposal),
        };
        self.node.propose(proposal).await?;
        if failpoint::is_armed("next-entry") {
            self.node.propose(versions::next_entry()).await?;
        }
        Ok(())
    }
}

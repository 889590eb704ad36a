//! Checkpoints: log entries at which nodes compare their results, and may take a snapshot of the same state.

use std::sync::Arc;

use tokio::sync::MutexGuard;

use super::RaftNode;
use crate::base::ProposeError;
use rkv_machine::MachineHandle;
use rkv_types::{LogIndex, failpoint};
use rkv_wire::versions;
use rkv_wire::{Checkpoint, Proposal};

/// Proposes checkpoints.
#[derive(Debug, Clone)]
pub struct Checkpoints {
    pub(crate) node: Arc<RaftNode>,
    pub(crate) handle: MachineHandle,
}

/// The exclusive right on this node to request snapshots. It is exclusive because such a request
/// also releases a pin.
#[derive(Debug)]
pub struct SnapshotTurn<'a> {
    checkpoints: &'a Checkpoints,
    _turn: MutexGuard<'a, ()>,
}

impl SnapshotTurn<'_> {
    /// Makes every node pin the snapshots that it has at the returned index.
    pub async fn pin(&self) -> Result<LogIndex, ProposeError> {
        let node = &self.checkpoints.node;
        let pin = Proposal::Checkpoint(Checkpoint {
            hold: true,
            ..Checkpoint::default()
        });
        let (index, _) = node.propose_within(pin, node.request_timeout).await?;
        Ok(index)
    }

    /// Has every node take a snapshot at the same entry.
    pub async fn ask(&self) -> Result<(), ProposeError> {
        self.checkpoints.append(true).await
    }
}

impl Checkpoints {
    /// Proposes a checkpoint with the digests of this node, which the others compare with their own. With
    /// `snapshot`, every node takes a snapshot at the entry.
    pub async fn propose(&self, snapshot: bool) -> Result<(), ProposeError> {
        match snapshot {
            true => self.snapshot_turn().await.ask().await,
            false => self.append(false).await,
        }
    }

    /// Waits until no other task of this node is requesting or pinning snapshots.
    pub async fn snapshot_turn(&self) -> SnapshotTurn<'_> {
        SnapshotTurn {
            checkpoints: self,
            _turn: self.node.snapshot_turn.lock().await,
        }
    }

    async fn append(&self, snapshot: bool) -> Result<(), ProposeError> {
        let is_for_all = snapshot && !self.handle.name().is_main();
        let is_correct = self.handle.quarantine().is_none() && !is_for_all;
        let checkpoint = Checkpoint {
            outcomes: self
                .handle
                .view()
                .newest_checkpoint()
                .filter(|_| is_correct),
            state: self.handle.view().newest_snapshot().filter(|_| is_correct),
            snapshot,
            hold: false,
        };
        let proposal = Proposal::Checkpoint(checkpoint);
        // A snapshot covers all state machines, so the entry must not be addressed to this machine
        // alone.
        let proposal = match is_for_all {
            true => proposal,
            false => self.handle.addressed(proposal),
        };
        self.node.propose(proposal).await?;
        if failpoint::is_armed("next-entry") {
            self.node.propose(versions::next_entry()).await?;
        }
        Ok(())
    }
}

//! What a node does for one state machine.

mod admission;
mod batch;
mod commands;
mod digest_checker;
mod divergence_count;
mod reads;
mod repairs;
mod slices;
mod steady_clock;
mod ticks;
mod trap_throttle;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::members::LeadershipTransfer;
use crate::node::{Checkpoints, RaftNode, ReadError};
use crate::peers::ForwardPool;
use rkv_machine::MachineHandle;

pub use commands::Commands;
pub use digest_checker::DigestChecker;
pub use reads::Reads;
use repairs::Repairs;

/// A state machine, with the components that exist once per machine.
#[derive(Debug)]
pub struct RaftMachine {
    /// The state machine on this node.
    pub handle: MachineHandle,
    /// Proposes commands.
    pub commands: Commands,
    /// Answers queries.
    pub reads: Reads,
    /// Proposes checkpoints.
    pub checkpoints: Checkpoints,
    /// Finds wrong state.
    pub digest_checker: DigestChecker,
    /// Replaces wrong state.
    pub(crate) repairs: Repairs,
    node: Arc<RaftNode>,
}

/// The components that all state machines of a node share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) node: Arc<RaftNode>,
    pub(crate) leadership: LeadershipTransfer,
    pub(crate) forward_pool: Arc<ForwardPool>,
    /// How long the receiver of a snapshot may make no progress.
    pub(crate) snapshot_deadline: Duration,
}

impl RaftMachine {
    /// Creates the components for the state machine `handle`.
    pub(crate) fn new(shared: &Shared, handle: MachineHandle) -> Self {
        let node = &shared.node;
        let commands = Commands::new(node.clone(), handle.clone(), shared.forward_pool.clone());
        node.tasks.spawn("ticks", commands.clone().send_ticks());
        let checkpoints = Checkpoints {
            node: node.clone(),
            handle: handle.clone(),
        };
        let repairs = Repairs {
            node: node.clone(),
            handle: handle.clone(),
            checkpoints: checkpoints.clone(),
            leadership: shared.leadership.clone(),
            snapshot_deadline: shared.snapshot_deadline,
            finished: watch::Sender::default(),
            must_cover: Arc::default(),
        };
        Self {
            commands,
            node: node.clone(),
            reads: Reads::start(node, handle.clone()),
            digest_checker: DigestChecker {
                node: node.clone(),
                handle: handle.clone(),
                checkpoints: checkpoints.clone(),
                repairs: repairs.clone(),
            },
            handle,
            checkpoints,
            repairs,
        }
    }

    /// Whether the machine's view is up to date. Right after a start or a join, it is
    /// not.
    pub fn is_loaded(&self) -> bool {
        self.node.has_joined() && !self.handle.is_loading()
    }

    /// Waits until the machine is loaded, for at most the request timeout.
    pub async fn wait_loaded(&self) -> Result<(), ReadError> {
        if self.is_loaded() {
            return Ok(());
        }
        let loaded = async {
            self.node.wait_joined().await;
            self.handle.wait_loaded().await;
        };
        // Boxed, so that the timer does not enlarge the future of every call.
        let loaded = Box::pin(tokio::time::timeout(self.node.request_timeout, loaded)).await;
        loaded.map_err(|_| ReadError::Loading)
    }
}

//! Errors of this node's state machine. Never part of the replicated state.

use std::io;

use rkv_map::{MapError, Shortage};
use rkv_state::StateError;
use rkv_storage::StorageError;
use rkv_types::{Crash, LogIndex, ModuleId, TrapKind};
use rkv_wasm::ModuleError;
use rkv_wire::versions;

/// Why this node cannot run the state machine.
#[derive(Debug, thiserror::Error)]
pub enum MachineError {
    /// The module was activated for a different engine than this node has.
    #[error(
        "module {module} was activated for another engine than the WebAssembly engine in this build: run the version \
         of rkvd that the other nodes run"
    )]
    Fingerprint {
        /// The module.
        module: ModuleId,
    },
    /// The cluster uses entries or snapshots that only a newer build can apply.
    #[error(
        "the cluster uses log version {needed}, and this build of rkvd supports versions up to {}: start \
         the version of rkvd that the other nodes run",
        versions::newest_log()
    )]
    OldBuild {
        /// The log version in use.
        needed: u32,
    },
    /// A module that the log or a snapshot refers to is not on disk.
    #[error("module {module} is missing from this node's module store")]
    NoModule {
        /// The module.
        module: ModuleId,
    },
    /// A module that was accepted at its upload cannot be loaded now.
    #[error("cannot load module {module}: {source}")]
    Module {
        /// The module.
        module: ModuleId,
        /// What is wrong with it.
        source: ModuleError,
    },
    /// A failure that may be specific to this node.
    #[error("the state machine failed on this node: {0}")]
    Fault(String),
    /// The module failed while its snapshot was taken.
    #[error("the module failed while its snapshot was taken: {0}")]
    Snapshot(TrapKind),
    /// The data directory has log entries but belongs to no cluster.
    #[error(
        "this data directory has log entries but belongs to no cluster: the node cannot apply the entries without a cluster id"
    )]
    NoCluster,
    /// The process crashed twice while running the same entry.
    #[error(
        "the process of this node crashed twice at log entry {}: the node skips that entry and waits for the \
         state of a node that has applied it", .0.index
    )]
    Crashed(Crash),
    /// The entries up to this one had other outcomes when they were applied again.
    #[error(
        "the module gave other results than before when this node ran the log up to entry {0} again. The results depend on memory that \
         the module's snapshots lack, such as a random generator that the module's runtime seeds. This node copies the state from a node \
         that still has the original state. If there is no such node, activate a corrected module with from=snapshot (`rkv machine \
         activate NAME MODULE --from-snapshot`), and accept that the results of recent commands may change"
    )]
    Changed(LogIndex),
    /// The machine has not yet shown that its replay gives the earlier results.
    #[error(
        "this node has restarted, and cannot verify its state until it has replayed the log up to entry {0}: try again, or ask another node"
    )]
    Unconfirmed(LogIndex),
    /// The state that the module reads from its snapshot answers a query differently than the state that wrote it.
    #[error(
        "module {module} answers a recent query differently after it has read its own snapshot, so the snapshot lacks a part \
         of the state. The machine's log has the query"
    )]
    Incomplete {
        /// The module.
        module: ModuleId,
    },
    /// Reading or writing the disk failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The map of a stored machine is missing or corrupted.
    #[error("the state on this node's disk is damaged: {0}")]
    Damaged(String),
    /// A saved state cannot be read, or a map cannot be written.
    #[error(transparent)]
    Disk(io::Error),
    /// An entry that was applied before is missing from the log.
    #[error("log entry {0} is needed to rebuild the state machine, but is not in the log")]
    MissingEntry(LogIndex),
    /// The module cannot restore the snapshot that it wrote.
    #[error("module {module} cannot restore the snapshot at {path}: {reason}")]
    Restore {
        /// The module.
        module: ModuleId,
        /// The snapshot file.
        path: String,
        /// The module's error.
        reason: String,
    },
    /// The module cannot read the snapshot that it has just written, which was not kept.
    #[error("module {module} cannot read the snapshot that it writes: {reason}")]
    Unreadable {
        /// The module.
        module: ModuleId,
        /// The module's error.
        reason: String,
    },
    /// The rollback state is needed, but missing.
    #[error("the state from before the activation at log index {0} is missing on this node")]
    NoPrevious(LogIndex),
    /// The snapshot that an activation starts from is missing or damaged.
    #[error("the snapshot at log index {0} is needed, but missing or damaged on this node")]
    NoSnapshot(LogIndex),
    /// The disk has no room for a backup, or for a snapshot for a peer.
    #[error(transparent)]
    NoRoom(#[from] Shortage),

    /// The snapshots are pinned, so no snapshot may be added.
    #[error(
        "no new snapshot can be taken now, because an activation with from=snapshot needs the existing snapshots"
    )]
    Pinned,
    /// This node's state must not be used, or does not exist.
    #[error("{0}")]
    Quarantined(String),
    /// The state machine was closed, or a panic interrupted it.
    #[error("the state machine has stopped")]
    Ended,
    /// A state machine cannot go on, so the node must stop.
    #[error("{0}")]
    Stopped(String),
}

impl MachineError {
    /// Whether the node has to stop. After any other error it can follow the log without a state, until it
    /// gets one from a peer, a snapshot or an activation.
    pub(crate) fn is_fatal(&self) -> bool {
        match self {
            Self::NoCluster
            | Self::Storage(_)
            | Self::Disk(_)
            | Self::MissingEntry(_)
            | Self::Ended
            | Self::Stopped(_) => true,
            Self::Fingerprint { .. }
            | Self::OldBuild { .. }
            | Self::NoModule { .. }
            | Self::Module { .. }
            | Self::Fault(_)
            | Self::Damaged(_)
            | Self::Crashed(_)
            | Self::Changed(_)
            | Self::Unconfirmed(_)
            | Self::Incomplete { .. }
            | Self::Restore { .. }
            | Self::Unreadable { .. }
            | Self::NoPrevious(_)
            | Self::NoSnapshot(_)
            | Self::NoRoom(_)
            | Self::Pinned
            | Self::Quarantined(_)
            | Self::Snapshot(_) => false,
        }
    }
}

impl From<StateError> for MachineError {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Disk(error) => Self::Disk(error),
            StateError::Map(error) => error.into(),
            StateError::Changed(index) => Self::Changed(index),
            StateError::Unwritable(kind) => Self::Snapshot(kind),
            StateError::Unreadable(_) | StateError::Node(_) => Self::Fault(error.to_string()),
        }
    }
}

impl From<MapError> for MachineError {
    fn from(error: MapError) -> Self {
        match error {
            MapError::Damaged(reason) => Self::Damaged(reason),
            MapError::Unwritable(_) => Self::Disk(io::Error::other(error)),
        }
    }
}

/// Fails if this build cannot apply entries of the log version `needed`.
pub(crate) fn expect_log_version(needed: u32) -> Result<(), MachineError> {
    if needed > versions::newest_log() {
        return Err(MachineError::OldBuild { needed });
    }
    Ok(())
}

/// Runs `work`, which calls a module, where there is enough stack for that.
pub(crate) fn with_module_stack<T: Send>(
    work: impl FnOnce() -> Result<T, MachineError> + Send,
) -> Result<T, MachineError> {
    let done = rkv_wasm::on_guest_stack(work);
    done.map_err(|error| MachineError::Fault(format!("cannot start a thread: {error}")))?
}

/// Runs `work`, which calls a module and may take long, on another thread.
pub(crate) async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, MachineError> + Send + 'static,
) -> Result<T, MachineError> {
    let done = tokio::task::spawn_blocking(|| with_module_stack(work)).await;
    done.map_err(|panic| MachineError::Fault(panic.to_string()))?
}

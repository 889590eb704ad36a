//! The state machine as openraft drives it.

use std::io;

use futures::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine, Snapshot};
use openraft::type_config::alias::SnapshotOf;
use rkv_storage::{LogStore, SnapshotFile};
use rkv_wire::{Entry, LogId, Proposal, SnapshotMeta, StoredMembership, TypeConfig, proposal_of};

use crate::actor::Applicable;
use crate::machines::Machines;
use crate::snapshot::SnapshotBuilder;
use crate::state::FsmError;

/// Entries and command bytes that are applied in one call. Queries and snapshots run between calls.
const APPLY_BATCH_ENTRIES: usize = 1_024;
const APPLY_BATCH_BYTES: usize = 4 << 20;

/// Implements openraft's state machine.
#[derive(Debug, Clone)]
pub struct StateMachine {
    machines: Machines,
    log: LogStore,
}

impl StateMachine {
    /// The state machines that apply the entries of `log`.
    pub fn new(machines: Machines, log: LogStore) -> Self {
        Self { machines, log }
    }

    async fn apply_batch(&self, entries: Vec<Applicable>) -> io::Result<()> {
        self.machines.apply(entries).await.map_err(stop)
    }
}

/// openraft stops the node after any error of its state machine.
fn stop(error: FsmError) -> io::Error {
    tracing::error!(%error, "the state machine stops this node");
    io::Error::other(error)
}

fn command_bytes(entry: &Entry) -> usize {
    let command = proposal_of(entry).and_then(Proposal::command);
    command.map_or(0, |command| command.bytes.len())
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    /// `None` if the module failed while its snapshot was taken.
    type SnapshotData = Option<SnapshotFile>;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let state = self.machines.main().actor.call(|worker| {
            let host = &worker.executor.machine.host;
            Ok((host.applied, host.cluster.membership.clone()))
        });
        state.await.map_err(stop)
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let mut batch: Vec<Applicable> = Vec::new();
        let mut bytes = 0;
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            bytes += command_bytes(&entry);
            batch.push((entry, responder));
            if batch.len() >= APPLY_BATCH_ENTRIES || bytes >= APPLY_BATCH_BYTES {
                self.apply_batch(std::mem::take(&mut batch)).await?;
                bytes = 0;
            }
        }
        self.apply_batch(batch).await
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder::new(self.machines.clone(), Some(self.log.clone()))
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMeta,
        snapshot: Option<SnapshotFile>,
    ) -> io::Result<()> {
        let Some(snapshot) = snapshot else {
            return Err(io::Error::other("there is no snapshot to install"));
        };
        self.machines.install(snapshot).await.map_err(stop)
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, Self::SnapshotData>>> {
        let store = self.machines.main().snapshots.clone();
        let newest = tokio::task::spawn_blocking(move || store.newest_good()).await?;
        let newest = newest.map_err(|error| stop(error.into()))?;
        Ok(newest.map(|file| Snapshot {
            meta: file.meta().clone(),
            snapshot: Some(file),
        }))
    }
}

//! Implements openraft's state machine traits. An entry that openraft considers applied may still be in a
//! machine's queue.

use std::io;
use std::time::{Duration, Instant};

use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::type_config::alias::SnapshotOf;
use rkv_storage::SnapshotFile;
use rkv_wire::{LogId, SnapshotMeta, StoredMembership, TypeConfig};

use crate::dispatch::{Machines, command_of};
use crate::error::MachineError;
use crate::handle::Responder;
use crate::snapshot::Purpose;

/// The number of entries, and of command bytes, at which a batch is dispatched.
const APPLY_BATCH_ENTRIES: usize = 1_024;
const APPLY_BATCH_BYTES: usize = 4 << 20;

/// The first and the longest pause before a snapshot is tried again on a full disk. Each attempt takes all free space for
/// a moment.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(8);

/// Implements openraft's state machine.
#[derive(Debug, Clone)]
pub struct StateMachine(pub Machines);

impl StateMachine {
    /// Writes a snapshot as soon as the disk has room. A failed attempt leaves nothing behind.
    async fn write_when_possible(&self) -> Result<SnapshotFile, MachineError> {
        let mut pause = FIRST_PAUSE;
        loop {
            match self.0.write_snapshot(Purpose::Keep).await {
                Err(MachineError::Storage(error)) if error.is_out_of_space() => {
                    if pause == FIRST_PAUSE {
                        tracing::error!(%error, "the disk is full: a snapshot is postponed");
                    }
                }
                written => return written,
            }
            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(LONGEST_PAUSE);
        }
    }
}

/// openraft stops the node after any error of its state machine.
fn stop(error: MachineError) -> io::Error {
    tracing::error!(%error, "the state machine stops this node");
    io::Error::other(error)
}

fn snapshot(file: SnapshotFile) -> SnapshotOf<TypeConfig, Option<SnapshotFile>> {
    Snapshot {
        meta: file.meta().clone(),
        snapshot: Some(file),
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    /// `None` if no snapshot could be written.
    type SnapshotData = Option<SnapshotFile>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok(self.0.last_entry().await)
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let entries: Vec<_> = entries.try_collect().await?;
        let mut batch = Vec::with_capacity(entries.len().min(APPLY_BATCH_ENTRIES));
        let mut bytes = 0;
        let end = entries.last().map_or(0, |(last, _)| last.log_id.index + 1);
        let mut pages = self.0.catalog().stores.log.pages(end);
        for (entry, responder) in entries {
            let entry = pages.fill(entry).await?;
            bytes += command_of(&entry).map_or(0, |command| command.bytes.len());
            let responder =
                responder.map(|responder| Box::new(|reply| responder.send(reply)) as Responder);
            batch.push((entry, responder));
            if batch.len() >= APPLY_BATCH_ENTRIES || bytes >= APPLY_BATCH_BYTES {
                self.0
                    .apply(std::mem::take(&mut batch))
                    .await
                    .map_err(stop)?;
                bytes = 0;
            }
        }
        self.0.apply(batch).await.map_err(stop)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMeta,
        snapshot: Option<SnapshotFile>,
    ) -> io::Result<()> {
        let Some(snapshot) = snapshot else {
            return Err(io::Error::other("there is no snapshot to install"));
        };
        self.0.install(snapshot).await.map_err(stop)
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, Self::SnapshotData>>> {
        let store = self.0.catalog().stores.snapshots.clone();
        let newest = tokio::task::spawn_blocking(move || store.newest_good()).await?;
        Ok(newest.map_err(|error| stop(error.into()))?.map(snapshot))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = Option<SnapshotFile>;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, Self::SnapshotData>> {
        let started = Instant::now();
        match self.write_when_possible().await {
            Ok(file) => {
                self.0.main().metrics().wrote_snapshot(started);
                tracing::info!(snapshot = %file.id(), elapsed = ?started.elapsed(), "wrote a snapshot");
                Ok(snapshot(file))
            }
            Err(error) if error.is_fatal() => {
                tracing::error!(%error, "cannot write a snapshot");
                Err(io::Error::other(error))
            }
            // Returning an error would stop the node. Return a snapshot without an index instead: openraft
            // ignores it as outdated, and does not purge the log.
            Err(error) => {
                if !matches!(error, MachineError::Pinned) {
                    tracing::error!(%error, "cannot take a snapshot: the log is not purged");
                }
                Ok(Snapshot {
                    meta: SnapshotMeta::default(),
                    snapshot: None,
                })
            }
        }
    }
}

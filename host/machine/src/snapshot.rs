//! Writes snapshot files, a chunk at a time, while more entries are applied.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use openraft::storage::{RaftSnapshotBuilder, Snapshot};
use openraft::type_config::alias::SnapshotOf;
use rkv_storage::{LogStore, SnapshotFile, SnapshotStore, SnapshotWriter, StorageError};
use rkv_types::failpoint;
use rkv_types::{Mark, ModuleId, StateDigest};
use rkv_wire::Wire;
use rkv_wire::{SnapshotMeta, TypeConfig};
use sha2::{Digest, Sha256};

use crate::backup::Provenance;
use crate::executor::{Frozen, SnapshotRead};
use crate::handle::FsmHandle;
use crate::machines::{Machines, release};
use crate::modules::{PreviousState, Registry, Scope};
use crate::proof::prove;
use crate::state::{ActiveModule, CHUNK_BYTES, FsmError, HostState, Section, write_machine_head};

/// Attempts to write a snapshot. An attempt fails if the module's instance is replaced in the meantime.
const ATTEMPTS: usize = 5;

/// The pause after each chunk, as a multiple of the time that the chunk took. Commands need the same lock and the
/// same disk.
const LONG_PAUSE: u32 = 9;

/// The pause if the snapshot must not take longer.
const SHORT_PAUSE: u32 = 1;

/// Snapshots up to this size are always read back: about a second of work.
const ALWAYS_READ_BYTES: u64 = 64 << 20;

/// What a snapshot is written for.
enum Purpose {
    /// This node keeps it.
    Keep,
    /// A client downloads it.
    Backup(Provenance),
}

/// Writes snapshots.
#[derive(Debug)]
pub struct SnapshotBuilder {
    machines: Machines,
    /// The log, which grows in the meantime. `None` for a backup, because a client waits for that.
    log: Option<LogStore>,
}

impl Machines {
    /// Writes the present state to a temporary file, which is deleted when the last reader closes it.
    ///
    /// # Errors
    /// If this node has no usable state, or its disk fails.
    pub async fn backup(&self, provenance: Provenance) -> Result<SnapshotFile, FsmError> {
        let builder = SnapshotBuilder::new(self.clone(), None);
        builder.build(&Purpose::Backup(provenance)).await
    }
}

impl SnapshotBuilder {
    pub(crate) fn new(machines: Machines, log: Option<LogStore>) -> Self {
        Self { machines, log }
    }

    /// Writes a snapshot of the last checkpoint that asked for one, or of the present state.
    ///
    /// # Errors
    /// If this node has no usable state, or its disk fails.
    pub async fn write_kept(&self) -> Result<SnapshotFile, FsmError> {
        self.build(&Purpose::Keep).await
    }

    async fn build(&self, purpose: &Purpose) -> Result<SnapshotFile, FsmError> {
        for _ in 0..ATTEMPTS {
            match self.try_build(purpose).await {
                Ok(Some(file)) => return Ok(file),
                Ok(None) => {}
                // A machine was removed in the meantime, or all of them take the states of another snapshot.
                Err(FsmError::Ended) if self.machines.are_alive().await => {}
                Err(error) => return Err(error),
            }
        }
        Err(FsmError::Fault(format!(
            "the state was replaced {ATTEMPTS} times during a snapshot"
        )))
    }

    /// `None` if a state was replaced in the meantime.
    async fn try_build(&self, purpose: &Purpose) -> Result<Option<SnapshotFile>, FsmError> {
        let frozen = self.machines.freeze(matches!(purpose, Purpose::Keep));
        let mut frozen = frozen.await?;
        let written = self.write(&mut frozen, purpose).await;
        release(&frozen).await?;
        written
    }

    /// Writes frozen states to a file, the main one first. `None` if one was replaced in the meantime.
    async fn write(
        &self,
        frozen: &mut [(FsmHandle, Frozen)],
        purpose: &Purpose,
    ) -> Result<Option<SnapshotFile>, FsmError> {
        let provenance = match purpose {
            Purpose::Keep => None,
            Purpose::Backup(provenance) => Some(provenance.to_wire()),
        };
        let mut begun = None;
        let mut digests = Vec::with_capacity(frozen.len());
        for (fsm, frozen) in frozen.iter_mut() {
            let (store, registry) = (fsm.kept.clone(), fsm.registry().clone());
            let (host, provenance) = (frozen.host.clone(), provenance.clone());
            let previous = std::mem::replace(&mut frozen.previous, PreviousState::Missing);
            let scope = fsm.scope.clone();
            let begin = move || {
                let mut writer = match begun {
                    None => begin_file(&host, provenance.as_deref(), &store, &registry)?,
                    Some(writer) => writer,
                };
                write_head(&mut writer, &scope, &host)?;
                write_previous(&mut writer, &scope, previous, &store)?;
                Ok(writer)
            };
            let writer = blocking(begin).await?;
            match self.write_state(writer, fsm, frozen).await? {
                None => return Ok(None),
                Some((writer, digest)) => {
                    digests.push(digest);
                    begun = Some(writer);
                }
            }
        }
        let Some(mut writer) = begun else {
            return Ok(None);
        };
        if matches!(purpose, Purpose::Keep) {
            for (fsm, frozen) in frozen.iter() {
                if let Some(active) = frozen.host.fsm.active.clone() {
                    writer = read_back(writer, fsm, active).await?;
                }
            }
        }
        let file = match blocking(move || writer.finish()).await {
            // A repair has replaced the state after its last chunk was read.
            Err(FsmError::Storage(StorageError::Superseded)) => return Ok(None),
            finished => finished?,
        };
        if matches!(purpose, Purpose::Keep) {
            for ((fsm, frozen), digest) in frozen.iter().zip(digests) {
                let Some(index) = frozen.host.applied.map(|id| id.index) else {
                    continue;
                };
                let views = &fsm.actor.published.views;
                views.send_modify(|view| Arc::make_mut(view).add_snapshot(Mark { index, digest }));
            }
        }
        Ok(Some(file))
    }

    /// Writes the module's part of a frozen state. `None` if the state was replaced in the meantime.
    async fn write_state(
        &self,
        mut writer: SnapshotWriter,
        fsm: &FsmHandle,
        frozen: &Frozen,
    ) -> Result<Option<(SnapshotWriter, StateDigest)>, FsmError> {
        let index = frozen.host.applied.map(|id| id.index);
        let mut state = Sha256::new();
        loop {
            if let Some(quarantine) = fsm.quarantine() {
                return Err(fsm.blame(FsmError::Quarantined(quarantine.reason)));
            }
            let (started, applied) = (Instant::now(), fsm.view().applied);
            let read = fsm.actor.call(|worker| worker.read_frozen(frozen.ticket));
            let chunk = match read.await.map_err(|error| fsm.blame(error))? {
                SnapshotRead::Superseded => return Ok(None),
                SnapshotRead::Chunk(chunk) if chunk.is_empty() => break,
                SnapshotRead::Chunk(chunk) => chunk,
            };
            let (log, scope) = (self.log.clone(), fsm.scope.clone());
            let grown;
            (writer, state, grown) = blocking(move || {
                state.update(&chunk);
                writer.write_chunk(&scope.section(&Section::State(&chunk)))?;
                let grown = log.map(|log| log.bytes_after(index)).transpose()?;
                Ok((writer, state, grown))
            })
            .await?;
            if fsm.view().applied != applied {
                let pauses = pause_factor(grown, writer.content_bytes());
                tokio::time::sleep(started.elapsed() * pauses).await;
            }
        }
        Ok(Some((writer, StateDigest(state.finalize().into()))))
    }
}

/// Lets the module read its part of the file, before the log before it can be purged. Large files are read only once
/// for each activation.
async fn read_back(
    mut writer: SnapshotWriter,
    fsm: &FsmHandle,
    active: Arc<ActiveModule>,
) -> Result<SnapshotWriter, FsmError> {
    let views = &fsm.actor.published.views;
    let since = active.since;
    let is_proven = views.borrow().proven_since == Some(since);
    let is_large = writer.content_bytes() > ALWAYS_READ_BYTES;
    // Tests need what a build has written that did not read its snapshots.
    if (is_large && is_proven) || failpoint::is_armed("snapshots-unread") {
        return Ok(writer);
    }
    let (registry, scope) = (fsm.registry().clone(), fsm.scope.clone());
    let read = blocking(move || {
        let file = writer.complete()?;
        Ok((prove(&registry, &active, (&file, &scope)), writer))
    });
    let (proven, writer) = read.await?;
    views.send_modify(|view| {
        let view = Arc::make_mut(view);
        view.snapshot_fault = proven.as_ref().err().map(ToString::to_string);
        view.proven_since = proven.is_ok().then_some(since);
    });
    proven.map(|()| writer)
}

/// Begins a snapshot file with everything that belongs to the cluster and to the main machine, except the states.
fn begin_file(
    host: &HostState,
    provenance: Option<&[u8]>,
    store: &SnapshotStore,
    registry: &Registry,
) -> Result<SnapshotWriter, StorageError> {
    let meta = SnapshotMeta {
        last_log_id: host.applied,
        last_membership: host.cluster.membership.clone(),
    };
    let mut writer = match provenance {
        None => store.begin(meta, host.to_wire())?,
        Some(provenance) => {
            let mut writer = store.begin_temporary(meta, host.to_wire())?;
            writer.write_chunk(&Section::Provenance(provenance).encode())?;
            writer
        }
    };
    for module in host.cluster.modules.keys() {
        write_module(&mut writer, registry, *module)?;
    }
    for (module, bytes) in &host.cluster.uploads {
        for piece in bytes.chunks(CHUNK_BYTES as usize) {
            writer.write_chunk(&Section::Upload(*module, piece).encode())?;
        }
    }
    Ok(writer)
}

/// Writes the host's part of a machine beside the main one.
fn write_head(
    writer: &mut SnapshotWriter,
    scope: &Scope,
    host: &HostState,
) -> Result<(), StorageError> {
    if *scope != Scope::Main {
        for piece in write_machine_head(host).chunks(CHUNK_BYTES as usize) {
            writer.write_chunk(&scope.section(&Section::Head(piece)))?;
        }
    }
    Ok(())
}

/// Writes the state from before the last activation. Waits for it if that is still being written.
fn write_previous(
    writer: &mut SnapshotWriter,
    scope: &Scope,
    previous: PreviousState,
    store: &SnapshotStore,
) -> Result<(), StorageError> {
    let previous = previous.file(store)?;
    for chunk in previous.iter().flat_map(SnapshotFile::chunks) {
        writer.write_chunk(&scope.section(&Section::Previous(&chunk?)))?;
    }
    Ok(())
}

fn write_module(
    writer: &mut SnapshotWriter,
    registry: &Registry,
    module: ModuleId,
) -> Result<(), StorageError> {
    let bytes = registry
        .bytes(module)?
        .ok_or_else(|| StorageError::Refused(format!("module {module} is not on disk")))?;
    for piece in bytes.chunks(CHUNK_BYTES as usize) {
        writer.write_chunk(&Section::Module(module, piece).encode())?;
    }
    Ok(())
}

/// The pause after a chunk, as a multiple of the time that it took. `grown` is the size of the log after the
/// snapshot's entry, `written` that of the snapshot so far. If the log grows faster than the snapshot, long pauses
/// would let it grow without bound.
fn pause_factor(grown: Option<u64>, written: u64) -> u32 {
    match grown {
        Some(grown) if grown < written => LONG_PAUSE,
        _ => SHORT_PAUSE,
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, FsmError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => Ok(done?),
        Err(panic) => Err(FsmError::Fault(panic.to_string())),
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = Option<SnapshotFile>;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, Self::SnapshotData>> {
        let started = Instant::now();
        match self.write_kept().await {
            Ok(file) => {
                self.machines.main().metrics().wrote_snapshot(started);
                tracing::info!(snapshot = %file.id(), elapsed = ?started.elapsed(), "wrote a snapshot");
                Ok(Snapshot {
                    meta: file.meta().clone(),
                    snapshot: Some(file),
                })
            }
            Err(error) if error.is_fatal() => {
                tracing::error!(%error, "cannot write a snapshot");
                Err(io::Error::other(error))
            }
            // An error would stop the node. openraft ignores a snapshot without an index, as it has newer ones,
            // and does not purge the log.
            Err(error) => {
                tracing::error!(%error, "cannot take a snapshot: the log is not purged");
                Ok(Snapshot {
                    meta: SnapshotMeta::default(),
                    snapshot: None,
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_are_short_if_the_log_grows_faster_or_a_client_waits() {
        assert_eq!(pause_factor(Some(99), 100), LONG_PAUSE);
        assert_eq!(pause_factor(Some(100), 100), SHORT_PAUSE);
        assert_eq!(pause_factor(None, 100), SHORT_PAUSE);
    }
}

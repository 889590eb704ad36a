//! Restoring the state from a snapshot file.

use rkv_storage::{SnapshotFile, SnapshotStore, SnapshotWriter, StorageError};
use rkv_types::{Description, Failure, ModuleId};
use rkv_wasm::{Fault, Instance};
use rkv_wire::versions;

use super::parts::MachineParts;
use super::scope::Scope;
use crate::state::{ActiveModule, FsmError, HostState, Section, read_head, read_machine_head};

/// The state in a snapshot file.
pub(crate) struct Restored {
    pub(crate) host: HostState,
    /// `None` without a module. An error is why this node cannot run the module.
    pub(crate) instance: Result<Option<Instance>, FsmError>,
}

impl Restored {
    pub(crate) fn empty() -> Self {
        Self {
            host: HostState::default(),
            instance: Ok(None),
        }
    }
}

/// Reads a snapshot file into a new instance. Also stores the modules and the previous state that the file
/// contains.
pub(crate) fn restore_snapshot(
    parts: &MachineParts,
    file: &SnapshotFile,
) -> Result<Restored, FsmError> {
    let mut host = read_host(file, &parts.scope)?;
    let mut module = PartialModule::default();
    let mut previous = missing_previous(&parts.kept, &host)?;
    let mut first_of_state = None;
    let mut chunks = chunks_of(file, &parts.scope);
    for chunk in chunks.by_ref() {
        let chunk = chunk?;
        match Section::decode(&chunk).ok_or_else(|| unknown_section(file))? {
            Section::Module(id, bytes) => module.add(parts, id, bytes)?,
            Section::Upload(id, bytes) => {
                host.cluster
                    .uploads
                    .entry(id)
                    .or_default()
                    .extend_from_slice(bytes);
            }
            Section::Previous(bytes) => {
                if let Some(previous) = &mut previous {
                    previous.write_chunk(bytes)?;
                }
            }
            Section::Provenance(_) | Section::Head(_) | Section::Machine(..) => {}
            // The last section: the rest of the file goes straight into the instance.
            Section::State(bytes) => {
                first_of_state = Some(Ok(bytes.to_vec()));
                break;
            }
        }
    }
    module.finish(parts)?;
    if let (Some(writer), Some(previous)) = (previous, &host.fsm.previous) {
        // A node that did not have the previous state writes snapshots without it.
        if writer.content_bytes() == previous.bytes {
            writer.finish()?;
        }
    }
    let state = first_of_state
        .into_iter()
        .chain(chunks.filter_map(bytes_of_state));
    match restore_active(parts, &host, file, state) {
        Err(error) if error.is_fatal() => Err(error),
        instance => Ok(Restored { host, instance }),
    }
}

fn restore_active(
    parts: &MachineParts,
    host: &HostState,
    file: &SnapshotFile,
    state: impl Iterator<Item = Result<Vec<u8>, StorageError>>,
) -> Result<Option<Instance>, FsmError> {
    if host.cluster.log_version > versions::newest_log() {
        let needed = host.cluster.log_version;
        return Err(FsmError::OldBuild { needed });
    }
    let Some(active) = host.fsm.active.as_deref() else {
        return Ok(None);
    };
    let instance = parts.instantiate_active(active)?;
    let mut instance = instance.map_err(|fault| cannot_restore(active, file, fault.to_string()))?;
    restore_instance(&mut instance, &active.description, state)?
        .map_err(|failure| cannot_restore(active, file, failure.message))?;
    Ok(Some(instance))
}

/// The host's part of a machine's state in a snapshot file. A machine that was added later has none.
pub(crate) fn read_host(file: &SnapshotFile, scope: &Scope) -> Result<HostState, FsmError> {
    let main = read_head(file)?;
    let Scope::Named { name, since } = scope else {
        return Ok(main);
    };
    let mut head = Vec::new();
    if main.cluster.machines.get(name) == Some(since) {
        for chunk in chunks_of(file, scope) {
            match Section::decode(&chunk?) {
                Some(Section::Head(bytes)) => head.extend_from_slice(bytes),
                _ => break,
            }
        }
    }
    // Earlier builds listed a machine without its state if it was removed before the file was written. Its removal
    // follows in the log.
    if head.is_empty() {
        return Ok(HostState {
            applied: main.applied,
            cluster: main.cluster.for_new_machine(),
            ..HostState::default()
        });
    }
    let damaged = |reason: String| StorageError::Damaged {
        what: file.path().display().to_string(),
        reason,
    };
    let host = read_machine_head(head.into(), main);
    Ok(host.map_err(|error| damaged(error.to_string()))?)
}

/// The chunks of a snapshot file that belong to a machine.
fn chunks_of(
    file: &SnapshotFile,
    scope: &Scope,
) -> impl Iterator<Item = Result<Vec<u8>, StorageError>> {
    let machine = match scope {
        Scope::Main => None,
        Scope::Named { since, .. } => Some(*since),
    };
    file.chunks().filter_map(move |chunk| {
        let chunk = match chunk {
            Ok(chunk) => chunk,
            Err(error) => return Some(Err(error)),
        };
        let of = match Section::decode(&chunk) {
            Some(Section::Machine(since, own)) => Some((since, own.to_vec())),
            _ => None,
        };
        match (machine, of) {
            (None, None) => Some(Ok(chunk)),
            (Some(machine), Some((since, own))) if machine == since => Some(Ok(own)),
            _ => None,
        }
    })
}

/// The snapshot of a machine's module in a snapshot file.
pub(crate) fn state_chunks(
    file: &SnapshotFile,
    scope: &Scope,
) -> impl Iterator<Item = Result<Vec<u8>, StorageError>> {
    chunks_of(file, scope).filter_map(bytes_of_state)
}

fn bytes_of_state(chunk: Result<Vec<u8>, StorageError>) -> Option<Result<Vec<u8>, StorageError>> {
    match chunk {
        Ok(chunk) => match Section::decode(&chunk) {
            Some(Section::State(bytes)) => Some(Ok(bytes.to_vec())),
            _ => None,
        },
        Err(error) => Some(Err(error)),
    }
}

/// Restores a saved state into an instance. The inner error is the module's own failure, which is the same on
/// every node.
pub(crate) fn restore_instance(
    instance: &mut Instance,
    saved: &Description,
    chunks: impl Iterator<Item = Result<Vec<u8>, StorageError>>,
) -> Result<Result<(), Failure>, FsmError> {
    let restore = match instance.begin_restore(saved) {
        Ok(restore) => restore,
        Err(fault) => return module_failure(fault).map(Err),
    };
    for chunk in chunks {
        if let Err(failure) = outcome(instance.restore_chunk(&restore, &chunk?))? {
            return Ok(Err(failure));
        }
    }
    outcome(instance.finish_restore(restore))
}

/// Flattens what a restoring instance returned: both a refusal and a trap are the module's failure.
pub(super) fn outcome(
    restored: Result<Result<(), Failure>, Fault>,
) -> Result<Result<(), Failure>, FsmError> {
    match restored {
        Ok(restored) => Ok(restored),
        Err(fault) => module_failure(fault).map(Err),
    }
}

/// Classifies a fault in a new instance: the module's own failure, which is the same on every node, or an
/// error of this node.
///
/// The text is part of the digest that nodes compare, so it must not change.
pub(crate) fn module_failure(fault: Fault) -> Result<Failure, FsmError> {
    match fault {
        Fault::Trap(_) | Fault::Memory => Ok(Failure {
            code: 0,
            message: fault.to_string(),
        }),
        Fault::Node(_) | Fault::Poisoned => Err(FsmError::Fault(fault.to_string())),
    }
}

/// A writer for the previous state, unless this node has that already.
fn missing_previous(
    snapshots: &SnapshotStore,
    host: &HostState,
) -> Result<Option<SnapshotWriter>, FsmError> {
    match &host.fsm.previous {
        Some(previous) if snapshots.previous(previous.until)?.is_none() => {
            Ok(Some(snapshots.begin_previous(previous.until)?))
        }
        _ => Ok(None),
    }
}

fn cannot_restore(active: &ActiveModule, file: &SnapshotFile, reason: String) -> FsmError {
    FsmError::Restore {
        module: active.module,
        path: file.path().display().to_string(),
        reason,
    }
}

fn unknown_section(file: &SnapshotFile) -> StorageError {
    StorageError::Damaged {
        what: file.path().display().to_string(),
        reason: "it has an unknown section".to_owned(),
    }
}

/// A module whose chunks are being read.
#[derive(Default)]
struct PartialModule {
    module: Option<ModuleId>,
    bytes: Vec<u8>,
}

impl PartialModule {
    fn add(
        &mut self,
        parts: &MachineParts,
        module: ModuleId,
        bytes: &[u8],
    ) -> Result<(), FsmError> {
        if self.module != Some(module) {
            self.finish(parts)?;
            self.module = Some(module);
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn finish(&mut self, parts: &MachineParts) -> Result<(), FsmError> {
        if !self.bytes.is_empty() {
            parts.registry.put(&self.bytes)?;
            self.bytes.clear();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use rkv_storage::DataDir;
    use rkv_wire::{SnapshotMeta, Wire};

    use super::*;

    #[test]
    fn a_machine_that_a_snapshot_lists_without_a_state_has_no_module() {
        let temp = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(&DataDir::open(temp.path()).unwrap()).unwrap();
        let (name, since) = ("removed".parse().unwrap(), 7);
        let mut main = HostState::default();
        main.cluster.add_machine(&name, since).unwrap();
        let writer = store.begin(SnapshotMeta::default(), main.to_wire());
        let file = writer.unwrap().finish().unwrap();
        let host = read_host(&file, &Scope::Named { name, since }).unwrap();
        assert!(host.fsm.active.is_none());
    }
}

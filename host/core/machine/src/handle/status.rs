//! The status of a state machine, for `/stats`. Also sent to peers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use rkv_state::ActiveCalls;
use rkv_types::{Crash, LogIndex, Mark, ModuleId};
use serde::{Deserialize, Serialize};

use super::MachineHandle;
use super::view::View;

/// The status of a state machine on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MachineStatus {
    /// The active module.
    pub module: Option<ModuleId>,
    /// The name of the active module.
    pub name: Option<String>,
    /// The version of the active module.
    pub version: Option<String>,
    /// The log index of the module's activation.
    pub since: Option<LogIndex>,
    /// The linear memory that the module uses, in bytes.
    pub memory_bytes: u64,
    /// The module's memory limit in bytes.
    pub memory_limit_bytes: u64,
    /// Memory that this node has for a module, in bytes.
    pub memory_available_bytes: u64,
    /// The status of the map, for a stored machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub map: Option<MapStatus>,
    /// Whether the machine is still restoring its state, and serves nothing yet.
    pub loading: bool,
    /// Commands applied since this process started.
    pub commands: u64,
    /// Batches of entries applied since this process started.
    pub batches: u64,
    /// Commands that trapped since this process started.
    pub traps: u64,
    /// Queries answered since this process started.
    pub queries: u64,
    /// The calls of the active module.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active_calls: Option<ActiveCalls>,
    /// The digest of all outcomes at the last applied entry. That entry may be for another machine, so that idle nodes
    /// report the same index regardless of how they batched the log.
    pub digest: Option<Mark>,
    /// The sha256 of the module's part of the newest snapshot, if this process wrote it.
    pub state_digest: Option<Mark>,
    /// Why this node serves no queries and commands for the machine. `None` if it serves them.
    pub quarantine: Option<String>,
    /// The entry that this node skips because its process crashed there twice.
    pub crashed_at: Option<Crash>,
    /// Problems with the module that do not prevent it from serving commands.
    pub warnings: Vec<String>,
    /// How often this node's state was replaced by a snapshot of a peer.
    pub repairs: u64,
    /// The log indexes at which this node's snapshots have a state of the machine.
    pub snapshots: Vec<LogIndex>,
    /// The activation that this node can roll back.
    pub previous: Option<LogIndex>,
    /// The kept states whose data this node lacks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_states: Vec<LogIndex>,
    /// Whether the machine was removed, and exists only for its kept states.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
    /// The modules that are compiled.
    pub ready: Vec<ModuleId>,
    /// The modules that are being compiled.
    pub compiling: Vec<ModuleId>,
    /// The modules that this node could not compile, with the reason.
    pub failed: BTreeMap<ModuleId, String>,
    /// Identifies everything in this node's engine that results depend on.
    pub fingerprint: ModuleId,
}

/// The status of a stored machine's map.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MapStatus {
    /// The number of pairs.
    pub pairs: u64,
    /// The bytes that count towards the quota.
    pub used_bytes: u64,
    /// The quota in bytes.
    pub quota_bytes: u64,
    /// The size of the rollback state in bytes, if the map contains one.
    pub previous_bytes: Option<u64>,
    /// The disk space of the map's file on this node, in bytes.
    pub file_bytes: u64,
    /// The memory used by flush points that are not yet written to the file, in bytes.
    pub unflushed_bytes: u64,
    /// Whether a flush waits for room on the disk.
    pub waits_for_room: bool,
    /// Flushes since this process opened the file.
    pub flushes: u64,
    /// Scrubs that have found no damage since this process opened the file.
    pub scrubs: u64,
}

impl MapStatus {
    /// `None` for a memory machine.
    pub fn of(view: &View) -> Option<Self> {
        let map = view.usage.map?;
        let file = view.file.as_ref().map(|file| file.usage());
        let file = file.unwrap_or_default();
        Some(Self {
            pairs: map.pairs,
            used_bytes: map.used_bytes,
            quota_bytes: view.room().1,
            previous_bytes: map.rollback_bytes,
            file_bytes: file.file_bytes,
            unflushed_bytes: file.waiting_bytes,
            waits_for_room: file.waits_for_room,
            flushes: file.flushes,
            scrubs: file.scrubs,
        })
    }
}

impl MachineStatus {
    /// The current status of a state machine.
    pub fn of(handle: &MachineHandle) -> Self {
        // Read the applied index before the view, so that the view reflects all of this machine's entries up to that
        // index.
        let (completed, loading) = (handle.applied(), handle.is_loading());
        let (view, counters) = (handle.view(), &handle.0.published.counters);
        let registry = handle.registry();
        let (compiling, failed) = registry.unready();
        let active = view.active.as_deref();
        let quarantine = view.quarantine();
        let previous = view
            .previous
            .as_ref()
            .filter(|kept| !view.missing.contains(&kept.until));
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Self {
            module: active.map(|active| active.module),
            name: active.map(|active| active.description.name.clone()),
            version: active.map(|active| active.description.version.clone()),
            since: active.map(|active| active.since),
            memory_bytes: view.usage.memory_bytes,
            memory_limit_bytes: active.map_or(0, |active| active.limits.memory_bytes),
            memory_available_bytes: registry.memory().each,
            map: MapStatus::of(&view),
            loading,
            commands: count(&counters.commands),
            batches: count(&counters.batches),
            traps: count(&counters.traps),
            queries: count(&counters.queries),
            active_calls: view.calls.as_ref().map(|calls| calls.of_active()),
            digest: completed.max(view.applied).map(|index| Mark {
                index,
                digest: view.digest,
            }),
            state_digest: view.newest_snapshot(),
            quarantine: quarantine.map(|quarantine| quarantine.reason.clone()),
            crashed_at: quarantine.and_then(|quarantine| quarantine.crash),
            warnings: view.warnings(),
            repairs: count(&counters.repairs),
            snapshots: handle.snapshots(),
            previous: previous.map(|previous| previous.until),
            missing_states: view.missing.clone(),
            removed: view.is_removed(),
            ready: registry.ready(),
            compiling,
            failed,
            fingerprint: ModuleId(registry.fingerprint()),
        }
    }
}

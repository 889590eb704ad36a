//! The uploaded modules. Uploads and removals go through the log, so they need the leader.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use rkv_machine::{KeptState, MachineError, MachineHandle, Operation, Rejection};
use rkv_raft::{ProposeError, RaftNode};
use rkv_types::{Description, ModuleId};
use rkv_wire::versions::RULES_LOG;
use rkv_wire::{MODULE_CHUNK_BYTES, Proposal, Reply, Rule};
use tokio::sync::{RwLock, Semaphore};

use crate::{Conflict, Refused, Relation, SwitchError, Switches};

/// The most uploads that are compiled at once. With two, a small module does not wait for a large one.
const MAX_COMPILATIONS: usize = 2;

/// The rules that come with a node: their names and their modules.
pub(crate) type ReadyRules = &'static [(&'static str, &'static [u8])];

/// An uploaded module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ModuleInfo {
    /// The module's SHA-256.
    pub module: ModuleId,
    /// The module's size in bytes.
    pub size: u64,
    /// The module's description of itself; `None` while this node compiles the module.
    pub description: Option<Description>,
    /// Milliseconds spent compiling and checking the module; `None` if this request did not compile
    /// it.
    pub compile_ms: Option<u64>,
}

/// Manages the uploaded modules.
#[derive(Debug, Clone)]
pub struct Modules {
    /// The store that is bundled with this node. It is passed in, so that cargo can build it while it builds the server.
    pub bundled: Bytes,
    pub(crate) bundled_id: ModuleId,
    /// The rules that come with this node, by name.
    pub ready_rules: ReadyRules,
    node: Arc<RaftNode>,
    /// The machine `main`.
    handle: MachineHandle,
    /// Locked during an upload, so that the chunks of two uploads do not interleave.
    uploads: Arc<tokio::sync::Mutex<()>>,
    compilers: Arc<Semaphore>,
    /// Locked while a module is removed.
    pub(crate) removals: Arc<RwLock<()>>,
}

impl Modules {
    pub(crate) fn new(node: &Arc<RaftNode>, bundled: Bytes, ready_rules: ReadyRules) -> Self {
        Self {
            bundled_id: rkv_storage::module_id(&bundled),
            bundled,
            ready_rules,
            node: Arc::clone(node),
            handle: node.machines.main().clone(),
            uploads: Arc::default(),
            compilers: Arc::new(Semaphore::new(MAX_COMPILATIONS)),
            removals: Arc::default(),
        }
    }

    /// Checks on this node that `bytes` are a valid module.
    pub async fn check(&self, bytes: Bytes) -> Result<ModuleInfo, SwitchError> {
        let registry = self.handle.registry().clone();
        let _compiler = self.compilers.acquire().await;
        let started = Instant::now();
        let checked = tokio::task::spawn_blocking(move || registry.check(&bytes)).await;
        let checked = checked.map_err(|panic| SwitchError::Invalid(panic.to_string()))?;
        let module = checked.map_err(|error| SwitchError::Invalid(error.to_string()))?;
        if module.needs_log_version_13() {
            self.node.expect_log_version(RULES_LOG)?;
        }
        Ok(ModuleInfo {
            module: module.id(),
            size: module.size() as u64,
            description: Some(module.description().clone()),
            compile_ms: Some(u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX)),
        })
    }

    /// Distributes a module to every node. Also returns whether it was new.
    pub async fn upload(&self, bytes: Bytes) -> Result<(ModuleInfo, bool), SwitchError> {
        self.node.expect_leader()?;
        let is_new = !self
            .node
            .cluster()
            .modules
            .contains_key(&rkv_storage::module_id(&bytes));
        // Before the check, which stores the module's native code.
        if is_new && bytes.len() as u64 <= self.handle.registry().max_bytes() {
            let size = bytes.len() as u64;
            self.node.expect_room(Operation::Upload { size }).await?;
        }
        let info = self.check(bytes.clone()).await?;
        let module = info.module;
        let _guard = self.uploads.lock().await;
        if self.node.cluster().modules.contains_key(&module) {
            return Ok((info, false));
        }
        // Propose one chunk at a time, so that writes and heartbeats are not delayed.
        let offsets = (0..).step_by(MODULE_CHUNK_BYTES);
        for (piece, offset) in bytes.chunks(MODULE_CHUNK_BYTES).zip(offsets) {
            let chunk = Proposal::ModuleChunk {
                module,
                offset,
                bytes: bytes.slice_ref(piece),
            };
            (self
                .node
                .wait_for_log_room(piece.len(), || self.node.request_timeout))
            .await?;
            carry_out(&self.node, chunk).await?;
        }
        let size = info.size;
        carry_out(&self.node, Proposal::ModuleCommit { module, size }).await?;
        Ok((info, true))
    }

    /// Like [`Self::upload`], for a module that comes with this node, and so needs no check if the cluster has it.
    pub async fn upload_once(&self, bytes: &'static [u8]) -> Result<ModuleId, SwitchError> {
        let module = rkv_storage::module_id(bytes);
        if self.expect_uploaded(module).is_err() {
            self.upload(bytes.into()).await?;
        }
        Ok(module)
    }

    async fn remove(&self, module: ModuleId) -> Result<(), SwitchError> {
        self.node.expect_leader()?;
        self.expect_uploaded(module)?;
        let _removal = self.removals.write().await;
        for machine in self.node.machines.all() {
            self.node.wait_for_machine(&machine).await?;
            let (view, machine) = (machine.view(), machine.name().clone());
            let kept = view.kept().find(|kept| kept.active.module == module);
            let is_only_reason = |kept: &&KeptState| {
                kept.is_protected() && view.active.is_none() || !view.needs(module)
            };
            if let Some(id) = kept.filter(is_only_reason).map(|kept| kept.until) {
                return Err(Conflict::ModuleIsKept {
                    module,
                    machine,
                    id,
                }
                .into());
            }
            if view.needs(module) {
                return Err(Conflict::ModuleInUse { module, machine }.into());
            }
            let needs_module = |rule: &&Rule| {
                rule.current
                    .iter()
                    .chain(&rule.previous)
                    .chain(&rule.outgoing)
                    .any(|version| version.module_id() == module)
            };
            if let Some(rule) = view.key_rules().find(needs_module) {
                return Err(Conflict::ModuleOfRule {
                    module,
                    rule: rule.name.clone(),
                }
                .into());
            }
            if view.quarantine().is_some() {
                return Err(Conflict::ModuleMayBeInUse { module, machine }.into());
            }
        }
        carry_out(&self.node, Proposal::RemoveModule { module }).await
    }

    /// The uploaded modules.
    pub fn list(&self) -> Vec<ModuleInfo> {
        let registry = self.handle.registry();
        let info = |(&module, &size)| ModuleInfo {
            module,
            size,
            description: registry.description(module),
            compile_ms: None,
        };
        self.node.cluster().modules.iter().map(info).collect()
    }

    /// The uploaded modules whose ids begin with these lowercase digits.
    pub fn beginning_with(&self, digits: &str) -> Vec<ModuleId> {
        let cluster = self.node.cluster();
        let modules = cluster.modules.keys().copied();
        modules
            .filter(|module| module.to_string().starts_with(digits))
            .collect()
    }

    /// An uploaded module.
    pub fn find(&self, module: ModuleId) -> Result<ModuleInfo, SwitchError> {
        let mut modules = self.list().into_iter();
        let found = modules.find(|info| info.module == module);
        found.ok_or(SwitchError::Unknown(module))
    }

    /// Reads the bytes of a module from this node's disk.
    pub async fn bytes(&self, module: ModuleId) -> Result<Bytes, SwitchError> {
        // The file of a removed module stays on disk for a while.
        self.expect_uploaded(module)?;
        let registry = self.handle.registry().clone();
        let read = tokio::task::spawn_blocking(move || registry.bytes(module)).await;
        let read = read.map_err(|panic| MachineError::Fault(panic.to_string()))?;
        let bytes = read.map_err(MachineError::from)?;
        bytes.map(Bytes::from).ok_or(SwitchError::Unknown(module))
    }

    pub(crate) fn expect_uploaded(&self, module: ModuleId) -> Result<(), SwitchError> {
        let is_uploaded = self.node.cluster().modules.contains_key(&module);
        is_uploaded
            .then_some(())
            .ok_or(SwitchError::Unknown(module))
    }
}

/// Proposes an entry that the cluster itself applies.
pub(crate) async fn carry_out(node: &RaftNode, proposal: Proposal) -> Result<(), SwitchError> {
    node.wait_formed(node.request_timeout).await?;
    outcome_of(node.propose(proposal).await?, Rejection::Error).map(drop)
}

/// Returns how many commands an activation has dropped. `cause` belongs to a refusal.
pub(crate) fn outcome_of(reply: Reply, cause: Rejection) -> Result<u64, SwitchError> {
    match reply {
        Reply::Refused(failure) => Err(SwitchError::Refused(Refused {
            failure,
            cause,
            relation: Relation::None,
        })),
        Reply::Rejected(reason) => Err(Conflict::Rejected(reason).into()),
        Reply::Unapplied(reason) => Err(ProposeError::Unknown(reason).into()),
        Reply::Done => Ok(0),
        Reply::Activated { dropped } => Ok(dropped),
        _ => Err(ProposeError::Unknown("the entry got a reply of another kind".to_owned()).into()),
    }
}

impl Switches {
    /// Removes a module from every node.
    pub async fn remove_module(&self, module: ModuleId) -> Result<(), SwitchError> {
        self.consensus.node.expect_leader()?;
        self.release(module).await?;
        self.modules.remove(module).await
    }
}

//! The uploaded modules. Uploads and removals go through the log, so they need the leader.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::RwLock;

use super::activation::ActivateRequest;
use crate::base::ProposeError;
use crate::node::RaftNode;
use rkv_machine::{MachineError, MachineHandle, Operation};
use rkv_trial::{Candidate, DryRun, Options, TryError, try_switch};
use rkv_types::{Description, Failure, Limits, ModuleId, NodeId};
use rkv_wire::{MODULE_CHUNK_BYTES, Proposal, Reply};

const WHICH_ID: &str = "Use the id from the response to the upload, or from GET /fsm/modules: a core module is wrapped into a \
                        component, so its id is not the sha256sum of its file";

/// An uploaded module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModuleInfo {
    /// The module's SHA-256.
    pub module: ModuleId,
    /// The module's size in bytes.
    pub size: u64,
    /// The module's description of itself; `None` while this node compiles the module.
    pub description: Option<Description>,
    /// Milliseconds spent compiling and checking the module; `None` if this request did not compile
    /// it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compile_ms: Option<u64>,
}

/// Why a request about modules failed. Nothing was changed, unless the outcome is unknown.
#[derive(Debug, thiserror::Error)]
pub enum ModuleCallError {
    /// The bytes are not a valid module.
    #[error("{0}")]
    Invalid(String),
    /// No module has an id that begins like this.
    #[error("no module was uploaded whose id begins with {0}. {WHICH_ID}")]
    UnknownPrefix(String),
    /// No such module.
    #[error("module {0} was not uploaded. {WHICH_ID}")]
    Unknown(ModuleId),
    /// Too few voters are ready for the module, or one cannot run it.
    #[error(
        "nodes {0:?} are not ready for it: they are down, behind, still compiling, or cannot run it (see `rkv status`). Start a \
         node that is down, and update or stop one that cannot run the module"
    )]
    NotReady(Vec<NodeId>),
    /// The change contradicts the state of the cluster.
    #[error("{0}")]
    Conflict(String),
    /// The new module refused the state of the old module, which stays active on every node.
    #[error("the module refuses the state: {} (code {}){advice}", .failure.message, .failure.code)]
    Refused {
        /// The error from the module or the host.
        failure: Failure,
        /// Advice to append to the message. Either empty, or begins with a full stop.
        advice: &'static str,
    },
    /// This node failed, for example its disk.
    #[error(transparent)]
    Node(#[from] MachineError),
    /// The change could not be proposed, or its outcome is unknown.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

/// Manages the uploaded modules, and tries them on one state machine.
#[derive(Debug, Clone)]
pub struct Modules {
    pub(super) node: Arc<RaftNode>,
    pub(super) handle: MachineHandle,
    /// Locked during an upload, so that the chunks of two uploads do not interleave.
    pub(super) uploads: Arc<tokio::sync::Mutex<()>>,
    /// Locked while a module is removed.
    pub(super) removals: Arc<RwLock<()>>,
}

impl Modules {
    /// Checks on this node that `bytes` are a valid module.
    pub async fn check(&self, bytes: Bytes) -> Result<ModuleInfo, ModuleCallError> {
        let registry = self.handle.registry().clone();
        let started = Instant::now();
        let checked = tokio::task::spawn_blocking(move || registry.check(&bytes)).await;
        let checked = checked.map_err(|panic| ModuleCallError::Invalid(panic.to_string()))?;
        let module = checked.map_err(|error| ModuleCallError::Invalid(error.to_string()))?;
        Ok(ModuleInfo {
            module: module.id(),
            size: module.size() as u64,
            description: Some(module.description().clone()),
            compile_ms: Some(u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX)),
        })
    }

    /// Distributes a module to every node. Also returns whether it was new.
    pub async fn upload(&self, bytes: Bytes) -> Result<(ModuleInfo, bool), ModuleCallError> {
        self.node.expect_leader()?;
        let _guard = self.uploads.lock().await;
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

    /// Tries a module on a copy of this node's state, with the limits of `request` if there is one.
    pub async fn dry_run(
        &self,
        module: ModuleId,
        request: Option<ActivateRequest>,
        options: Options,
    ) -> Result<DryRun, ModuleCallError> {
        self.expect_uploaded(module)?;
        let active = self.handle.active();
        let mut limits = active.map_or(Limits::DEFAULT, |active| active.limits.clone());
        // A rollback returns to the limits that its module had.
        if let Some(before) = self
            .handle
            .view()
            .way_back()
            .earlier_module()
            .filter(|it| it.module == module)
        {
            limits.fuel_per_entry = limits.fuel_per_entry.max(before.limits.fuel_per_entry);
            limits.memory_bytes = limits.memory_bytes.max(before.limits.memory_bytes);
            if limits.quota_bytes > 0 {
                limits.quota_bytes = limits.quota_bytes.max(before.limits.quota_bytes);
            }
        }
        if let Some(request) = request {
            let available = self.handle.registry().memory().each;
            let memory_bytes = request.memory_bytes.map(|bytes| bytes.min(available));
            limits.memory_bytes = memory_bytes.unwrap_or(limits.memory_bytes);
            limits.fuel_per_entry = request.fuel_per_entry.unwrap_or(limits.fuel_per_entry);
            limits.quota_bytes = request.quota_bytes.unwrap_or(limits.quota_bytes);
        }
        let candidate = Candidate {
            module,
            limits,
            log_version: self.node.log_version(),
            secret: self.handle.active().and_then(|it| it.secret),
        };
        let tried = try_switch(&self.handle, candidate, options).await;
        tried.map_err(|error| match error {
            TryError::Machine(error) => error.into(),
            error => {
                ModuleCallError::Conflict(format!("{error}: try again when the node is less busy"))
            }
        })
    }

    /// Removes a module from every node.
    pub async fn remove(&self, module: ModuleId) -> Result<(), ModuleCallError> {
        self.node.expect_leader()?;
        self.expect_uploaded(module)?;
        let _removal = self.removals.write().await;
        for machine in self.node.machines.all() {
            self.node.wait_for_machine(&machine).await?;
            let (name, view) = (machine.name(), machine.view());
            if view.needs(module) {
                return Err(ModuleCallError::Conflict(format!(
                    "module {module} is active, or needed for a rollback, in the state machine {name}"
                )));
            }
            if view.quarantine().is_some() {
                return Err(ModuleCallError::Conflict(format!(
                    "the state machine {name} is quarantined on the leader, which cannot tell whether it needs \
                     module {module}"
                )));
            }
        }
        carry_out(&self.node, Proposal::RemoveModule { module }).await?;
        Ok(())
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
            .filter(|it| it.to_string().starts_with(digits))
            .collect()
    }

    /// An uploaded module.
    pub fn find(&self, module: ModuleId) -> Result<ModuleInfo, ModuleCallError> {
        let mut modules = self.list().into_iter();
        let found = modules.find(|info| info.module == module);
        found.ok_or(ModuleCallError::Unknown(module))
    }

    /// Reads the bytes of a module from this node's disk.
    pub async fn bytes(&self, module: ModuleId) -> Result<Bytes, ModuleCallError> {
        // The file of a removed module stays on disk for a while.
        self.expect_uploaded(module)?;
        let registry = self.handle.registry().clone();
        let read = tokio::task::spawn_blocking(move || registry.bytes(module)).await;
        let read = read.map_err(|panic| MachineError::Fault(panic.to_string()))?;
        let bytes = read.map_err(MachineError::from)?;
        bytes
            .map(Bytes::from)
            .ok_or(ModuleCallError::Unknown(module))
    }

    fn expect_uploaded(&self, module: ModuleId) -> Result<(), ModuleCallError> {
        let is_uploaded = self.node.cluster().modules.contains_key(&module);
        is_uploaded
            .then_some(())
            .ok_or(ModuleCallError::Unknown(module))
    }
}

/// Proposes an entry about modules. Returns how many commands an activation dropped.
pub(crate) async fn carry_out(node: &RaftNode, proposal: Proposal) -> Result<u64, ModuleCallError> {
    node.wait_formed(node.request_timeout).await?;
    match node.propose(proposal).await? {
        Reply::Refused(failure) => Err(ModuleCallError::Refused {
            failure,
            advice: "",
        }),
        Reply::Rejected(reason) => Err(ModuleCallError::Conflict(reason)),
        Reply::Unapplied(reason) => Err(ProposeError::Unknown(reason).into()),
        Reply::Done => Ok(0),
        Reply::Activated { dropped } => Ok(dropped),
        Reply::Response(_)
        | Reply::Trapped(_)
        | Reply::NoModule
        | Reply::AlreadyApplied { .. }
        | Reply::KeyReused
        | Reply::TooManyKeys
        | Reply::RightsChanged => {
            Err(ProposeError::Unknown("the entry got a reply of another kind".to_owned()).into())
        }
    }
}

//! The parts of this crate, assembled for one node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::activation::{ActivateRequest, StartWith, Switched};
use super::backup::Backups;
use super::elections::Elections;
use super::leadership::LeadershipTransfer;
use super::machine::{MachineHandle, Shared};
use super::members::Members;
use super::modules::{ModuleCallError, carry_out};
use super::node::{NodeParts, RaftNode};
use super::status::Status;
use parking_lot::Mutex;
use rkv_machine::Recovery;
use rkv_types::MachineName;
use rkv_wire::Proposal;

/// Everything that the rest of a node does with Raft and its state machine.
#[derive(Debug)]
pub struct Consensus {
    /// The Raft node: its view of the cluster, its log, its connections.
    pub node: Arc<RaftNode>,
    /// Adds and removes members.
    pub members: Members,
    /// Transfers leadership.
    pub leadership: LeadershipTransfer,
    /// Starts elections.
    pub elections: Elections,
    /// Reports status, health and metrics.
    pub status: Status,
    /// Writes backups.
    pub backups: Backups,
    /// The state machine that every cluster has.
    pub main: Arc<MachineHandle>,
    shared: Shared,
    others: Mutex<BTreeMap<MachineName, Arc<MachineHandle>>>,
    /// Locked while a state machine is added.
    adding: tokio::sync::Mutex<()>,
}

impl Consensus {
    /// Assembles the parts. `snapshot_deadline` is how long the receiver of a snapshot may make no progress.
    pub fn new(parts: NodeParts, snapshot_deadline: Duration) -> Self {
        let machines = parts.machines.clone();
        let fsm = machines.main().clone();
        let node = Arc::new(RaftNode::new(parts));
        let leadership = LeadershipTransfer { node: node.clone() };
        let status = Status {
            node: node.clone(),
            fsm: fsm.clone(),
            machines: machines.clone(),
            contacts: Arc::default(),
        };
        let shared = Shared {
            node: node.clone(),
            machines: machines.clone(),
            status: status.clone(),
            leadership: leadership.clone(),
            forward_pool: Arc::default(),
            snapshot_deadline,
            uploads: Arc::default(),
            removals: Arc::default(),
        };
        let main = Arc::new(MachineHandle::new(&shared, fsm.clone()));
        Self {
            members: Members {
                node: node.clone(),
                fsm,
                leadership: leadership.clone(),
            },
            elections: Elections {
                node: node.clone(),
                leadership: leadership.clone(),
            },
            backups: Backups {
                node: node.clone(),
                machines,
                reads: main.reads.clone(),
            },
            node,
            leadership,
            status,
            main,
            shared,
            others: Mutex::default(),
            adding: tokio::sync::Mutex::default(),
        }
    }

    /// A state machine, `None` stands for the main one.
    pub fn machine(&self, name: Option<&MachineName>) -> Option<Arc<MachineHandle>> {
        let Some(name) = name else {
            return Some(Arc::clone(&self.main));
        };
        let known = self.shared.machines.others();
        let fsm = known.borrow().get(name).cloned()?;
        let mut others = self.others.lock();
        let current = others
            .get(name)
            .filter(|machine| machine.fsm.since() == fsm.since());
        Some(match current {
            Some(machine) => Arc::clone(machine),
            None => {
                let machine = Arc::new(MachineHandle::new(&self.shared, fsm));
                others.insert(name.clone(), Arc::clone(&machine));
                machine
            }
        })
    }

    /// All state machines, the main one first.
    pub fn machines(&self) -> Vec<Arc<MachineHandle>> {
        let all = self.shared.machines.all().into_iter();
        all.filter_map(|fsm| self.machine(fsm.name())).collect()
    }

    /// Adds a state machine with a module and an empty state, unless there is one of that name with this module. Also
    /// returns whether it is new.
    pub async fn add_machine(
        &self,
        name: &MachineName,
        request: ActivateRequest,
    ) -> Result<(Switched, bool), ModuleCallError> {
        // Two requests for the same machine would both activate the module, and lose the state between them.
        let _turn = self.adding.lock().await;
        self.node.expect_leader()?;
        let (machine, module) = (name.clone(), request.module);
        carry_out(&self.node, Proposal::AddMachine { machine }).await?;
        let machine = self.machine(Some(name)).ok_or_else(|| {
            ModuleCallError::Conflict(format!("the state machine {name} was removed"))
        })?;
        match machine.fsm.active() {
            None => {
                let request = ActivateRequest {
                    start: StartWith::Nothing,
                    ..request
                };
                Ok((machine.activations.activate(request).await?, true))
            }
            Some(active) if active.module == module => {
                let switched = Switched {
                    module,
                    index: Some(active.since),
                    dropped_commands: 0,
                };
                Ok((switched, false))
            }
            Some(active) => Err(ModuleCallError::Conflict(format!(
                "the state machine {name} has the module {}: POST /machines/{name}/activate replaces it",
                active.module
            ))),
        }
    }

    /// Removes a state machine with its state.
    pub async fn remove_machine(&self, name: &MachineName) -> Result<(), ModuleCallError> {
        self.node.expect_leader()?;
        let machine = name.clone();
        carry_out(&self.node, Proposal::RemoveMachine { machine }).await?;
        Ok(())
    }

    /// The last recovery from a fault of each state machine of this node.
    pub fn recoveries(&self) -> impl Iterator<Item = Recovery> {
        let all = self.shared.machines.all().into_iter();
        all.filter_map(|fsm| fsm.view().recovery)
    }

    /// The state machines of this node whose state is wrong or missing.
    pub(crate) fn damaged(&self) -> Vec<Arc<MachineHandle>> {
        let mut all = self.machines();
        all.retain(|machine| machine.fsm.quarantine().is_some());
        all
    }

    /// Looks after the state machines beside the main one as they come and go. Compares their results at this interval.
    pub async fn follow_machines(self: Arc<Self>, check_interval: Duration) {
        let mut changes = self.shared.machines.others();
        let mut checked = BTreeSet::new();
        loop {
            let now = changes.borrow_and_update().clone();
            for name in now.keys() {
                if let Some(machine) = self.machine(Some(name))
                    && checked.insert(machine.fsm.since())
                {
                    let digest_checker = machine.digest_checker.clone();
                    self.node
                        .tasks
                        .spawn("digests", digest_checker.run(check_interval));
                }
            }
            self.others.lock().retain(|name, _| now.contains_key(name));
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}

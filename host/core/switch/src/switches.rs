//! The entrance of this crate: takes a request through its steps.

use std::sync::Arc;

use rkv_api::switch::Outcome;
use rkv_machine::{MAX_MACHINES, MachineHandle};
use rkv_raft::{Consensus, NodeStatus, RaftMachine, RaftNode};
use rkv_status::Status;
use rkv_types::MachineName;
use rkv_wire::Proposal;
use tokio::sync::{Mutex, OwnedMutexGuard, Semaphore};

use crate::modules::{ReadyRules, carry_out};
use crate::plan::Planned;
use crate::rules::MAX_SURVEYS;
use crate::{Conflict, Modules, Request, SwitchError};

/// How often a request is planned, if other switches of its machine keep coming in between.
pub(crate) const ATTEMPTS: usize = 5;

/// The most dry runs of switches that a node runs at once. Each keeps a core busy.
const MAX_TRIALS: usize = 2;

/// Carries out the switches of a node. Clones share their locks.
#[derive(Debug, Clone)]
pub struct Switches {
    /// The node.
    pub consensus: Arc<Consensus>,
    /// The status of the node.
    pub status: Arc<Status>,
    /// Uploads and removes modules.
    pub modules: Modules,
    pub(crate) trials: Arc<Semaphore>,
    pub(crate) surveys: Arc<Semaphore>,
    /// Order the entries about a machine's module and kept states.
    turns: Arc<Locks>,
    /// Locked while a machine is added, and so has no module for a moment.
    pub(crate) adding: Arc<Locks>,
    /// Locked from counting the machines until one more exists.
    counting: Arc<Mutex<()>>,
}

/// One lock for each machine, so that a slow switch delays no other machine.
type Locks = rkv_raft::Locks<MachineName>;

/// The machine of a switch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) switches: &'a Switches,
    pub(crate) node: &'a RaftNode,
    pub(crate) machine: &'a RaftMachine,
    pub(crate) handle: &'a MachineHandle,
}

impl Target<'_> {
    /// Excludes other entries about the machine's module and kept states.
    pub(crate) async fn turn(&self) -> OwnedMutexGuard<()> {
        self.switches
            .turns
            .of(self.handle.name())
            .lock_owned()
            .await
    }

    /// The statuses of the members that answer.
    pub(crate) async fn members(&self) -> Vec<NodeStatus> {
        let members = self.node.member_statuses().await.into_iter();
        members.filter_map(|member| member.stats).collect()
    }
}

impl Switches {
    /// Starts the task that ends kept states. A node needs exactly one instance.
    pub fn start(
        consensus: Arc<Consensus>,
        status: Arc<Status>,
        bundled: &'static [u8],
        ready_rules: ReadyRules,
    ) -> Self {
        let switches = Self {
            modules: Modules::new(&consensus.node, bundled.into(), ready_rules),
            surveys: Arc::new(Semaphore::new(MAX_SURVEYS)),
            consensus,
            status,
            trials: Arc::new(Semaphore::new(MAX_TRIALS)),
            turns: Arc::default(),
            adding: Arc::default(),
            counting: Arc::default(),
        };
        let tasks = &switches.consensus.node.tasks;
        tasks.spawn("kept states", switches.clone().sweep());
        switches
    }

    pub(crate) fn target<'a>(&'a self, machine: &'a RaftMachine) -> Target<'a> {
        Target {
            switches: self,
            node: &self.consensus.node,
            machine,
            handle: &machine.handle,
        }
    }

    /// Switches a machine, on every node at the same log index.
    pub async fn switch(
        &self,
        machine: &RaftMachine,
        request: &Request,
    ) -> Result<Outcome, SwitchError> {
        let target = self.target(machine);
        for _ in 0..ATTEMPTS {
            let plan = match target.plan(request).await? {
                Planned::Nothing(outcome) => return Ok(*outcome),
                Planned::Change(plan) => plan,
            };
            let tried = target.try_plan(&plan, request).await?;
            if let Some(outcome) = target.commit(&plan, tried, request).await? {
                return Ok(outcome);
            }
        }
        Err(Conflict::Overtaken(machine.handle.name().clone()).into())
    }

    /// Adds a state machine with [`Switch::Add`](crate::Switch::Add). If the switch fails, the machine is removed again.
    pub async fn add_machine(
        &self,
        name: &MachineName,
        request: &Request,
    ) -> Result<Outcome, SwitchError> {
        let _adding = self.adding.of(name).lock_owned().await;
        let node = &self.consensus.node;
        node.expect_leader()?;
        let counting = self.counting.lock().await;
        let mut others = node.machines.all();
        others.retain(|other| {
            other.name() != name && !other.name().is_main() && !other.view().is_removed()
        });
        if others.len() >= MAX_MACHINES {
            return Err(Conflict::TooManyMachines.into());
        }
        let machine = name.clone();
        carry_out(node, Proposal::AddMachine { machine }).await?;
        drop(counting);
        let machine = self.consensus.machine(name);
        let machine = machine.ok_or_else(|| Conflict::Removed(name.clone()))?;
        let added = self.switch(&machine, request).await;
        if added.is_err()
            && let Err(error) = self.target(&machine).remove_if_empty().await
        {
            tracing::warn!(machine = %name, %error, "a machine without a module may be left: add it again, or remove it");
        }
        added
    }
}

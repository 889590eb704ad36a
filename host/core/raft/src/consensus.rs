//! The parts of this crate, assembled for one node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::machines::{RaftMachine, Shared};
use crate::members::{Elections, LeadershipTransfer, Members};
use crate::node::{CatchUp, NodeParts, RaftNode, ReadError, follow_absences};
use parking_lot::Mutex;
use rkv_auth::Auth;
use rkv_machine::MachineHandle;
use rkv_types::MachineName;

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
    /// The state machine that every cluster has.
    pub main: Arc<RaftMachine>,
    shared: Shared,
    catch_up: CatchUp,
    machines: Mutex<BTreeMap<MachineName, Arc<RaftMachine>>>,
}

impl Consensus {
    /// Assembles the parts. A snapshot transfer fails if the receiver makes no progress for
    /// `snapshot_deadline`.
    pub fn new(parts: NodeParts, snapshot_deadline: Duration) -> Self {
        let node = Arc::new(RaftNode::new(parts));
        node.tasks.spawn("start", Arc::clone(&node).follow_start());
        node.tasks.spawn("disks", Arc::clone(&node).watch_disks());
        node.tasks
            .spawn("progress", Arc::clone(&node).watch_progress());
        node.tasks
            .spawn("absences", follow_absences(Arc::clone(&node)));
        let catch_up = CatchUp::start(&node);
        let leadership = LeadershipTransfer { node: node.clone() };
        let shared = Shared {
            node: node.clone(),
            leadership: leadership.clone(),
            forward_pool: Arc::default(),
            snapshot_deadline,
        };
        let main = Arc::new(RaftMachine::new(&shared, node.machines.main().clone()));
        let members = Members {
            node: node.clone(),
            leadership: leadership.clone(),
        };
        node.tasks
            .spawn("formation", members.clone().watch_formation());
        Self {
            members,
            elections: Elections {
                node: node.clone(),
                leadership: leadership.clone(),
            },
            node,
            leadership,
            machines: Mutex::new(BTreeMap::from([(MachineName::main(), Arc::clone(&main))])),
            main,
            shared,
            catch_up,
        }
    }

    /// Users, roles and tokens, as far as this node has applied the log.
    pub fn auth(&self) -> Arc<Auth> {
        Arc::clone(&self.node.cluster().auth)
    }

    /// Waits until members, users, modules and the list of state machines on this node have every change that was
    /// acknowledged before this call.
    pub async fn catch_up(&self) -> Result<(), ReadError> {
        self.catch_up.wait().await
    }

    /// Whether a client of this node probably waits for the next commit: one that reads, listens, or has written through this
    /// node and may read next.
    pub(crate) fn waits_for_commits(&self) -> bool {
        let cluster = self.node.cluster();
        self.node.has_read_lately()
            || self.shared.forward_pool.is_in_use()
            || cluster.machines.values().any(MachineHandle::has_listeners)
    }

    /// The state machine with this name, if there is one.
    pub fn machine(&self, name: &MachineName) -> Option<Arc<RaftMachine>> {
        let mut machines = self.machines.lock();
        let handle = self.node.cluster().machines.get(name).cloned()?;
        let current = machines
            .get(name)
            .filter(|machine| machine.handle.since() == handle.since());
        Some(match current {
            Some(machine) => Arc::clone(machine),
            None => {
                let machine = Arc::new(RaftMachine::new(&self.shared, handle));
                machines.insert(name.clone(), Arc::clone(&machine));
                machine
            }
        })
    }

    /// All state machines, the main one first.
    pub fn machines(&self) -> Vec<Arc<RaftMachine>> {
        let mut all = self.machines_with_removed();
        all.retain(|machine| !machine.handle.view().is_removed());
        all
    }

    /// Like [`Self::machines`], with the removed machines that still have kept states.
    pub fn machines_with_removed(&self) -> Vec<Arc<RaftMachine>> {
        let all = self.node.machines.all().into_iter();
        all.filter_map(|handle| self.machine(handle.name()))
            .collect()
    }

    /// The state machines of this node whose state is wrong or missing.
    pub(crate) fn damaged(&self) -> Vec<Arc<RaftMachine>> {
        let mut all = self.machines_with_removed();
        all.retain(|machine| machine.handle.quarantine().is_some());
        all
    }

    /// Starts a digest checker, which runs every `check_interval`, for each state machine that
    /// appears, and forgets removed machines.
    pub async fn follow_machines(self: Arc<Self>, check_interval: Duration) {
        let mut changes = self.node.machines.clusters();
        let mut checked = BTreeSet::new();
        loop {
            let now = changes.borrow_and_update().clone();
            for name in now.machines.keys() {
                if let Some(machine) = self.machine(name)
                    && checked.insert(machine.handle.since())
                {
                    let digest_checker = machine.digest_checker.clone();
                    self.node
                        .tasks
                        .spawn("digests", digest_checker.run(check_interval));
                }
            }
            let is_present = |name: &MachineName| self.node.cluster().machines.contains_key(name);
            self.machines.lock().retain(|name, _| is_present(name));
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}

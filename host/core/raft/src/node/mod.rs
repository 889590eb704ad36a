//! This node's part in Raft: openraft's handle, proposals, read indexes, and what the node observes about itself.

mod absence;
mod allowance;
mod catch_up;
mod checkpoints;
mod disk;
mod disk_space;
mod flush_room;
mod foreign_cluster;
pub(crate) mod formation;
mod limiting_disk;
mod log_version;
mod pace;
mod progress;
mod proposals;
mod proposer;
mod read_index;
mod relay;
mod set_back;
mod start;
mod statuses;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use openraft::RaftMetrics;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::{MutexGuard, Semaphore, watch};

use crate::base::{
    ClusterView, Local, MembershipError, NodeStatus, ProposeError, Receiving, has_quorum, leader,
};
use crate::peers::{CallError, Network};

use rkv_machine::{Cluster, MachineHandle, Machines, StateMachine};
use rkv_metrics::ConsensusMetrics;
use rkv_net::tasks::Tasks;
use rkv_storage::{KeptBackups, LogStore, SnapshotStore};
use rkv_types::config::{RequestLimits, StoreFlags};
use rkv_types::{NodeId, NodeInfo};
use rkv_wire::{LogId, TypeConfig};

use absence::Absences;
pub(crate) use absence::follow_absences;
pub(crate) use catch_up::CatchUp;
pub use checkpoints::{Checkpoints, SnapshotTurn};
pub(crate) use disk::Disk;
pub use disk::EARLIER_DISK_SHARE;
use disk_space::Disks;
pub(crate) use disk_space::Shortage;
pub(crate) use flush_room::{InFlight, Queueing};
use foreign_cluster::ForeignCalls;
pub use progress::{PeerSample, Sample};
use proposer::Proposer;
pub use read_index::ReadError;
use set_back::Directory;
pub use start::start;
pub use statuses::OwnStatus;

/// How long another node may take to report its status.
const STATUS_DEADLINE: Duration = Duration::from_secs(1);

/// The parts from which a [`RaftNode`] is assembled.
#[derive(Debug)]
pub struct NodeParts {
    /// openraft's handle.
    pub raft: openraft::Raft<TypeConfig, StateMachine>,
    /// The identity and addresses of this node.
    pub local: Arc<Local>,
    /// The connections to the other nodes.
    pub network: Network,
    /// The state machines.
    pub machines: Machines,
    /// The log.
    pub log: LogStore,
    /// The snapshots.
    pub snapshots: SnapshotStore,
    /// The backups of discarded states.
    pub kept: KeptBackups,
    /// Limits of requests.
    pub limits: RequestLimits,
    /// This node's flags for the store.
    pub store_flags: StoreFlags,
    /// A leader that has not heard from a majority for this long refuses proposals.
    pub quorum_deadline: Duration,
    /// Runs background work.
    pub tasks: Tasks,
}

/// This node as a member of the Raft cluster.
#[derive(Debug)]
pub struct RaftNode {
    /// This node's flags for the store.
    pub store_flags: StoreFlags,
    /// openraft's handle.
    pub raft: openraft::Raft<TypeConfig, StateMachine>,
    /// The identity and addresses of this node.
    pub local: Arc<Local>,
    /// The connections to the other nodes.
    pub network: Network,
    /// The cluster's state and the state machines of this node.
    pub machines: Machines,
    /// The log of this node.
    pub log: LogStore,
    /// The snapshots of this node.
    pub snapshots: SnapshotStore,
    /// The backups of discarded states.
    pub kept: KeptBackups,
    /// Runs background work, and work that must outlive the request that started it.
    pub tasks: Tasks,
    /// Counts elections and failed proposals.
    pub recorder: ConsensusMetrics,
    /// How long a request may wait for the cluster.
    pub request_timeout: Duration,
    /// A leader that has not heard from a majority for this long refuses proposals.
    pub quorum_deadline: Duration,
    /// Whether so many voters have refused this node that it counts as removed: see
    /// [`crate::members::removal`].
    pub(crate) is_refused: AtomicBool,
    foreign_calls: ForeignCalls,
    /// A message for each node of `--initial-cluster` that belongs to another cluster, by name.
    pub(crate) rivals: Mutex<BTreeMap<String, String>>,
    /// See [`set_back`].
    directory: watch::Sender<Directory>,
    pub(crate) absences: Absences,
    pub(crate) disks: Disks,
    /// The latest measurements.
    progress: watch::Sender<Arc<Sample>>,
    pub(crate) receiving: Mutex<Option<Receiving>>,
    own_status: OnceLock<Weak<dyn OwnStatus>>,
    has_caught_up: AtomicBool,
    has_joined: watch::Sender<bool>,
    proposer: Proposer,
    max_in_flight: usize,
    in_flight: Semaphore,
    last_leader_contact: Mutex<Instant>,
    last_read: Mutex<Option<Instant>>,
    /// Locked while the members, the leader or the log version are changed: openraft takes one
    /// change at a time.
    changes: tokio::sync::Mutex<()>,
    /// See [`SnapshotTurn`].
    snapshot_turn: tokio::sync::Mutex<()>,
}

impl RaftNode {
    pub(crate) fn new(parts: NodeParts) -> Self {
        let limit = parts.limits.max_in_flight;
        let proposer = Proposer::start(parts.raft.clone(), limit, &parts.tasks);
        Self {
            store_flags: parts.store_flags,
            raft: parts.raft,
            local: parts.local,
            network: parts.network,
            log: parts.log,
            snapshots: parts.snapshots,
            kept: parts.kept,
            tasks: parts.tasks,
            recorder: ConsensusMetrics::default(),
            request_timeout: parts.limits.request_timeout,
            quorum_deadline: parts.quorum_deadline,
            is_refused: AtomicBool::default(),
            foreign_calls: ForeignCalls::default(),
            rivals: Mutex::default(),
            directory: watch::Sender::default(),
            absences: Absences::default(),
            disks: Disks::default(),
            progress: watch::Sender::default(),
            receiving: Mutex::default(),
            own_status: OnceLock::new(),
            has_caught_up: AtomicBool::default(),
            has_joined: watch::Sender::new(parts.machines.dispatched().is_some()),
            machines: parts.machines,
            proposer,
            max_in_flight: limit,
            in_flight: Semaphore::new(limit),
            last_leader_contact: Mutex::new(Instant::now()),
            last_read: Mutex::default(),
            changes: tokio::sync::Mutex::default(),
            snapshot_turn: tokio::sync::Mutex::default(),
        }
    }

    /// What this node knows of its cluster now.
    pub fn view(&self) -> ClusterView {
        ClusterView {
            metrics: self.raft.metrics().borrow_watched().clone(),
            leader_contact_age: self.leader_contact_age(),
            quorum_deadline: self.quorum_deadline,
        }
    }

    /// Checks that this node leads, so that a request can be refused before its body is read.
    pub fn expect_leader(&self) -> Result<(), ProposeError> {
        {
            // Borrow the metrics instead of copying them, because every write calls this function.
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            if let Err(fatal) = &metrics.running_state {
                return Err(ProposeError::Stopped(fatal.to_string()));
            }
            let membership = metrics.membership_config.membership();
            if metrics.current_leader == Some(self.local.id)
                && membership.get_node(&self.local.id).is_some()
            {
                return Ok(());
            }
        }
        Err(self.not_leader())
    }

    /// The current term.
    pub fn term(&self) -> u64 {
        self.leading_term().0
    }

    /// The current term, and whether this node, if it leads, has heard from a majority lately.
    pub(crate) fn leading_term(&self) -> (u64, bool) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let has_quorum = has_quorum(&metrics, self.quorum_deadline);
        (metrics.current_term, has_quorum)
    }

    /// Waits until the machine `handle` has applied every entry that is now in this leader's log.
    /// Decisions can then be based on the machine's view.
    pub async fn wait_for_machine(&self, handle: &MachineHandle) -> Result<(), ProposeError> {
        let applied = async {
            self.wait_for_own_term().await;
            let last = self.raft.metrics().borrow_watched().last_log_index;
            handle
                .wait_applied(last.max(self.machines.dispatched()).unwrap_or_default())
                .await;
        };
        let applied = tokio::time::timeout(self.request_timeout, applied).await;
        match applied {
            Ok(()) => Ok(()),
            Err(_) if self.leading_term().1 => Err(ProposeError::Loading),
            Err(_) => Err(ProposeError::NoQuorum),
        }
    }

    /// Waits until the cluster state on this leader contains everything that earlier leaders
    /// acknowledged.
    pub(crate) async fn wait_for_own_term(&self) {
        let mut metrics = self.raft.metrics();
        let is_there = |metrics: &RaftMetrics<TypeConfig>| {
            let last = metrics.last_applied.as_ref();
            let is_own = last.map(|id| **id.committed_leader_id()) == Some(metrics.current_term);
            is_own || !metrics.state.is_leader()
        };
        while !is_there(&metrics.borrow_watched()) && metrics.changed().await.is_ok() {}
    }

    /// Records when this process has first applied everything that a leader of the current term has
    /// committed.
    pub(crate) async fn follow_start(self: Arc<Self>) {
        let mut metrics = self.raft.metrics();
        let committed = loop {
            let committed = {
                let metrics = metrics.borrow_watched();
                let is_present = |id: &LogId| **id.committed_leader_id() == metrics.current_term;
                metrics.cluster_committed.filter(is_present)
            };
            match committed {
                Some(committed) => break committed,
                None if metrics.changed().await.is_err() => return,
                None => {}
            }
        };
        self.machines.wait_dispatched(committed.index).await;
        // The entries may still wait in the queue of a machine.
        self.machines.mark_loading();
        self.has_caught_up.store(true, Ordering::Relaxed);
        self.has_joined.send_replace(true);
    }

    /// Whether this process has ever been up to date. Until then, its log may contain committed
    /// entries that it does not know to be committed.
    pub fn has_caught_up(&self) -> bool {
        self.has_caught_up.load(Ordering::Relaxed)
    }

    /// Whether this node has completed its first catch-up after joining, possibly before a restart.
    /// Until then, a new member could serve data that later entries protect.
    pub(crate) fn has_joined(&self) -> bool {
        *self.has_joined.borrow()
    }

    pub(crate) async fn wait_joined(&self) {
        // Cannot fail, because `self` owns the sender.
        let _ = self.has_joined.subscribe().wait_for(|joined| *joined).await;
    }

    /// Whether this node leads and the machine `handle` has applied all commands of earlier
    /// leaders. A new leader begins with one entry that is not a command.
    pub(crate) fn has_applied_log(&self, handle: &MachineHandle) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let applied = metrics.last_applied.map_or(0, |id| id.index);
        metrics.state.is_leader()
            && metrics.last_log_index <= Some(applied + 1)
            && handle.applied() >= metrics.last_applied.map(|id| id.index)
    }

    /// The cluster's state, as far as this node has applied the log.
    pub fn cluster(&self) -> Arc<Cluster> {
        self.machines.cluster()
    }

    /// The error of a request that only a leader can serve, with the leader if one is known.
    pub(crate) fn not_leader(&self) -> ProposeError {
        let (metrics, age) = (self.raft.metrics(), self.leader_contact_age());
        // Borrow the metrics, because a follower gets here for every write.
        match leader(&metrics.borrow_watched(), age, self.quorum_deadline) {
            // A leader that is transferring leadership, or was removed, still names itself.
            Some((id, node)) if id != self.local.id => ProposeError::NotLeader {
                id,
                node: node.clone(),
            },
            _ => ProposeError::NoLeader,
        }
    }

    /// Notes that a leader sent something.
    pub(crate) fn note_leader_contact(&self) {
        let mut last = self.last_leader_contact.lock();
        if last.elapsed() > self.quorum_deadline {
            self.absences.note_return();
        }
        *last = Instant::now();
    }

    /// Notes that this node leads with a quorum, so that the first call of its successor does not end an absence.
    pub(crate) fn note_own_leadership(&self) {
        *self.last_leader_contact.lock() = Instant::now();
    }

    /// Time since a leader last sent something to this node.
    pub fn leader_contact_age(&self) -> Duration {
        self.last_leader_contact.lock().elapsed()
    }

    /// The error that stopped this node, if one did.
    pub fn stopped(&self) -> Option<String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let error = metrics.running_state.as_ref().err();
        let failure = || Some(self.machines.expect_running().err()?.to_string());
        error.map(ToString::to_string).or_else(failure)
    }

    /// Waits until an error stops this node, or it is shut down.
    pub async fn wait_stopped(&self) {
        // These metrics change rarely, and their channel closes when openraft's core ends.
        let mut server = self.raft.server_metrics();
        while self.stopped().is_none() {
            tokio::select! {
                changed = server.changed() => if changed.is_err() { return },
                _ = self.machines.failed() => {}
            }
        }
    }

    /// Whether the node of this id was removed from the cluster.
    pub fn is_retired(&self, id: NodeId) -> bool {
        self.cluster().retired.contains(&id)
    }

    /// If this node was removed from its cluster, a message that says so and what to do.
    pub fn removal(&self) -> Option<String> {
        let id = self.local.id;
        let is_refused = self.is_refused.load(Ordering::Relaxed)
            && self.leader_contact_age() > self.quorum_deadline;
        (self.is_retired(id) || is_refused).then(|| self.local.removal_advice())
    }

    /// Whether this node had lost contact with its leader for a while, and has not caught up since.
    pub fn is_catching_up(&self) -> bool {
        self.absences.is_catching_up()
    }

    /// How many more bytes of commands the disk of this node has room for. `None` if the size of the disk is unknown.
    pub fn disk_room(&self) -> Option<i64> {
        self.disk().map(|disk| disk.room)
    }

    /// Asks another node for its status.
    pub(crate) async fn peer_status(
        &self,
        id: NodeId,
        node: &NodeInfo,
    ) -> Result<NodeStatus, CallError> {
        self.network.control(id, node).status(STATUS_DEADLINE).await
    }

    /// Waits for earlier changes of the members, the leader or the log version, and keeps later ones
    /// waiting until the guard is dropped. Fails if this node does not lead.
    pub(crate) async fn begin_change(&self) -> Result<MutexGuard<'_, ()>, MembershipError> {
        let turn = tokio::time::timeout(self.request_timeout, self.changes.lock()).await;
        let turn = turn.map_err(|_| MembershipError::Busy)?;
        // Checked with the lock held: the change before this one may have been a leadership transfer.
        if !self.view().is_leader() {
            return Err(self.not_leader().into());
        }
        Ok(turn)
    }

    /// As [`Self::begin_change`], but gives up at once if another change is in progress.
    pub(crate) fn try_begin_change(&self) -> Option<MutexGuard<'_, ()>> {
        self.changes.try_lock().ok()
    }
}

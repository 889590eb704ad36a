//! The cluster's state and the state machines of a node, as the rest of the node sees them.

mod dispatcher;
mod snapshot_pin;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rkv_auth::Auth;
use rkv_map::{Budget, Maps};
use rkv_storage::StorageError;
use rkv_types::{LogIndex, MachineName, ModuleId, NodeId, Secret};
use rkv_wire::{LogId, StoredMembership};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, oneshot, watch};

pub(crate) use dispatcher::command_of;
use snapshot_pin::SnapshotPin;

use crate::apply::{FrozenMachine, MachineContext};
use crate::catalog::{SnapshotCatalog, Stores};
use crate::cluster::{ClusterState, MAIN, Router};
use crate::error::MachineError;
use crate::handle::{MachineHandle, Neighbourhood};

/// Who drives the state machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// Each machine has its own thread. Its clients run on the current tokio runtime.
    Threads,
    /// The caller, with [`MachineHandle::work`] or [`Machines::settle`].
    ByHand,
}

/// The published cluster state. A state machine may be behind this state, but is never ahead of it.
#[derive(Debug, Default)]
pub struct Cluster {
    /// The uploaded modules with their sizes in bytes.
    pub modules: Arc<BTreeMap<ModuleId, u64>>,
    /// Ids of removed nodes.
    pub retired: Arc<BTreeSet<NodeId>>,
    /// The members for which a client has raised etcd's alarm `NOSPACE`.
    pub alarms: Arc<BTreeSet<u64>>,
    /// Users, roles and tokens.
    pub auth: Arc<Auth>,
    /// The log version in use.
    pub log_version: u32,
    /// The cluster's secret. `None` until this node has applied the entry that brings the secret.
    pub secret: Option<Secret>,
    /// The same for all clusters that were restored or recovered from one. `None` without a secret.
    pub family: Option<u64>,
    /// Whether the log version lets an entry replace the secret.
    pub can_rotate_secret: bool,
    /// The state machines.
    pub machines: BTreeMap<MachineName, MachineHandle>,
}

/// The cluster's state and the state machines of a node. Clones share them.
#[derive(Debug, Clone)]
pub struct Machines(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    catalog: SnapshotCatalog,
    pace: Pace,
    main: MachineHandle,
    neighbourhood: Arc<Neighbourhood>,
    /// Locked while entries are dispatched, so that all machines can be frozen after the same entry.
    dispatch: Mutex<Dispatch>,
    cluster: watch::Sender<Arc<Cluster>>,
    applied: watch::Sender<Option<LogIndex>>,
    /// The last checkpoint that asked for a snapshot.
    snapshots_due: watch::Sender<Option<LogIndex>>,
    pin: SnapshotPin,
}

#[derive(Debug)]
struct Dispatch {
    router: Router,
    /// The machines, keyed by the index of the entry that added them.
    machines: BTreeMap<LogIndex, MachineHandle>,
    /// The states frozen at the last checkpoint that asked for a snapshot. Taken when that snapshot begins.
    due: Option<Freezing>,
    /// The machines whose queues are full. The dispatcher waits for them before it takes more entries.
    full: BTreeSet<LogIndex>,
    /// With `Pace::ByHand`: removed machines that still have work in their queues.
    removed: Vec<MachineHandle>,
    /// With the deliberate bug `activation-overtakes-upload`: modules that are stored too late.
    late: Vec<(Vec<u8>, LogIndex)>,
}

/// The cluster state after one entry, and a receiver for each machine's state after the same entry. The main machine
/// comes first.
#[derive(Debug)]
pub(crate) struct Freezing {
    pub(crate) cluster: ClusterState,
    pub(crate) machines: Vec<(MachineHandle, oneshot::Receiver<FrozenMachine>)>,
}

impl Machines {
    /// The linear memory of all machines, in bytes.
    pub fn memory_bytes(&self) -> u64 {
        self.all()
            .iter()
            .map(|machine| machine.view().usage.memory_bytes)
            .sum()
    }

    /// A cluster with a main state machine and no module, until a snapshot is installed or entries are applied.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn open(stores: Stores, pace: Pace) -> Result<Self, StorageError> {
        let neighbourhood = Arc::new(Neighbourhood {
            clients: (pace == Pace::Threads).then(Handle::current),
            ..Neighbourhood::default()
        });
        let catalog = SnapshotCatalog::new(stores);
        catalog.retain_maps();
        let main = start(&catalog, &neighbourhood, MachineName::main(), MAIN)?;
        let dispatch = Dispatch {
            router: catalog.router(ClusterState::default()),
            machines: BTreeMap::from([(MAIN, main.clone())]),
            due: None,
            full: BTreeSet::new(),
            removed: Vec::new(),
            late: Vec::new(),
        };
        Ok(Self(Arc::new(Shared {
            catalog,
            pace,
            main,
            neighbourhood,
            cluster: watch::Sender::new(dispatch.published()),
            dispatch: Mutex::new(dispatch),
            applied: watch::Sender::default(),
            snapshots_due: watch::Sender::default(),
            pin: SnapshotPin::default(),
        })))
    }

    /// The state machine that every cluster has.
    pub fn main(&self) -> &MachineHandle {
        &self.0.main
    }

    /// All state machines at present, the main one first.
    pub fn all(&self) -> Vec<MachineHandle> {
        let mut all: Vec<MachineHandle> = self.cluster().machines.values().cloned().collect();
        all.sort_by_key(|machine| !machine.name().is_main());
        all
    }

    /// The state of the cluster at present.
    pub fn cluster(&self) -> Arc<Cluster> {
        Arc::clone(&self.0.cluster.borrow())
    }

    /// A receiver that is notified whenever the cluster state may have changed.
    pub fn clusters(&self) -> watch::Receiver<Arc<Cluster>> {
        self.0.cluster.subscribe()
    }

    /// The last entry that [`Self::cluster`] reflects.
    pub fn dispatched(&self) -> Option<LogIndex> {
        *self.0.applied.borrow()
    }

    /// Waits until [`Self::cluster`] reflects the entry at `index`.
    pub async fn wait_dispatched(&self, index: LogIndex) {
        let mut applied = self.0.applied.subscribe();
        // Cannot fail, because `self` owns the sender.
        let _ = applied.wait_for(|applied| *applied >= Some(index)).await;
    }

    /// Changes when a checkpoint asks for a snapshot.
    pub fn snapshots_due(&self) -> watch::Receiver<Option<LogIndex>> {
        self.0.snapshots_due.subscribe()
    }

    /// Whether the snapshots are pinned: this node adds no snapshot until a checkpoint asks for one.
    pub(crate) fn pins_snapshots(&self) -> bool {
        self.0.pin.is_pinned()
    }

    pub(crate) fn pin(&self) -> &SnapshotPin {
        &self.0.pin
    }

    /// The budget of this node's disk.
    pub fn budget(&self) -> &Budget {
        self.maps().budget()
    }

    /// Deletes the maps that neither a snapshot nor a machine needs. Taking a snapshot does this too, but skips maps
    /// that are still in use at that moment. Blocks on the disk.
    pub fn delete_unused_maps(&self) {
        if self.maps().has_idle() {
            self.catalog().retain_maps();
        }
    }

    /// Acts on the failures that background work has met, which an idle node would not notice otherwise. A damaged map halts
    /// its machine. A failed write to a map or to the database stops the node.
    pub async fn check_files(&self) {
        if let Some(reason) = self.0.catalog.stores.database.failure() {
            self.0.neighbourhood.failure.send_modify(|first| {
                first.get_or_insert_with(|| reason.to_owned());
            });
        }
        for machine in self.all() {
            machine.check_file().await;
        }
    }

    /// Waits until a state machine cannot go on, so that the node must stop. Returns why.
    pub async fn failed(&self) -> String {
        let mut failure = self.0.neighbourhood.failure.subscribe();
        let reason = failure.wait_for(Option::is_some).await.ok();
        reason.and_then(|reason| reason.clone()).unwrap_or_default()
    }

    /// Fails if a state machine cannot go on.
    pub fn expect_running(&self) -> Result<(), MachineError> {
        let failure = self.0.neighbourhood.failure.borrow().clone();
        failure.map_or(Ok(()), |reason| Err(MachineError::Stopped(reason)))
    }

    /// The maps of the stored machines.
    pub fn maps(&self) -> &Maps {
        &self.0.catalog.stores.maps
    }

    pub(crate) fn catalog(&self) -> &SnapshotCatalog {
        &self.0.catalog
    }

    pub(crate) async fn last_entry(&self) -> (Option<LogId>, StoredMembership) {
        let cluster = &self.0.dispatch.lock().await.router.cluster;
        (cluster.applied, cluster.membership.clone())
    }

    /// Freezes the cluster and all machines after the current entry. For a snapshot that the node keeps (`is_kept`),
    /// uses the states of the last checkpoint instead, if its snapshot has not been written yet.
    pub(crate) async fn freeze(&self, is_kept: bool) -> Result<Freezing, MachineError> {
        let mut dispatch = self.0.dispatch.lock().await;
        if is_kept && self.pins_snapshots() {
            return Err(MachineError::Pinned);
        }
        let newest = self.0.catalog.stores.snapshots.indexes().pop();
        let due = dispatch.due.take_if(|_| is_kept);
        let due = due.filter(|due| due.cluster.applied.map(|id| id.index) > newest);
        Ok(due.unwrap_or_else(|| dispatch.freeze()))
    }

    /// Marks each machine as loading until it has applied all entries dispatched so far. An earlier process or the
    /// cluster has already applied these entries, so the machine must not serve before then.
    pub fn mark_loading(&self) {
        for machine in self.all() {
            machine.0.queue.mark_loading();
        }
    }

    /// Stops all machines after their current calls.
    pub async fn close(&self) {
        self.maps().stop_waiting();
        for machine in self.all() {
            machine.close().await;
        }
    }

    /// Releases the state that the last checkpoint has frozen for a snapshot. For a caller that writes no such snapshots.
    pub async fn skip_due_snapshot(&self) {
        self.0.dispatch.lock().await.due = None;
    }

    /// Runs all work in the queues of the machines.
    pub async fn settle(&self) {
        let removed = std::mem::take(&mut self.0.dispatch.lock().await.removed);
        for machine in removed.into_iter().chain(self.all()) {
            while machine.work().await {}
        }
    }

    /// Waits until each machine has applied its entries up to `index`.
    pub async fn wait_applied(&self, index: LogIndex) {
        // Wait for the dispatcher first, so that the list has no machine that was removed before `index` and would
        // never reach it.
        self.wait_dispatched(index).await;
        for machine in self.all() {
            machine.wait_applied(index).await;
        }
    }
}

impl Dispatch {
    fn published(&self) -> Arc<Cluster> {
        let cluster = &self.router.cluster;
        let by_name = |machine: &MachineHandle| (machine.name().clone(), machine.clone());
        Arc::new(Cluster {
            modules: Arc::clone(&cluster.modules),
            retired: Arc::clone(&cluster.retired),
            alarms: Arc::clone(&cluster.alarms),
            auth: Arc::clone(&cluster.auth),
            log_version: cluster.log_version,
            secret: cluster.secret,
            family: cluster.family(),
            can_rotate_secret: cluster.rules().rotates_secret,
            machines: self.machines.values().map(by_name).collect(),
        })
    }

    fn freeze(&self) -> Freezing {
        let upto = self.router.cluster.applied;
        let freeze = |machine: &MachineHandle| (machine.clone(), machine.0.queue.freeze(upto));
        Freezing {
            cluster: self.router.cluster.clone(),
            machines: self.machines.values().map(freeze).collect(),
        }
    }
}

/// Starts the machine `name`, which was added at the index `since`.
fn start(
    catalog: &SnapshotCatalog,
    neighbourhood: &Arc<Neighbourhood>,
    name: MachineName,
    since: LogIndex,
) -> Result<MachineHandle, StorageError> {
    let context = MachineContext {
        name,
        since,
        catalog: catalog.for_machine(),
    };
    let machine = MachineHandle::new(context, Arc::clone(neighbourhood))?;
    if let Some(clients) = &neighbourhood.clients {
        machine.start_thread(clients).map_err(|error| {
            StorageError::Refused(format!(
                "cannot start the runtime of a state machine: {error}"
            ))
        })?;
    }
    Ok(machine)
}

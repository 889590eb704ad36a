//! The dispatcher: applies each entry to the cluster's state, and gives the state machines their steps.
//!
//! It waits for no machine, unless too much waits for one. Each has a queue and a task, so that its troubles delay no other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rkv_auth::Auth;
use rkv_storage::{SnapshotFile, StorageError};
use rkv_types::{LogIndex, MachineName, ModuleId, NodeId, failpoint};
use rkv_wire::{Entry, LogId, Proposal, Reply, StoredMembership, proposal_of, versions};
use tokio::sync::{Mutex, oneshot, watch};
use tokio::task::block_in_place;

use crate::error::FsmError;
use crate::handle::{FsmHandle, Neighbourhood};
use crate::log::{ClusterState, MAIN, Router};
use crate::machine::{FrozenMachine, Place};
use crate::queue::{Batch, Responder};
use crate::snapshot::{Shelf, Stores};

/// Who does the work of the state machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// Each has a task. Needs a tokio runtime with several threads.
    Tasks,
    /// The caller, with [`FsmHandle::work`] or [`Machines::settle`].
    ByHand,
}

/// The published state of the cluster. A state machine may be behind it, and is never ahead.
#[derive(Debug, Default)]
pub struct Cluster {
    /// The uploaded modules with their sizes in bytes.
    pub modules: Arc<BTreeMap<ModuleId, u64>>,
    /// Ids of removed nodes.
    pub retired: Arc<BTreeSet<NodeId>>,
    /// Users, roles and tokens.
    pub auth: Arc<Auth>,
    /// The log version in use.
    pub log_version: u32,
    /// The state machines.
    pub machines: BTreeMap<MachineName, FsmHandle>,
}

/// The cluster's state and the state machines of a node. Clones share them.
#[derive(Debug, Clone)]
pub struct Machines(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    shelf: Shelf,
    pace: Pace,
    main: FsmHandle,
    neighbourhood: Arc<Neighbourhood>,
    /// Locked while entries are passed on, so that all machines can be frozen after the same one.
    dispatch: Mutex<Dispatch>,
    cluster: watch::Sender<Arc<Cluster>>,
    applied: watch::Sender<Option<LogIndex>>,
    /// The last checkpoint that asked for a snapshot.
    snapshots_due: watch::Sender<Option<LogIndex>>,
}

#[derive(Debug)]
struct Dispatch {
    router: Router,
    /// By the entries that added them.
    machines: BTreeMap<LogIndex, FsmHandle>,
    /// The states at the last checkpoint that asked for a snapshot, until that is begun.
    due: Option<Freezing>,
    /// Without tasks: the machines that were removed, until they have done their last work.
    removed: Vec<FsmHandle>,
    /// With the deliberate bug `activation-overtakes-upload`: modules that are stored too late.
    late: Vec<(Vec<u8>, LogIndex)>,
}

/// The cluster after one entry, and its machines as soon as they have got there. The main one is the first.
#[derive(Debug)]
pub(crate) struct Freezing {
    pub(crate) cluster: ClusterState,
    pub(crate) machines: Vec<(FsmHandle, oneshot::Receiver<FrozenMachine>)>,
}

/// What entries have led to, before it is passed on.
#[derive(Default)]
struct Unsent {
    batches: BTreeMap<LogIndex, Batch>,
    replies: Vec<(Responder, Reply)>,
    /// Whether there was anything but commands.
    has_news: bool,
}

impl Machines {
    /// A cluster with a main state machine and no module, until a snapshot is installed or entries are applied.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn open(stores: Stores, pace: Pace) -> Result<Self, StorageError> {
        let (shelf, neighbourhood) = (Shelf::new(stores), Arc::default());
        let main = start(&shelf, pace, &neighbourhood, (MachineName::main(), MAIN))?;
        let dispatch = Dispatch {
            router: shelf.router(ClusterState::default()),
            machines: BTreeMap::from([(MAIN, main.clone())]),
            due: None,
            removed: Vec::new(),
            late: Vec::new(),
        };
        Ok(Self(Arc::new(Shared {
            shelf,
            pace,
            main,
            neighbourhood,
            cluster: watch::Sender::new(dispatch.published()),
            dispatch: Mutex::new(dispatch),
            applied: watch::Sender::default(),
            snapshots_due: watch::Sender::default(),
        })))
    }

    /// The state machine that every cluster has.
    pub fn main(&self) -> &FsmHandle {
        &self.0.main
    }

    /// All state machines at present, the main one first.
    pub fn all(&self) -> Vec<FsmHandle> {
        let mut all: Vec<FsmHandle> = self.cluster().machines.values().cloned().collect();
        all.sort_by_key(|machine| !machine.name().is_main());
        all
    }

    /// The state of the cluster at present.
    pub fn cluster(&self) -> Arc<Cluster> {
        Arc::clone(&self.0.cluster.borrow())
    }

    /// The state of the cluster, whenever it may have changed.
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
        // Fails only without a sender, which this value keeps.
        let _ = applied.wait_for(|applied| *applied >= Some(index)).await;
    }

    /// Changes when a checkpoint asks for a snapshot.
    pub fn snapshots_due(&self) -> watch::Receiver<Option<LogIndex>> {
        self.0.snapshots_due.subscribe()
    }

    /// Waits until a state machine cannot go on, so that the node must stop. Returns why.
    pub async fn failed(&self) -> String {
        let mut failure = self.0.neighbourhood.failure.subscribe();
        let failure = failure.wait_for(Option::is_some).await;
        failure.ok().and_then(|it| it.clone()).unwrap_or_default()
    }

    /// Fails if a state machine cannot go on.
    pub fn expect_running(&self) -> Result<(), FsmError> {
        let failure = self.0.neighbourhood.failure.borrow().clone();
        failure.map_or(Ok(()), |reason| Err(FsmError::Stopped(reason)))
    }

    pub(crate) fn shelf(&self) -> &Shelf {
        &self.0.shelf
    }

    pub(crate) async fn last_entry(&self) -> (Option<LogId>, StoredMembership) {
        let cluster = &self.0.dispatch.lock().await.router.cluster;
        (cluster.applied, cluster.membership.clone())
    }

    /// Applies the next entries to the cluster's state, and passes them on. Each machine answers for its own.
    ///
    /// # Errors
    /// Why the node must stop.
    pub async fn apply(&self, entries: Vec<(Entry, Option<Responder>)>) -> Result<(), FsmError> {
        let dispatch = &mut *self.0.dispatch.lock().await;
        for (module, index) in std::mem::take(&mut dispatch.late) {
            self.0.shelf.stores.registry.store(&module, index)?;
        }
        let is_about_rights =
            |(entry, _): &_| matches!(proposal_of(entry), Some(Proposal::Auth(_)));
        if entries.iter().any(is_about_rights) {
            // After a restart the node applies what it knows to be committed, and then serves. That must not be less.
            self.0.shelf.stores.log.flush_committed().await?;
        }
        let mut unsent = Unsent::default();
        for (entry, responder) in entries {
            let mut is_needed = false;
            if let Some(module) = dispatch.router.removal_in_doubt(&entry) {
                self.send(dispatch, std::mem::take(&mut unsent));
                self.main().work_until(self.dispatched()).await;
                is_needed = self.main().view().needs(module);
            }
            if is_command(&entry) {
                self.route(dispatch, &mut unsent, (entry, responder), is_needed)?;
                continue;
            }
            unsent.has_news = true;
            let route = || self.route_other(dispatch, &mut unsent, (entry, responder), is_needed);
            block_in_place(route)?;
        }
        self.send(dispatch, unsent);
        for machine in dispatch.machines.values() {
            while machine.0.queue.is_full() && machine.work().await {}
        }
        self.expect_running()
    }

    /// Returns whether the entry asks for a snapshot.
    fn route(
        &self,
        dispatch: &mut Dispatch,
        unsent: &mut Unsent,
        (entry, mut responder): (Entry, Option<Responder>),
        is_needed: bool,
    ) -> Result<bool, FsmError> {
        let index = entry.log_id.index;
        let mut routed = dispatch.router.route(entry, is_needed)?;
        if let Some(bytes) = routed.upload.take() {
            self.store(dispatch, bytes, index)?;
        }
        if let Some(reply) = routed.reply.take() {
            unsent
                .replies
                .extend(responder.take().map(|it| (it, reply)));
        }
        let asks_for_snapshot = routed.asks_for_snapshot();
        let mut push = |since, step, responder| {
            let batch: &mut Batch = unsent.batches.entry(since).or_default();
            batch.push(step, responder);
        };
        match routed.addressee() {
            Some(since) => push(since, routed.into_step(), responder),
            None => {
                for since in dispatch.machines.keys() {
                    if let Some(step) = routed.step_of(*since) {
                        push(*since, step, None);
                    }
                }
            }
        }
        Ok(asks_for_snapshot)
    }

    /// Routes an entry that may need the disk.
    fn route_other(
        &self,
        dispatch: &mut Dispatch,
        unsent: &mut Unsent,
        applicable: (Entry, Option<Responder>),
        is_needed: bool,
    ) -> Result<(), FsmError> {
        let removed = match proposal_of(&applicable.0) {
            Some(Proposal::ModuleChunk { .. }) => {
                failpoint::crash_at("module-chunk");
                None
            }
            Some(Proposal::RemoveModule { module }) if !is_needed => Some(*module),
            _ => None,
        };
        let machines = Arc::clone(&dispatch.router.cluster.machines);
        let log_version = dispatch.router.cluster.log_version;
        let asks_for_snapshot = self.route(dispatch, unsent, applicable, is_needed)?;
        if log_version != dispatch.router.cluster.log_version {
            self.note_version(&dispatch.router.cluster)?;
        }
        if let Some(module) = removed {
            self.0.shelf.stores.registry.forget(module);
        }
        if machines != dispatch.router.cluster.machines {
            self.follow_machines(dispatch, &mut unsent.batches)?;
        }
        if asks_for_snapshot {
            self.send(dispatch, std::mem::take(unsent));
            dispatch.due = Some(dispatch.freeze());
            self.0.snapshots_due.send_replace(self.dispatched());
        }
        Ok(())
    }

    fn store(
        &self,
        dispatch: &mut Dispatch,
        bytes: Vec<u8>,
        index: LogIndex,
    ) -> Result<(), FsmError> {
        if failpoint::is_armed("activation-overtakes-upload") {
            dispatch.late.push((bytes, index));
            return Ok(());
        }
        let registry = &self.0.shelf.stores.registry;
        failpoint::crash_at("module-before-store");
        let module = registry.store(&bytes, index)?;
        failpoint::crash_at("module-after-store");
        self.prepare(module);
        Ok(())
    }

    fn note_version(&self, cluster: &ClusterState) -> Result<(), StorageError> {
        match cluster.log_version >= versions::HAS_PARTS {
            true => self.0.shelf.stores.database.shut_out_older_builds(),
            false => Ok(()),
        }
    }

    /// Compiles a module ahead of its activation.
    fn prepare(&self, module: ModuleId) {
        if self.0.pace == Pace::Tasks {
            self.0.shelf.stores.registry.prepare(module);
        }
    }

    /// Starts the machines that the cluster has gained, and ends those that it has lost, after their last steps.
    fn follow_machines(
        &self,
        dispatch: &mut Dispatch,
        batches: &mut BTreeMap<LogIndex, Batch>,
    ) -> Result<(), FsmError> {
        let Shared {
            shelf,
            pace,
            neighbourhood,
            ..
        } = &*self.0;
        let cluster = &dispatch.router.cluster;
        let present: BTreeSet<LogIndex> = cluster.machines.values().copied().collect();
        let is_removed = |since: &LogIndex, _: &mut FsmHandle| !present.contains(since);
        for (since, removed) in dispatch.machines.extract_if(.., is_removed) {
            let last = batches.remove(&since).unwrap_or_default();
            removed.0.queue.pass(last, cluster.applied);
            removed.0.queue.end();
            if *pace == Pace::ByHand {
                dispatch.removed.push(removed);
            }
        }
        for (name, since) in cluster.machines.iter() {
            if !dispatch.machines.contains_key(since) {
                let added = start(shelf, *pace, neighbourhood, (name.clone(), *since))?;
                dispatch.machines.insert(*since, added);
            }
        }
        let has_several = present.len() > 1;
        neighbourhood
            .has_several
            .store(has_several, Ordering::Relaxed);
        let upto = cluster.applied.map_or(0, |id| id.index);
        if let Err(error) = shelf.stores.folders.retain(&present, upto) {
            tracing::warn!(%error, "cannot delete what a removed state machine has left");
        }
        Ok(())
    }

    /// Publishes the cluster's state, gives the machines their steps, and answers for the cluster.
    fn send(&self, dispatch: &Dispatch, mut unsent: Unsent) {
        let upto = dispatch.router.cluster.applied;
        if unsent.has_news {
            // First: what a machine answers is checked against rights that are at least as new.
            self.0.cluster.send_replace(dispatch.published());
        }
        for (since, machine) in &dispatch.machines {
            let batch = unsent.batches.remove(since).unwrap_or_default();
            if machine.0.queue.pass(batch, upto) && self.0.pace == Pace::Tasks {
                machine.work_if_short();
            }
        }
        self.0.applied.send_replace(upto.map(|id| id.index));
        for (responder, reply) in unsent.replies {
            responder(reply);
        }
    }

    /// Stores a snapshot, and takes the cluster's state from it. Each machine then loads its part.
    ///
    /// # Errors
    /// Why the node must stop.
    pub async fn install(&self, file: SnapshotFile) -> Result<(), FsmError> {
        let dispatch = &mut *self.0.dispatch.lock().await;
        let shelf = &self.0.shelf;
        block_in_place(|| {
            // The file has to be durable before the state is replaced: openraft then purges the log before it.
            let contents = shelf.contents(shelf.stores.snapshots.keep(file)?)?;
            contents.store_modules(&shelf.stores.registry)?;
            dispatch.router.cluster = contents.cluster()?;
            self.note_version(&dispatch.router.cluster)?;
            dispatch.due = None;
            self.follow_machines(dispatch, &mut BTreeMap::new())?;
            for machine in dispatch.machines.values() {
                machine.0.queue.install(contents.clone());
            }
            Ok::<_, FsmError>(())
        })?;
        let unsent = Unsent {
            has_news: true,
            ..Unsent::default()
        };
        self.send(dispatch, unsent);
        for module in dispatch.router.cluster.modules.keys() {
            self.prepare(*module);
        }
        self.expect_running()
    }

    /// Freezes everything after the last checkpoint that asked for a snapshot, if `is_due` and that was not written yet.
    /// Or else after the present entry.
    pub(crate) async fn freeze(&self, is_due: bool) -> Freezing {
        let mut dispatch = self.0.dispatch.lock().await;
        let newest = self.0.shelf.stores.snapshots.indexes().pop();
        let due = dispatch.due.take_if(|_| is_due);
        let due = due.filter(|due| due.cluster.applied.map(|id| id.index) > newest);
        due.unwrap_or_else(|| dispatch.freeze())
    }

    /// Notes that an earlier process has applied everything so far. A machine serves once it has got there again.
    pub fn mark_loading(&self) {
        for machine in self.all() {
            machine.0.queue.mark_loading();
        }
    }

    /// Ends all machines once their present calls have ended.
    pub async fn close(&self) {
        for machine in self.all() {
            machine.close().await;
        }
    }

    /// Does everything that waits for the machines.
    pub async fn settle(&self) {
        let removed = std::mem::take(&mut self.0.dispatch.lock().await.removed);
        for machine in removed.into_iter().chain(self.all()) {
            while machine.work().await {}
        }
    }

    /// Waits until each machine has applied its entries up to `index`.
    pub async fn wait_applied(&self, index: LogIndex) {
        // After that, no machine is listed that was removed before the entry and would never reach it.
        self.wait_dispatched(index).await;
        for machine in self.all() {
            machine.wait_applied(index).await;
        }
    }
}

impl Dispatch {
    fn published(&self) -> Arc<Cluster> {
        let cluster = &self.router.cluster;
        let by_name = |machine: &FsmHandle| (machine.name().clone(), machine.clone());
        Arc::new(Cluster {
            modules: Arc::clone(&cluster.modules),
            retired: Arc::clone(&cluster.retired),
            auth: Arc::clone(&cluster.auth),
            log_version: cluster.log_version,
            machines: self.machines.values().map(by_name).collect(),
        })
    }

    fn freeze(&self) -> Freezing {
        let freeze = |machine: &FsmHandle| (machine.clone(), machine.0.queue.freeze());
        Freezing {
            cluster: self.router.cluster.clone(),
            machines: self.machines.values().map(freeze).collect(),
        }
    }
}

/// Starts the machine of this name that was added at this entry.
fn start(
    shelf: &Shelf,
    pace: Pace,
    neighbourhood: &Arc<Neighbourhood>,
    (name, since): (MachineName, LogIndex),
) -> Result<FsmHandle, StorageError> {
    let shelf = shelf.for_machine();
    let machine = FsmHandle::new(Place { name, since, shelf }, Arc::clone(neighbourhood))?;
    if pace == Pace::Tasks {
        #[allow(clippy::disallowed_methods, reason = "it ends with the machine")]
        tokio::spawn(machine.clone().serve());
    }
    Ok(machine)
}

/// The command of an entry, whichever machine it is for.
pub(crate) fn command_of(entry: &Entry) -> Option<&rkv_wire::Command> {
    match proposal_of(entry)? {
        Proposal::Machine { content, .. } => content.proposal().command(),
        proposal => proposal.command(),
    }
}

fn is_command(entry: &Entry) -> bool {
    command_of(entry).is_some()
}

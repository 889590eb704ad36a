//! The dispatcher: applies each entry to the cluster state, and queues the machine entries for the state machines.
//!
//! Each machine has its own queue and thread, so that a slow machine delays no other. The dispatcher waits for a machine
//! when the machine's queue is full.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rkv_storage::{SnapshotFile, StorageError};
use rkv_types::{LogIndex, ModuleId, failpoint};
use rkv_wire::{Checkpoint, Entry, Proposal, Reply, proposal_of};
use tokio::task::block_in_place;

use super::{Dispatch, Machines, Pace, Shared, start};
use crate::error::MachineError;
use crate::handle::{Batch, MachineHandle, Responder};

/// Machine entries and replies that are routed, but not yet passed on.
#[derive(Default)]
struct Unsent {
    batches: BTreeMap<LogIndex, Batch>,
    replies: Vec<(Responder, Reply)>,
    /// Whether any entry was not a command, so that the cluster state may have changed.
    has_news: bool,
    /// The capacity of the first batch. Usually all entries are for one machine.
    expected: usize,
}

impl Machines {
    /// Applies the next entries to the cluster state, and queues them for the machines. Each machine sends the replies
    /// to its own entries.
    ///
    /// # Errors
    /// Why the node must stop.
    pub async fn apply(
        &self,
        entries: Vec<(Entry, Option<Responder>)>,
    ) -> Result<(), MachineError> {
        let dispatch = &mut *self.0.dispatch.lock().await;
        for (module, index) in std::mem::take(&mut dispatch.late) {
            self.0.catalog.stores.registry.store(&module, index)?;
        }
        if entries.iter().any(|(entry, _)| must_outlast_restart(entry)) {
            // After a restart, the node serves once it has applied the entries that it knows to be committed. These
            // entries must be among them.
            self.0.catalog.stores.log.flush_committed().await?;
        }
        let mut unsent = Unsent {
            expected: entries.len(),
            ..Unsent::default()
        };
        for (entry, responder) in entries {
            if command_of(&entry).is_some() {
                self.route(dispatch, &mut unsent, entry, responder)?;
                continue;
            }
            if let Some(&Proposal::RemoveModule { module }) = proposal_of(&entry)
                && !dispatch.router.cluster.rules().leader_removes_modules
            {
                self.send(dispatch, std::mem::take(&mut unsent));
                self.remove_unless_main_needs(dispatch, module).await;
            }
            unsent.has_news = true;
            let route = || self.route_other(dispatch, &mut unsent, entry, responder);
            block_in_place(route)?;
        }
        self.send(dispatch, unsent);
        while let Some(since) = dispatch.full.pop_first() {
            if let Some(machine) = dispatch.machines.get(&since) {
                while is_full(machine) && machine.work().await {}
            }
        }
        self.expect_running()
    }

    /// Returns whether the entry asks for a snapshot.
    fn route(
        &self,
        dispatch: &mut Dispatch,
        unsent: &mut Unsent,
        entry: Entry,
        mut responder: Option<Responder>,
    ) -> Result<bool, MachineError> {
        let index = entry.log_id.index;
        let mut routed = dispatch.router.route(entry)?;
        if let Some(bytes) = routed.upload.take() {
            self.store(dispatch, bytes, index)?;
        }
        if let Some(reply) = routed.reply.take()
            && let Some(responder) = responder.take()
        {
            unsent.replies.push((responder, reply));
        }
        let asks_for_snapshot = routed.asks_for_snapshot();
        let mut push = |since, machine_entry, responder| {
            let new = || Batch::with_capacity(std::mem::take(&mut unsent.expected));
            let batch = unsent.batches.entry(since).or_insert_with(new);
            batch.push(machine_entry, responder);
        };
        match routed.addressee() {
            Some(since) => push(since, routed.into_entry(), responder),
            None => {
                for since in dispatch.machines.keys() {
                    if let Some(machine_entry) = routed.entry_for(*since) {
                        push(*since, machine_entry, None);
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
        entry: Entry,
        responder: Option<Responder>,
    ) -> Result<(), MachineError> {
        let rules = dispatch.router.cluster.rules();
        let removed = match proposal_of(&entry) {
            Some(Proposal::ModuleChunk { .. }) => {
                failpoint::crash_at("module-chunk");
                None
            }
            Some(Proposal::Checkpoint(Checkpoint { hold: true, .. })) => {
                self.0.pin.begin();
                dispatch.due = None;
                None
            }
            Some(Proposal::RemoveModule { module }) if rules.leader_removes_modules => {
                Some(*module)
            }
            _ => None,
        };
        let machines = Arc::clone(&dispatch.router.cluster.machines);
        let log_version = dispatch.router.cluster.log_version;
        let asks_for_snapshot = self.route(dispatch, unsent, entry, responder)?;
        if log_version != dispatch.router.cluster.log_version {
            self.note_log_version(dispatch)?;
        }
        if let Some(module) = removed {
            self.0.catalog.stores.registry.forget(module);
        }
        if machines != dispatch.router.cluster.machines {
            self.follow_machines(dispatch, &mut unsent.batches)?;
        }
        if asks_for_snapshot {
            self.send(dispatch, std::mem::take(unsent));
            dispatch.due = Some(dispatch.freeze());
            self.unpin_snapshots(dispatch);
            self.0.snapshots_due.send_replace(self.dispatched());
        }
        Ok(())
    }

    fn store(
        &self,
        dispatch: &mut Dispatch,
        bytes: Vec<u8>,
        index: LogIndex,
    ) -> Result<(), MachineError> {
        if failpoint::is_armed("activation-overtakes-upload") {
            dispatch.late.push((bytes, index));
            return Ok(());
        }
        let registry = &self.0.catalog.stores.registry;
        failpoint::crash_at("module-before-store");
        let module = registry.store(&bytes, index)?;
        failpoint::crash_at("module-after-store");
        self.prepare(module);
        Ok(())
    }

    /// Adds a module that no entry has uploaded. Only for a replay of a past that has not happened: a node would diverge.
    ///
    /// # Errors
    /// If the disk fails.
    pub async fn add_module(&self, bytes: &[u8]) -> Result<ModuleId, StorageError> {
        let cluster = &mut self.0.dispatch.lock().await.router.cluster;
        let index = cluster.applied.map_or(0, |id| id.index);
        let module = self.0.catalog.stores.registry.store(bytes, index)?;
        Arc::make_mut(&mut cluster.modules).insert(module, bytes.len() as u64);
        Ok(module)
    }

    /// Waits until the main machine has applied all dispatched entries, then removes `module` unless that machine needs it.
    async fn remove_unless_main_needs(&self, dispatch: &mut Dispatch, module: ModuleId) {
        self.main().work_until(self.dispatched()).await;
        if !self.main().view().needs(module) {
            Arc::make_mut(&mut dispatch.router.cluster.modules).remove(&module);
            block_in_place(|| self.0.catalog.stores.registry.forget(module));
        }
    }

    fn note_log_version(&self, dispatch: &Dispatch) -> Result<(), StorageError> {
        let database = &self.0.catalog.stores.database;
        database.note_log_version(dispatch.router.cluster.log_version)
    }

    fn unpin_snapshots(&self, dispatch: &Dispatch) {
        let applied = dispatch.router.cluster.applied;
        self.0.pin.end(applied.map_or(0, |id| id.index));
    }

    /// Compiles a module ahead of its activation.
    fn prepare(&self, module: ModuleId) {
        if self.0.pace == Pace::Threads {
            self.0.catalog.stores.registry.prepare(module);
        }
    }

    /// Starts the machines that were added to the cluster, and stops the removed ones after their last entries.
    fn follow_machines(
        &self,
        dispatch: &mut Dispatch,
        batches: &mut BTreeMap<LogIndex, Batch>,
    ) -> Result<(), MachineError> {
        let Shared {
            catalog,
            pace,
            neighbourhood,
            ..
        } = &*self.0;
        let cluster = &dispatch.router.cluster;
        let present: BTreeSet<LogIndex> = cluster.machines.values().copied().collect();
        let is_removed = |since: &LogIndex, _: &mut MachineHandle| !present.contains(since);
        for (since, removed) in dispatch.machines.extract_if(.., is_removed) {
            if let Some(last) = batches.remove(&since) {
                removed.0.queue.pass(last, cluster.applied);
            }
            removed.0.queue.end(cluster.applied);
            if *pace == Pace::ByHand {
                dispatch.removed.push(removed);
            }
        }
        for (name, since) in cluster.machines.iter() {
            if !dispatch.machines.contains_key(since) {
                let added = start(catalog, neighbourhood, name.clone(), *since)?;
                dispatch.machines.insert(*since, added);
            }
        }

        let upto = cluster.applied.map_or(0, |id| id.index);
        if let Err(error) = catalog.stores.folders.retain(&present, upto) {
            tracing::warn!(%error, "cannot delete what a removed state machine has left");
        }
        Ok(())
    }

    /// Publishes the cluster state, queues the machine entries, and sends the replies that the cluster has computed.
    fn send(&self, dispatch: &mut Dispatch, unsent: Unsent) {
        let upto = dispatch.router.cluster.applied;
        if unsent.has_news {
            // Publish first, so that a machine's responses are checked against rights that are at least as new as the
            // machine's state.
            self.0.cluster.send_replace(dispatch.published());
        }
        let has_skipped = unsent.batches.len() < dispatch.machines.len();
        for (since, batch) in unsent.batches {
            let Some(machine) = dispatch.machines.get(&since) else {
                continue;
            };
            machine.0.queue.pass(batch, upto);
            if is_full(machine) {
                dispatch.full.insert(since);
            }
        }
        let dispatched = &self.0.neighbourhood.dispatched;
        dispatched.advance(upto);
        if has_skipped {
            dispatched.skipped.notify_waiters();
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
    pub async fn install(&self, file: SnapshotFile) -> Result<(), MachineError> {
        let dispatch = &mut *self.0.dispatch.lock().await;
        let catalog = &self.0.catalog;
        block_in_place(|| {
            // The file must be durable before the state is replaced, because openraft then purges the log up to the
            // snapshot.
            let contents = catalog.contents(catalog.stores.snapshots.keep(file)?)?;
            catalog.discard_unreachable(&contents)?;
            contents.store_modules(&catalog.stores.registry)?;
            dispatch.router.cluster = contents.cluster()?;
            self.note_log_version(dispatch)?;
            dispatch.due = None;
            self.unpin_snapshots(dispatch);
            self.follow_machines(dispatch, &mut BTreeMap::new())?;
            for (since, machine) in &dispatch.machines {
                let is_stored = contents
                    .part(*since)
                    .is_ok_and(|part| part.meta.is_stored());
                machine.0.queue.install(contents.clone(), is_stored);
            }
            Ok::<_, MachineError>(())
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
}

fn is_full(machine: &MachineHandle) -> bool {
    machine.0.queue.is_full(|| machine.view().is_stored())
}

/// The command of an entry, whichever machine it is for.
pub(crate) fn command_of(entry: &Entry) -> Option<&rkv_wire::Command> {
    match proposal_of(entry)? {
        Proposal::Machine { content, .. } => content.proposal().command(),
        proposal => proposal.command(),
    }
}

/// Whether the entry, once applied, must be applied again after a restart before the node serves.
fn must_outlast_restart(entry: &Entry) -> bool {
    matches!(
        proposal_of(entry),
        Some(Proposal::Auth(_) | Proposal::Checkpoint(Checkpoint { hold: true, .. }))
    )
}

//! The state machines of a node: hands each its entries of the log.
//!
//! As long as the main one is alone, its entries are applied where openraft hands them over, which needs no other task. With
//! several machines, each has a task and a queue ([`Queue`]), so that the troubles of one delay no other.

mod freeze;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rkv_storage::{CrashRecord, SnapshotFile, StorageError};
use rkv_types::{LogIndex, MachineName};
use rkv_wire::{Proposal, Reply, proposal_of};
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::task::block_in_place;

use crate::actor::{Applicable, Batch};
use crate::executor::change_auth;
use crate::handle::FsmHandle;
use crate::modules::{MachineParts, Stores, shared_entry, with_content};
use crate::state::{ClusterState, FsmError, HostState, read_head};
pub(crate) use freeze::release;

/// The state machines beside the main one.
pub type Others = Arc<BTreeMap<MachineName, FsmHandle>>;

/// The state machines of a node. Clones share them.
#[derive(Debug, Clone)]
pub struct Machines {
    main: FsmHandle,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    stores: Stores,
    /// What the machines beside the main one need of the cluster, at the last entry passed on. `None` while the main one is
    /// alone. Locked while entries are passed on, so that all machines can be asked for the same entry.
    cluster: Mutex<Option<ClusterState>>,
    others: watch::Sender<Others>,
}

impl Machines {
    /// The main state machine, without a state until a snapshot is installed or entries are applied.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn open(stores: Stores, crashes: CrashRecord) -> Result<Self, StorageError> {
        Ok(Self {
            main: FsmHandle::new(MachineParts::main(&stores, crashes)?),
            shared: Arc::new(Shared {
                stores,
                cluster: Mutex::default(),
                others: watch::Sender::default(),
            }),
        })
    }

    /// The state machine that every cluster has.
    pub fn main(&self) -> &FsmHandle {
        &self.main
    }

    /// All state machines at present, the main one first.
    pub fn all(&self) -> Vec<FsmHandle> {
        let others = self.present();
        let all = std::iter::once(&self.main).chain(others.values());
        all.cloned().collect()
    }

    /// The others at present.
    pub fn present(&self) -> Others {
        Arc::clone(&self.shared.others.borrow())
    }

    /// The others. Changes when one is added or removed.
    pub fn others(&self) -> watch::Receiver<Others> {
        self.shared.others.subscribe()
    }

    /// Applies the next entries of the log, or passes them on.
    pub(crate) async fn apply(&self, mut entries: Vec<Applicable>) -> Result<(), FsmError> {
        let mut cluster = self.shared.cluster.lock().await;
        while !entries.is_empty() {
            let rest = entries.split_off(until_gap(&entries));
            if cluster.is_none() {
                let adds = |(entry, _): &Applicable| {
                    matches!(proposal_of(entry), Some(Proposal::AddMachine { .. }))
                };
                let alone = entries.iter().position(adds).unwrap_or(entries.len());
                let others = entries.split_off(alone);
                self.apply_alone(std::mem::replace(&mut entries, others))
                    .await?;
            }
            if !entries.is_empty() {
                self.pass_on(&mut cluster, entries).await?;
            }
            entries = rest;
        }
        Ok(())
    }

    async fn apply_alone(&self, entries: Vec<Applicable>) -> Result<(), FsmError> {
        let (Some((first, _)), Some((last, _))) = (entries.first(), entries.last()) else {
            return Ok(());
        };
        let batch = Batch {
            after: None,
            from: first.log_id.index,
            upto: last.log_id,
            entries,
        };
        for (responder, reply) in self.main.actor.apply(batch).await? {
            responder.send(reply);
        }
        Ok(())
    }

    /// Gives each machine its part of consecutive entries.
    async fn pass_on(
        &self,
        cluster: &mut MutexGuard<'_, Option<ClusterState>>,
        entries: Vec<Applicable>,
    ) -> Result<(), FsmError> {
        let (Some((first, _)), Some((last, _))) = (entries.first(), entries.last()) else {
            return Ok(());
        };
        let (from, upto) = (first.log_id.index, last.log_id);
        let state = match &mut **cluster {
            Some(cluster) => cluster,
            None => cluster.insert(self.begin().await?),
        };
        let mut others = self.present();
        let mut parts: BTreeMap<MachineName, Vec<Applicable>> = BTreeMap::new();
        let mut main = Vec::with_capacity(entries.len());
        for (entry, responder) in entries {
            match proposal_of(&entry) {
                Some(Proposal::Machine { machine, content }) => {
                    if others.contains_key(machine) {
                        let own = with_content(&entry, (**content).clone());
                        parts
                            .entry(machine.clone())
                            .or_default()
                            .push((own, responder));
                    } else if let Some(responder) = responder {
                        let reason = format!("there is no state machine `{machine}`");
                        responder.send(Reply::Rejected(reason));
                    }
                    continue;
                }
                Some(Proposal::AddMachine { machine }) => {
                    let is_new = !state.machines.contains_key(machine);
                    if is_new && state.add_machine(machine, entry.log_id.index).is_ok() {
                        let host = HostState {
                            applied: Some(entry.log_id),
                            cluster: state.for_new_machine(),
                            ..HostState::default()
                        };
                        let added = self.create(machine, entry.log_id.index, Some(host)).await?;
                        Arc::make_mut(&mut others).insert(machine.clone(), added);
                    }
                }
                Some(Proposal::RemoveMachine { machine }) => {
                    Arc::make_mut(&mut state.machines).remove(machine);
                    if let Some(removed) = Arc::make_mut(&mut others).remove(machine) {
                        let own = parts.remove(machine).unwrap_or_default();
                        removed.queue.pass(from, entry.log_id, own);
                        removed.queue.end();
                    }
                }
                proposal => {
                    if let Some(Proposal::Auth(change)) = proposal {
                        // The main one answers.
                        let _ = change_auth(change, state);
                    }
                    if let Some(shared) = shared_entry(&entry) {
                        for machine in others.keys() {
                            let own = parts.entry(machine.clone()).or_default();
                            own.push((shared.clone(), None));
                        }
                    }
                }
            }
            main.push((entry, responder));
        }
        // Before the main one answers: then the client can call a machine that it has added.
        self.publish(Arc::clone(&others), upto.index);
        self.main.queue.pass(from, upto, main);
        for (name, machine) in others.iter() {
            let own = parts.remove(name).unwrap_or_default();
            machine.queue.pass(from, upto, own);
        }
        self.main.queue.room().await?;
        for machine in others.values() {
            machine.queue.room().await?;
        }
        Ok(())
    }

    /// Gives the main machine a task of its own, and returns the state of the cluster.
    async fn begin(&self) -> Result<ClusterState, FsmError> {
        let read = self.main.actor.call(|worker| {
            let host = &worker.executor.machine.host;
            Ok((host.applied, host.cluster.clone()))
        });
        let (applied, cluster) = read.await?;
        self.main.queue.restart(applied).await;
        self.main.run();
        Ok(cluster)
    }

    /// Publishes the machines that exist after the entry `upto`.
    fn publish(&self, others: Others, upto: LogIndex) {
        let is_same = |now: &Others| {
            let ids = |all: &Others| all.values().map(FsmHandle::since).collect::<Vec<_>>();
            ids(now) == ids(&others)
        };
        if is_same(&self.shared.others.borrow()) {
            return;
        }
        let since: BTreeSet<LogIndex> = others.values().map(FsmHandle::since).collect();
        if let Err(error) = block_in_place(|| self.shared.stores.folders.retain(&since, upto)) {
            tracing::warn!(%error, "cannot delete what a removed state machine has left");
        }
        self.shared.others.send_replace(others);
    }

    /// Starts the machine that was added at `since`.
    async fn create(
        &self,
        name: &MachineName,
        since: LogIndex,
        host: Option<HostState>,
    ) -> Result<FsmHandle, FsmError> {
        let stores = &self.shared.stores;
        let parts = block_in_place(|| MachineParts::beside(stores, name.clone(), since))?;
        let seen = host.as_ref().and_then(|host| host.applied);
        let machine = match host {
            Some(host) => FsmHandle::with_state(parts, host),
            None => FsmHandle::new(parts),
        };
        machine.queue.restart(seen).await;
        machine.run();
        // Publishes its first view.
        machine.actor.call(|_| Ok(())).await?;
        Ok(machine)
    }

    /// Stores a snapshot, and replaces the states of all machines by those in it.
    pub(crate) async fn install(&self, file: SnapshotFile) -> Result<(), FsmError> {
        let mut cluster = self.shared.cluster.lock().await;
        // All stop first: a rebuild starts from the newest snapshot, and must not be followed by older entries.
        for machine in self.all() {
            machine.queue.restart(None).await;
        }
        // The file has to be durable before the state is replaced: openraft then purges the log before it.
        let file = &block_in_place(|| self.shared.stores.snapshots.keep(file))?;
        let host = read_head(file)?;
        let covered = host.applied;
        self.main.install(file).await?;
        self.main.queue.restart(covered).await;
        if cluster.is_none() && host.cluster.machines.is_empty() {
            return Ok(());
        }
        if cluster.is_none() {
            self.main.run();
        }
        let before = self.present();
        let mut others = BTreeMap::new();
        for (name, since) in host.cluster.machines.iter() {
            let known = before.get(name).filter(|known| known.since() == *since);
            let machine = match known {
                Some(known) => known.clone(),
                None => self.create(name, *since, None).await?,
            };
            machine.install(file).await?;
            machine.queue.restart(covered).await;
            others.insert(name.clone(), machine);
        }
        for (name, machine) in before.iter() {
            if others
                .get(name)
                .is_none_or(|now| now.since() != machine.since())
            {
                machine.queue.end();
            }
        }
        *cluster = Some(host.cluster);
        self.publish(Arc::new(others), covered.map_or(0, |id| id.index));
        Ok(())
    }

    /// Ends all machines once their present calls have ended.
    pub async fn close(&self) {
        for machine in self.all() {
            machine.queue.end();
            machine.close().await;
        }
    }

    /// Whether each machine is usable: not closed, and not interrupted by a panic.
    pub(crate) async fn are_alive(&self) -> bool {
        // One that is being removed is still among them otherwise.
        let _cluster = self.shared.cluster.lock().await;
        self.all().iter().all(FsmHandle::is_alive)
    }

    /// Waits until each machine has applied everything that was handed over.
    pub async fn settle(&self) {
        if let Some(index) = self.main.queue.seen() {
            self.wait_applied(index).await;
        }
    }

    /// Waits until each machine has applied its entries up to `index`.
    pub async fn wait_applied(&self, index: LogIndex) {
        // After that, no machine is listed that was removed before the entry and would never reach it.
        self.main.wait_applied(index).await;
        for machine in self.all() {
            machine.wait_applied(index).await;
        }
    }
}

/// The number of entries up to the first gap in the log.
fn until_gap(entries: &[Applicable]) -> usize {
    let consecutive = |(left, _): &Applicable, (right, _): &Applicable| {
        left.log_id.index + 1 == right.log_id.index
    };
    entries.chunk_by(consecutive).next().map_or(0, <[_]>::len)
}

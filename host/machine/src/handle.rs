//! The state machine as the rest of the node uses it.

use std::sync::Arc;

use bytes::Bytes;
use rkv_metrics::FsmMetrics;
use rkv_storage::{SnapshotFile, SnapshotStore};
use rkv_types::{LogIndex, MachineName};
use rkv_wire::Proposal;
use tokio::sync::watch;

use crate::actor::{Actor, Divergence, Worker};
use crate::events::Events;
use crate::executor::{Answers, Quarantine, QueryError};
use crate::modules::{MachineParts, Registry, Scope};
use crate::queue::Queue;
use crate::state::{ActiveModule, FsmError, HostState};
use crate::view::View;

/// Calls a state machine. Cheap to clone.
#[derive(Debug, Clone)]
pub struct FsmHandle {
    pub(crate) actor: Arc<Actor>,
    pub(crate) queue: Arc<Queue>,
    pub(crate) scope: Scope,
    registry: Registry,
    pub(crate) snapshots: SnapshotStore,
    /// Has the state from before the last activation.
    pub(crate) kept: SnapshotStore,
}

impl FsmHandle {
    /// A state machine without a state, until a snapshot is installed or entries are applied.
    pub(crate) fn new(parts: MachineParts) -> Self {
        Self::with_state(parts, HostState::default())
    }

    /// A state machine that has no module yet.
    pub(crate) fn with_state(parts: MachineParts, host: HostState) -> Self {
        Self {
            queue: Arc::default(),
            scope: parts.scope.clone(),
            registry: parts.registry.clone(),
            snapshots: parts.snapshots.clone(),
            kept: parts.kept.clone(),
            actor: Arc::new(Actor::new(parts, host)),
        }
    }

    /// Applies what is passed to the queue, on a task of its own.
    #[allow(clippy::disallowed_methods, reason = "it ends with the machine")]
    pub(crate) fn run(&self) {
        self.actor.set_apart();
        tokio::spawn(Arc::clone(&self.queue).run(Arc::clone(&self.actor)));
    }

    /// The name. `None` for the main one.
    pub fn name(&self) -> Option<&MachineName> {
        self.scope.name()
    }

    /// The log entry by which this machine, and no other, gets `proposal`.
    pub fn addressed(&self, proposal: Proposal) -> Proposal {
        proposal.for_machine(self.name())
    }

    /// The log entry that added it, 0 for the main one.
    pub fn since(&self) -> LogIndex {
        match self.scope {
            Scope::Main => 0,
            Scope::Named { since, .. } => since,
        }
    }

    /// The error of a snapshot with the name of the machine, if it needs one. If the module has failed, the machine
    /// warns of it until its next snapshot.
    pub(crate) fn blame(&self, error: FsmError) -> FsmError {
        if let FsmError::Snapshot(_) = error {
            self.actor.published.views.send_modify(|view| {
                let view = Arc::make_mut(view);
                view.snapshot_fault = Some(error.to_string());
                view.proven_since = None;
            });
        }
        match (self.name(), error) {
            (Some(name), FsmError::Quarantined(reason)) => {
                FsmError::Quarantined(format!("state machine {name}: {reason}"))
            }
            (_, error) => error,
        }
    }

    /// The state after the last batch of entries.
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.actor.published.views.borrow())
    }

    /// The active module.
    pub fn active(&self) -> Option<Arc<ActiveModule>> {
        self.actor.published.views.borrow().active.clone()
    }

    /// Why the state of this node must not be used, if that is so.
    pub fn quarantine(&self) -> Option<Quarantine> {
        self.actor.published.views.borrow().quarantine().cloned()
    }

    /// Runs queries of one caller on the present state.
    pub async fn query(&self, caller: Option<&str>, queries: Vec<Bytes>) -> Answers {
        if let Some(quarantine) = self.quarantine() {
            return Err(QueryError::Quarantined(quarantine.reason));
        }
        let queries: Vec<&[u8]> = queries.iter().map(|query| &query[..]).collect();
        self.actor.query(caller, &queries).await.map_err(stopped)?
    }

    /// The last entry that needs nothing more from this machine.
    pub fn applied(&self) -> Option<LogIndex> {
        self.queue
            .settled()
            .max(self.actor.published.views.borrow().applied)
    }

    /// Waits until the entry at `index` is applied.
    pub async fn wait_applied(&self, index: LogIndex) {
        let mut views = self.actor.published.views.subscribe();
        loop {
            let progress = self.queue.progress();
            tokio::pin!(progress);
            progress.as_mut().enable();
            views.mark_unchanged();
            if self.applied() >= Some(index) {
                return;
            }
            tokio::select! {
                () = progress => {}
                // Fails only without a sender, which this handle keeps.
                _ = views.changed() => {}
            }
        }
    }

    /// Waits until the published view meets a condition.
    pub async fn wait_for(&self, condition: impl Fn(&View) -> bool) {
        let mut views = self.actor.published.views.subscribe();
        // Fails only without a sender, which this handle keeps.
        let _ = views.wait_for(|view| condition(view)).await;
    }

    /// The modules on this node.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// The events that commands emitted.
    pub fn events(&self) -> &Events {
        &self.actor.published.events
    }

    /// Measurements of calls and snapshots.
    pub fn metrics(&self) -> &FsmMetrics {
        &self.actor.published.metrics
    }

    /// Whether the state machine is usable: not closed, and not interrupted by a panic.
    pub fn is_alive(&self) -> bool {
        self.actor.is_alive()
    }

    /// Ends the state machine after the present call. Later calls fail.
    pub async fn close(&self) {
        self.actor.close().await;
    }

    /// Sets why the state of this node differs from that of the majority. `None` if it does not.
    pub fn set_diverged(&self, diverged: Option<Quarantine>) {
        let views = &self.actor.published.views;
        views.send_modify(|view| Arc::make_mut(view).set_diverged(diverged));
    }

    /// Changes when a checkpoint shows a difference between this node and the leader.
    pub fn divergences(&self) -> watch::Receiver<Option<Divergence>> {
        self.actor.published.divergences.subscribe()
    }

    /// Changes when a checkpoint asks for a snapshot.
    pub fn snapshots_due(&self) -> watch::Receiver<Option<LogIndex>> {
        self.actor.published.snapshots_due.subscribe()
    }

    /// Replaces the state by that of a snapshot.
    pub(crate) async fn install(&self, file: &SnapshotFile) -> Result<(), FsmError> {
        let install = |worker: &mut Worker| worker.install(file, &self.actor.published);
        self.actor.call(install).await
    }

    /// The entries after `index` on which a module trapped on this node.
    ///
    /// # Errors
    /// If the state machine has stopped.
    pub async fn traps_after(&self, index: LogIndex) -> Result<Vec<LogIndex>, FsmError> {
        let call = self
            .actor
            .call(|worker| Ok(worker.executor.machine.parts.traps.after(index)));
        call.await
    }

    /// Replaces this node's snapshots by one of a peer, and rebuilds the state from that.
    ///
    /// # Errors
    /// Why this node still has no state that it can use.
    pub async fn repair(&self, file: SnapshotFile) -> Result<(), FsmError> {
        let published = &self.actor.published;
        let covered = file.meta().last_log_id;
        let reached = covered.filter(|id| Some(id.index) <= self.applied());
        let repair = |worker: &mut Worker| {
            // The last entries of the snapshot may have been for other machines.
            if let Some(reached) = reached {
                worker.executor.machine.advance(reached);
            }
            worker.repair(&file, published)
        };
        self.actor.call(repair).await?;
        self.set_diverged(None);
        published.counters.count_repair();
        Ok(())
    }
}

fn stopped(error: FsmError) -> QueryError {
    QueryError::Stopped(error.to_string())
}

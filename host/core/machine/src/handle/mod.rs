//! A state machine as the rest of the node uses it.

mod counters;
mod kept;
mod live;
mod published;
mod pulse;
mod queue;
mod status;
mod thread;
mod view;
mod work;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use rkv_map::{Map, Span};
use rkv_metrics::MachineMetrics;
use rkv_state::Progress;
use rkv_storage::{SnapshotFile, StorageError};
use rkv_types::{LogIndex, MachineName};
use rkv_wire::Proposal;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, watch};

use published::Published;
use pulse::Pulse;
pub(crate) use queue::Batch;
use queue::Queue;
pub use queue::Responder;
pub use status::{MachineStatus, MapStatus};
pub use view::{Divergence, Subject, View};
pub(crate) use work::Neighbourhood;

use crate::apply::left_out_after;
use crate::apply::{Answers, Machine, MachineContext, Quarantine};
use crate::error::MachineError;
use crate::events::Events;
use crate::meta::{ActiveModule, Place};
use crate::registry::Registry;

/// The maximum size of the keys and values in one page of [`MachineHandle::pairs`], in bytes.
const MAX_PAGE_BYTES: usize = 4 << 20;

/// Keys with their values, and whether more follow.
pub type Pairs = (Vec<(Vec<u8>, Vec<u8>)>, bool);

/// Calls a state machine. Cheap to clone.
#[derive(Debug, Clone)]
pub struct MachineHandle(pub(crate) Arc<Inner>);

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) context: MachineContext,
    pub(crate) queue: Queue,
    pub(crate) published: Published,
    /// `None` during a call, after a call that panicked, and once the machine has stopped.
    machine: Mutex<Option<Box<Machine>>>,
    pulse: Pulse,
    /// The runtime on the machine's thread. Empty if the machine has no thread.
    runtime: OnceLock<Handle>,
    neighbourhood: Arc<Neighbourhood>,
}

/// The work of a machine on this node.
#[derive(Debug, Clone, Copy)]
pub struct WorkDone {
    /// The commands since the process started.
    pub commands: u64,
    /// The fuel of all calls since the module started.
    pub fuel: u64,
}

impl MachineHandle {
    /// A state machine without a module.
    pub(crate) fn new(
        context: MachineContext,
        neighbourhood: Arc<Neighbourhood>,
    ) -> Result<Self, StorageError> {
        Ok(Self(Arc::new(Inner {
            machine: Mutex::new(Some(Box::new(Machine::new(context.clone())?))),
            context,
            queue: Queue::new(&neighbourhood.dispatched),
            published: Published::default(),
            pulse: Pulse::default(),
            runtime: OnceLock::new(),
            neighbourhood,
        })))
    }

    /// The name.
    pub fn name(&self) -> &MachineName {
        &self.0.context.name
    }

    /// Wraps `proposal` so that it is addressed to this machine.
    pub fn addressed(&self, proposal: Proposal) -> Proposal {
        proposal.for_machine(self.name())
    }

    /// The index of the entry that added the machine. 0 for the main machine.
    pub fn since(&self) -> LogIndex {
        self.0.context.since
    }

    /// The state after the last batch of entries.
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.0.published.views.borrow())
    }

    pub(crate) fn change_view(&self, change: impl FnOnce(&mut View)) {
        let views = &self.0.published.views;
        views.send_modify(|view| change(Arc::make_mut(view)));
    }

    /// The active module.
    pub fn active(&self) -> Option<Arc<ActiveModule>> {
        self.0.published.views.borrow().active.clone()
    }

    /// Why this node's state of the machine must not be used, or `None` if it can be used.
    pub fn quarantine(&self) -> Option<Quarantine> {
        self.0.published.views.borrow().quarantine().cloned()
    }

    /// Runs one caller's queries on the current state. The queries see the time of the last command plus `ahead_ms`.
    pub async fn query(
        &self,
        caller: Option<Arc<str>>,
        queries: Vec<Bytes>,
        ahead_ms: u64,
    ) -> Answers {
        let ask = move |machine: &mut Machine, queries: &[Bytes]| {
            let queries: Vec<&[u8]> = queries.iter().map(|query| &query[..]).collect();
            machine.query(caller.as_deref(), &queries, ahead_ms)
        };
        self.run_queries(queries, ask).await
    }

    /// Like [`Self::query`], but only the first queries get an answer if all of them would take too long or too much memory.
    pub async fn query_batch(
        &self,
        caller: Option<Arc<str>>,
        queries: Vec<Bytes>,
        ahead_ms: u64,
    ) -> Answers {
        let ask = move |machine: &mut Machine, queries: &[Bytes]| {
            machine.query_batch(caller.as_deref(), queries, ahead_ms)
        };
        self.run_queries(queries, ask).await
    }

    /// The work of this machine so far.
    pub fn work_done(&self) -> WorkDone {
        let commands = &self.0.published.counters.commands;
        WorkDone {
            commands: commands.load(std::sync::atomic::Ordering::Relaxed),
            fuel: self.view().usage.fuel_burnt,
        }
    }

    /// The index up to which this machine has processed the log, including entries for other machines.
    pub fn applied(&self) -> Option<LogIndex> {
        self.0.queue.done()
    }

    /// Whether the view is not meaningful yet: the machine is restoring a snapshot, is catching up after a start or a
    /// join, or has not reached the activation of its first module.
    pub fn is_loading(&self) -> bool {
        let queue = &self.0.queue;
        // Check the queue before the view. If the queue is idle, the view already reflects all its work.
        let is_idle = queue.is_idle();
        let is_empty =
            |view: &View| view.active.is_none() && !view.is_halted() && !view.is_removed();
        !is_idle && (queue.is_loading() || is_empty(&self.0.published.views.borrow()))
    }

    /// Waits until the machine has finished loading.
    pub async fn wait_loaded(&self) {
        self.wait_until(|| !self.is_loading()).await;
    }

    /// Waits until the entry at `index` is applied.
    pub async fn wait_applied(&self, index: LogIndex) {
        self.wait_until(|| self.applied() >= Some(index)).await;
    }

    async fn wait_until(&self, condition: impl Fn() -> bool) {
        while !condition() {
            // Create the futures before checking again, so that no notification in between is lost.
            let progress = self.0.queue.progress.notified();
            let skipped = self.0.neighbourhood.dispatched.skipped.notified();
            if !condition() {
                futures::future::select(pin!(progress), pin!(skipped)).await;
            }
        }
    }

    /// Waits until the published view meets a condition.
    pub async fn wait_for(&self, condition: impl Fn(&View) -> bool) {
        let mut views = self.0.published.views.subscribe();
        // Cannot fail, because this handle owns the sender.
        let _ = views.wait_for(|view| condition(view)).await;
    }

    /// The modules on this node.
    pub fn registry(&self) -> &Registry {
        &self.0.context.catalog.stores.registry
    }

    /// Whether `module` is another version of the service that is active.
    pub fn is_next_version(&self, module: rkv_types::ModuleId) -> bool {
        let both = self.active().zip(self.registry().description(module));
        both.is_some_and(|(active, new)| {
            self.view().has_tables()
                && new.speaks(rkv_schema::PROTOCOL)
                && new.name == active.description.name
        })
    }

    /// The log indexes at which this node's snapshots have a state of this machine, oldest first.
    pub fn snapshots(&self) -> Vec<LogIndex> {
        self.0.context.catalog.parts_of(self.since())
    }

    /// Reads a page of a stored machine's pairs whose keys have `prefix` and sort after `after`. A page has at most
    /// `most` pairs and 4 MiB, but at least one pair if any matches. Also returns whether more pairs follow. `None` for
    /// a memory machine.
    ///
    /// # Errors
    /// If this node has no state that it can use.
    pub async fn pairs(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        most: usize,
    ) -> Result<Option<Pairs>, MachineError> {
        if let Some(quarantine) = self.quarantine() {
            return Err(MachineError::Quarantined(quarantine.reason));
        }
        let next = after.map(|key| [key, &[0]].concat()).unwrap_or_default();
        let span = Span {
            start: prefix.max(&next),
            ..Span::default()
        };
        let read = |map: &Map| {
            let (mut pairs, mut bytes, mut more) = (Vec::new(), 0, false);
            map.scan(span, |key, value| {
                bytes += key.len() + value.len();
                let has_room = pairs.is_empty() || pairs.len() < most && bytes <= MAX_PAGE_BYTES;
                more = key.starts_with(prefix) && !has_room;
                let is_wanted = key.starts_with(prefix) && has_room;
                pairs.extend(is_wanted.then(|| (key.to_vec(), value.to_vec())));
                is_wanted
            })?;
            Ok((pairs, more))
        };
        let page = self
            .call(|machine| machine.map().map(read).transpose())
            .await;
        page.inspect_err(|error| self.suspect(error))
    }

    /// The map of a stored machine as it is now. `None` for a memory machine. Drop the view soon: while it exists, the file
    /// cannot reuse its pages.
    ///
    /// # Errors
    /// If this node has no state that it can use.
    pub async fn map_view(&self) -> Result<Option<rkv_map::View>, MachineError> {
        match self.quarantine() {
            Some(quarantine) => Err(MachineError::Quarantined(quarantine.reason)),
            None => self.call(|machine| Ok(machine.map().map(Map::view))).await,
        }
    }

    /// The progress of each rule on keys, by its name.
    ///
    /// # Errors
    /// If the machine has stopped.
    pub async fn rule_progress(&self) -> Result<BTreeMap<String, Progress>, MachineError> {
        let owned = |(name, progress): (&str, &Progress)| (name.to_owned(), progress.clone());
        self.call(|machine| {
            Ok(machine
                .stored()
                .iter()
                .flat_map(|stored| stored.rule_progress())
                .map(owned)
                .collect())
        })
        .await
    }

    /// Starts a scrub of the map if `error`, from a reader other than the module, reports damage. The machine halts if
    /// the scrub confirms the damage.
    pub(crate) fn suspect(&self, error: &MachineError) {
        if let (MachineError::Damaged(_), Some(file)) = (error, &self.view().file) {
            file.scrub();
        }
    }

    /// Acts on a known failure of the map's file now, instead of at the next command: halts the machine after damage, and
    /// stops the node after a failed write.
    pub(crate) async fn check_file(&self) {
        let view = self.view();
        if view
            .kept()
            .any(|kept| matches!(kept.place, Place::Retired(_)))
            && let Ok(slot) = self.0.machine.try_lock()
            && let Some(missing) = slot.as_ref().map(|machine| machine.missing())
            && missing != view.missing
        {
            self.change_view(|view| view.missing = missing);
        }
        let file = view.file.clone();
        if file.is_some_and(|file| file.check().is_err()) {
            // The call itself fails only for a machine that has ended.
            if let Ok(Err(error)) = self.call(|machine| Ok(machine.check_file())).await {
                self.fail(&error);
            }
        }
    }

    /// The events that commands emitted.
    pub fn events(&self) -> &Events {
        &self.0.published.events
    }

    /// Whether a watch, a stream of events or a live query on this node waits for changes.
    pub fn has_listeners(&self) -> bool {
        self.events().has_listeners() || self.0.published.live.is_in_use()
    }

    /// Measurements of calls and snapshots.
    pub fn metrics(&self) -> &MachineMetrics {
        &self.0.published.metrics
    }

    /// Whether the state machine is usable: not closed, and not interrupted by a panic.
    pub fn is_alive(&self) -> bool {
        self.0
            .machine
            .try_lock()
            .map_or(true, |slot| slot.is_some())
    }

    /// Waits until the machine was removed or has stopped.
    pub async fn ended(&self) {
        let mut has_ended = self.0.published.has_ended.subscribe();
        let stopped = pin!(async { drop(has_ended.wait_for(|has_ended| *has_ended).await) });
        futures::future::select(stopped, pin!(self.wait_for(View::is_removed))).await;
    }

    /// How long the current call has been running, measured from the first `busy_for` during that call.
    pub fn busy_for(&self) -> Duration {
        self.0.pulse.busy_for(Instant::now())
    }

    /// Ends the state machine after the present call. Later calls fail.
    pub async fn close(&self) {
        *self.0.machine.lock().await = None;
        self.0.queue.abandon();
        self.0.queue.more.notify_one();
    }

    /// Records why this node's state differs from the majority's state. `None` clears the record.
    pub fn set_diverged(&self, diverged: Option<Quarantine>) {
        self.change_view(|view| view.set_diverged(diverged));
        self.0.published.live.note_change();
    }

    /// Changes when a checkpoint shows a difference between this node and the leader.
    pub fn divergences(&self) -> watch::Receiver<Option<Divergence>> {
        self.0.published.divergences.subscribe()
    }

    /// The commands that an activation from the snapshot at `base` must skip, because they had no effect.
    ///
    /// # Errors
    /// If this node does not have that snapshot, or the state machine has stopped.
    pub async fn left_out_after(&self, base: LogIndex) -> Result<Vec<LogIndex>, MachineError> {
        self.call(|machine| left_out_after(machine, base)).await
    }

    /// Replaces this node's snapshots with a peer's snapshot, and rebuilds the state from it.
    ///
    /// # Errors
    /// Why this node still has no state that it can use.
    pub async fn repair(&self, file: SnapshotFile) -> Result<(), MachineError> {
        let covered = file.meta().last_log_id;
        let reached = covered.filter(|id| Some(id.index) <= self.applied());
        let repair = |machine: &mut Machine| {
            // The last entries of the snapshot may have been for other machines.
            machine.advance(reached);
            self.replacing_state(machine, |machine| machine.repair(&file))
        };
        self.call(repair).await?;
        self.set_diverged(None);
        counters::add(&self.0.published.counters.repairs, 1);
        Ok(())
    }
}

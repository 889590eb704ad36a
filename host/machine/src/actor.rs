//! The owner of an executor. Callers take turns by an async lock; each call publishes a new [`View`].
//!
//! A call runs on the thread of its caller, because waking another thread takes longer than most commands. Calls
//! that may take long hand the caller's other tasks to another thread of the runtime first. The number of waiting
//! calls is bounded by the callers: openraft applies one batch at a time, a snapshot reads one chunk at a time, and
//! there are limits for queries.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use openraft::storage::ApplyResponder;
use rkv_metrics::FsmMetrics;
use rkv_storage::SnapshotFile;
use rkv_types::{LogIndex, failpoint};
use rkv_wasm::{has_guest_stack, with_guest_stack};
use rkv_wire::{Entry, LogId, Reply, TypeConfig};
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::task::block_in_place;

use crate::counters::Counters;
use crate::events::Events;
use crate::executor::{Answers, Executor, Frozen, LeaderDigest, SnapshotRead, Snapshots, Ticket};
use crate::modules::{MachineParts, is_command, runs};
use crate::state::{FsmError, HostState};
use crate::view::View;

/// An entry, and where to send its reply if a client waits for that.
pub(crate) type Applicable = (Entry, Option<ApplyResponder<TypeConfig>>);

/// The replies that clients wait for.
pub(crate) type Replies = Vec<(ApplyResponder<TypeConfig>, Reply)>;

/// What consecutive entries of the log mean for a state machine.
pub(crate) struct Batch {
    /// The last entry of the log before these, if some are left out in between.
    pub(crate) after: Option<LogId>,
    /// The first entry of the log that this stands for, whichever machine it is for.
    pub(crate) from: LogIndex,
    /// The entries for this machine.
    pub(crate) entries: Vec<Applicable>,
    /// The last entry of the log that this stands for.
    pub(crate) upto: LogId,
}

impl Batch {
    /// Whether no entry is missing in the log before it.
    pub(crate) fn follows(&self) -> bool {
        self.after.is_none_or(|after| after.index + 1 == self.from)
    }
}

/// What two nodes compare.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// The digest of all outcomes up to a checkpoint.
    Outcomes,
    /// The digest of the module's part of a snapshot.
    State,
}

/// A difference between this node and the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Divergence {
    /// What was compared.
    pub subject: Subject,
    /// The log index of the checkpoint or snapshot.
    pub index: LogIndex,
}

/// An executor with its open snapshots.
#[derive(Debug)]
pub(crate) struct Worker {
    pub(crate) executor: Executor,
    pub(crate) snapshots: Snapshots,
}

/// Where the results of calls are published.
#[derive(Debug, Default)]
pub(crate) struct Published {
    pub(crate) views: watch::Sender<Arc<View>>,
    pub(crate) divergences: watch::Sender<Option<Divergence>>,
    /// The last checkpoint that asked for a snapshot.
    pub(crate) snapshots_due: watch::Sender<Option<LogIndex>>,
    pub(crate) events: Events,
    pub(crate) metrics: FsmMetrics,
    pub(crate) counters: Counters,
}

/// Owns an executor.
#[derive(Debug)]
pub(crate) struct Actor {
    /// `None` during a call, after a call that panicked, and once closed.
    worker: Mutex<Option<Box<Worker>>>,
    is_apart: AtomicBool,
    pub(crate) published: Published,
}

type Slot<'a> = MutexGuard<'a, Option<Box<Worker>>>;

impl Actor {
    pub(crate) fn new(parts: MachineParts, host: HostState) -> Self {
        let worker = Worker {
            executor: Executor::new(parts, host),
            snapshots: Snapshots::default(),
        };
        Self {
            worker: Mutex::new(Some(Box::new(worker))),
            is_apart: AtomicBool::default(),
            published: Published::default(),
        }
    }

    /// Whether the executor is usable: not closed, and no call has panicked.
    pub(crate) fn is_alive(&self) -> bool {
        self.worker.try_lock().map_or(true, |slot| slot.is_some())
    }

    /// Drops the executor once the present call has ended.
    pub(crate) async fn close(&self) {
        *self.worker.lock().await = None;
    }

    /// Calls `work`, which may take long.
    pub(crate) async fn call<R: Send>(
        &self,
        work: impl FnOnce(&mut Worker) -> Result<R, FsmError> + Send,
    ) -> Result<R, FsmError> {
        let slot = self.worker.lock().await;
        self.run_long(slot, work)?
    }

    /// Applies entries that follow the last one applied.
    pub(crate) async fn apply(&self, batch: Batch) -> Result<Replies, FsmError> {
        let slot = self.worker.lock().await;
        let is_short =
            self.is_fast(&slot) && batch.entries.iter().all(|(entry, _)| is_command(entry));
        let apply = |worker: &mut Worker| worker.apply(batch, &self.published);
        if is_short {
            self.run_short(slot, "commands", apply)?
        } else {
            self.run_long(slot, apply)?
        }
    }

    /// Makes this one of several machines. From now on every call may take long without delaying another task.
    pub(crate) fn set_apart(&self) {
        self.is_apart.store(true, Ordering::Relaxed);
    }

    /// Whether a short call can run on this thread without handing over its tasks.
    fn is_fast(&self, slot: &Slot<'_>) -> bool {
        let is_fast = slot.as_ref().is_some_and(|it| it.executor.is_fast());
        is_fast && has_guest_stack() && !self.is_apart.load(Ordering::Relaxed)
    }

    /// Runs queries of one caller on the present state.
    pub(crate) async fn query(
        &self,
        caller: Option<&str>,
        queries: &[&[u8]],
    ) -> Result<Answers, FsmError> {
        let slot = self.worker.lock().await;
        let query = |worker: &mut Worker| worker.query(caller, queries, &self.published);
        if self.is_fast(&slot) {
            self.run_short(slot, "queries", query)
        } else {
            self.run_long(slot, query)
        }
    }

    /// Runs `work` on this thread, and logs if the module faulted.
    fn run_short<R>(
        &self,
        slot: Slot<'_>,
        what: &str,
        work: impl FnOnce(&mut Worker) -> R,
    ) -> Result<R, FsmError> {
        let generation = || self.published.views.borrow().generation;
        let before = generation();
        let result = self.run(slot, work);
        if generation() != before {
            tracing::warn!("{what} failed in place, on a thread of the runtime");
        }
        result
    }

    /// Runs `work` where it may take long, on a stack that is large enough for the module.
    fn run_long<R: Send>(
        &self,
        slot: Slot<'_>,
        work: impl FnOnce(&mut Worker) -> R + Send,
    ) -> Result<R, FsmError> {
        let run = || self.run(slot, work);
        if has_guest_stack() {
            return block_in_place(run);
        }
        let failed = |error| FsmError::Fault(format!("cannot start a thread: {error}"));
        with_guest_stack(run).map_err(failed)?
    }

    fn run<R>(
        &self,
        mut slot: Slot<'_>,
        work: impl FnOnce(&mut Worker) -> R,
    ) -> Result<R, FsmError> {
        let mut worker = slot.take().ok_or(FsmError::Ended)?;
        // After a panic the executor may be inconsistent. It is dropped, and the slot stays empty.
        let result = catch_unwind(AssertUnwindSafe(|| work(&mut worker)));
        let result = result.map_err(|_| FsmError::Ended)?;
        self.published.publish_changes(&mut worker.executor);
        *slot = Some(worker);
        Ok(result)
    }
}

impl Worker {
    fn apply(&mut self, batch: Batch, published: &Published) -> Result<Replies, FsmError> {
        failpoint::crash_at("apply-before");
        let started = Instant::now();
        if let Some(after) = batch.after {
            self.executor.machine.advance(after);
        }
        self.executor.machine.continue_at(batch.from);
        let (entries, responders): (Vec<Entry>, Vec<_>) = batch.entries.into_iter().unzip();
        let mut replies = Vec::with_capacity(entries.len());
        let suspects = self.executor.machine.parts.crashes.suspects();
        for run in runs(&entries, suspects) {
            let was_halted = self.executor.halted().is_some();
            let applied = self.executor.apply(run)?;
            replies.extend(applied.replies);
            published.metrics.burnt(applied.fuel);
            if let Some(last) = run.last().filter(|_| self.executor.halted().is_none()) {
                if was_halted {
                    // This node did not see the events in the meantime.
                    published.events.jump(last.log_id.index);
                }
                published.events.push(applied.events);
                published.events.advance(last.log_id.index);
            }
            if let Some(due) = self.snapshots.freeze_if_due(&mut self.executor, run)? {
                published.snapshots_due.send_replace(Some(due));
            }
        }
        self.executor.machine.advance(batch.upto);
        published.metrics.applied(entries.len(), started);
        failpoint::crash_at("apply-after");
        published.counters.count_batch(&replies);
        let replies = responders.into_iter().zip(replies);
        let awaited = replies.filter_map(|(responder, reply)| Some((responder?, reply)));
        Ok(awaited.collect())
    }

    fn query(&mut self, caller: Option<&str>, queries: &[&[u8]], published: &Published) -> Answers {
        let started = Instant::now();
        let answers = self.executor.query(caller, queries);
        published.metrics.answered(started);
        published.counters.count_queries(queries.len());
        answers
    }

    /// Replaces the state by that of a snapshot.
    pub(crate) fn install(
        &mut self,
        file: &SnapshotFile,
        published: &Published,
    ) -> Result<(), FsmError> {
        failpoint::crash_at("install-before");
        self.executor.install(file)?;
        failpoint::crash_at("install-after");
        self.snapshots.forget();
        self.skip_events(published);
        Ok(())
    }

    /// Freezes the present state, which is that after `seen`: the entries up to there are for other machines.
    pub(crate) fn freeze_after(&mut self, seen: Option<LogId>) -> Result<Frozen, FsmError> {
        if let Some(seen) = seen {
            self.executor.machine.advance(seen);
        }
        self.snapshots.open_present(&mut self.executor)
    }

    /// Reads the next chunk of an open snapshot.
    pub(crate) fn read_frozen(&mut self, ticket: Ticket) -> Result<SnapshotRead, FsmError> {
        self.snapshots.read(&mut self.executor, ticket)
    }

    /// Closes an open snapshot.
    pub(crate) fn close(&mut self, ticket: Ticket) -> Result<(), FsmError> {
        self.snapshots.close(&mut self.executor, ticket)
    }

    /// Replaces this node's snapshots by one of a peer, and rebuilds the state from that.
    pub(crate) fn repair(
        &mut self,
        file: &SnapshotFile,
        published: &Published,
    ) -> Result<(), FsmError> {
        self.executor.repair(file)?;
        self.snapshots.forget();
        self.skip_events(published);
        Ok(())
    }

    fn skip_events(&self, published: &Published) {
        if let Some(applied) = self.executor.machine.host.applied {
            published.events.jump(applied.index);
        }
    }
}

impl Published {
    fn publish_changes(&self, executor: &mut Executor) {
        let machine = &executor.machine;
        let applied = machine.host.applied.map(|id| id.index);
        let has_changed = {
            let view = self.views.borrow();
            applied != view.applied || machine.generation != view.generation
        };
        if !has_changed {
            return;
        }
        let leader_digests = std::mem::take(&mut executor.machine.leader_digests);
        self.views.send_modify(|view| {
            let next = view.next(executor);
            if next.active.as_ref().map(|active| active.since)
                != view.active.as_ref().map(|active| active.since)
            {
                check_memory(&next, executor.machine.parts.registry.memory_available());
            }
            *view = Arc::new(next);
        });
        // After the view: it has the digests of this node.
        for digest in leader_digests {
            self.compare(digest);
        }
    }

    fn compare(&self, digest: LeaderDigest) {
        let view = Arc::clone(&self.views.borrow());
        let (subject, index) = match digest {
            LeaderDigest::Outcomes(theirs) => (Subject::Outcomes, theirs.index),
            LeaderDigest::State(theirs) => match view.snapshot_digest(theirs.index) {
                Some(ours) if ours != theirs.digest => (Subject::State, theirs.index),
                _ => return,
            },
        };
        // A quarantined node would log this at every checkpoint.
        if view.quarantine().is_none() {
            tracing::error!(
                ?subject,
                index,
                "the results of this node differ from the leader's"
            );
        }
        let divergence = Divergence { subject, index };
        self.divergences.send_replace(Some(divergence));
    }
}

fn check_memory(view: &View, available: u64) {
    let limit = view
        .active
        .as_ref()
        .map_or(0, |active| active.limits.memory_bytes);
    if limit > available {
        tracing::warn!(
            limit,
            available,
            "the active module may use more memory than this node has for it: give the node more, or \
             activate the module again with a smaller memory_mb"
        );
    }
}

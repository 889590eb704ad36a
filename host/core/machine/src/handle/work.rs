//! Runs calls into a state machine, and decides on which thread they run.
//!
//! Callers take turns through an async lock. A call runs on its caller's thread, because waking another thread takes
//! longer than most commands. Before a call that may be slow, the caller's other tasks are handed to another thread of
//! the runtime. Any task may run the work in the queue, but usually the machine's own task does.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use rkv_types::{LogIndex, failpoint};
use rkv_wasm::has_guest_stack;
use rkv_wire::{LogId, Reply};
use tokio::sync::{MutexGuard, watch};
use tokio::task::block_in_place;

use super::queue::{Batch, Dispatched, Responder, Work};
use super::{MachineHandle, counters};
use crate::apply::{Answers, Machine, QueryError};
use crate::error::{MachineError, with_module_stack};

/// More queries never run directly on a thread of the runtime.
const MAX_SHORT_QUERIES: usize = 32;

/// State that all machines of a node share.
#[derive(Debug, Default)]
pub(crate) struct Neighbourhood {
    /// Whether there are several machines. If so, no call may block a worker thread of the runtime, because an endless
    /// command would delay the other machines.
    pub(crate) has_several: AtomicBool,
    pub(crate) dispatched: Arc<Dispatched>,
    /// Why a machine cannot continue, so that the node must stop.
    pub(crate) failure: watch::Sender<Option<String>>,
}

type Slot<'a> = MutexGuard<'a, Option<Box<Machine>>>;

/// The replies that clients wait for.
type Replies = Vec<(Responder, Reply)>;

impl MachineHandle {
    /// Runs queued work and live queries until the machine has stopped.
    pub(crate) async fn serve(self) {
        let queued = async {
            loop {
                while self.work().await {}
                if !self.is_alive() {
                    return;
                }
                self.0.queue.more.notified().await;
            }
        };
        futures::future::select(pin!(queued), pin!(self.rerun_live_queries())).await;
        self.0.published.live.close();
        self.0.published.has_ended.send_replace(true);
    }

    /// Does the next work in the queue. Returns whether there was any.
    pub async fn work(&self) -> bool {
        let slot = self.0.machine.lock().await;
        self.work_with(slot)
    }

    /// Does the work in the queue up to the entry at `index`.
    pub(crate) async fn work_until(&self, index: Option<LogIndex>) {
        while self.applied() < index && self.work().await {}
    }

    /// Applies the batch that was just queued on this thread, if it is the only work and is expected to be fast.
    /// Otherwise wakes the machine's task.
    pub(crate) fn work_if_short(&self) {
        match self.0.machine.try_lock() {
            Ok(slot) if self.0.queue.has_only_commands() && self.is_fast(&slot) => {
                self.work_with(slot);
            }
            _ => self.0.queue.more.notify_one(),
        }
    }

    fn work_with(&self, mut slot: Slot<'_>) -> bool {
        let queue = &self.0.queue;
        if slot.is_none() {
            queue.abandon();
            return false;
        }
        let Some((work, upto)) = queue.next() else {
            return false;
        };
        if matches!(work, Work::End) {
            *slot = None;
            // Wake the tasks that wait for the removal, or for earlier entries.
            queue.finish(upto);
            return true;
        }
        let is_short = matches!(&work, Work::Apply(batch) if batch.has_only_commands());
        let perform = |machine: &mut Machine| self.perform(machine, work, upto);
        match self.run(&mut slot, is_short.then_some("commands"), perform) {
            Ok(replies) => {
                queue.finish(upto);
                drop(slot);
                for (responder, reply) in replies {
                    responder(reply);
                }
            }
            Err(error) => {
                *slot = None;
                self.fail(&error);
            }
        }
        true
    }

    /// Stops the node, because this machine cannot go on.
    pub(super) fn fail(&self, error: &MachineError) {
        tracing::error!(machine = self.0.context.label(), %error, "a state machine stops this node");
        self.0.queue.abandon();
        self.0.neighbourhood.failure.send_modify(|first| {
            first.get_or_insert(error.to_string());
        });
    }

    fn perform(
        &self,
        machine: &mut Machine,
        work: Work,
        upto: Option<LogId>,
    ) -> Result<Replies, MachineError> {
        match work {
            Work::Apply(batch) => return self.apply(machine, batch, upto),
            Work::Install(contents) => {
                failpoint::crash_at("install-before");
                if let Some(file) = &self.view().file {
                    file.stop_waiting();
                }
                self.replacing_state(machine, |machine| machine.load(Some(&contents), upto))?;
                failpoint::crash_at("install-after");
            }
            // A closed receiver means that a later snapshot has superseded this one. If no answer is sent, the snapshot
            // starts over.
            Work::Freeze(answer)
                if !answer.is_closed() && !machine.is_ahead_of(upto.map(|id| id.index)) =>
            {
                machine.advance(upto);
                let _ = answer.send(machine.freeze_for_snapshot()?);
            }
            Work::Freeze(_) | Work::End => {}
        }
        Ok(Vec::new())
    }

    /// Runs `load`, which may replace the map. The published view must not keep the old file on the disk meanwhile.
    pub(super) fn replacing_state<R>(
        &self,
        machine: &mut Machine,
        load: impl FnOnce(&mut Machine) -> R,
    ) -> R {
        self.change_view(|view| view.file = None);
        let result = load(machine);
        self.change_view(|view| view.file = machine.map().and_then(|map| map.file().cloned()));
        result
    }

    fn apply(
        &self,
        machine: &mut Machine,
        batch: Batch,
        upto: Option<LogId>,
    ) -> Result<Replies, MachineError> {
        failpoint::crash_at("apply-before");
        let (started, published) = (Instant::now(), &self.0.published);
        let set_back_at = machine.meta.set_back_at;
        let applied = machine.apply(&batch.entries)?;
        machine.advance(upto);
        if let Some(index) = applied.resumed_at {
            published.events.jump(index);
        }
        // The state was set back, so a listener's copy of the rows has changes that the state has lost. Report a gap in
        // the events.
        if machine.meta.set_back_at != set_back_at
            && (machine.meta.has_tables() || machine.meta.active.is_none())
        {
            published.events.jump(machine.meta.set_back_at);
        }
        published.events.push(applied.events);
        if let Some(last) = batch.entries.last().filter(|_| machine.halted().is_none()) {
            published.events.advance(last.index());
        }
        published.metrics.burnt(applied.fuel);
        published.metrics.applied(batch.entries.len(), started);
        failpoint::crash_at("apply-after");
        published.counters.count_batch(&applied.replies);
        let replies = batch.responders.into_iter().zip(applied.replies);
        let awaited = replies.filter_map(|(responder, reply)| Some((responder?, reply)));
        Ok(awaited.collect())
    }

    /// Runs `ask`, which answers `count` queries.
    pub(super) async fn run_queries(
        &self,
        count: usize,
        ask: impl FnOnce(&mut Machine) -> Answers + Send,
    ) -> Answers {
        if let Some(quarantine) = self.quarantine() {
            return Err(QueryError::Quarantined(quarantine.reason));
        }
        let mut slot = self.0.machine.lock().await;
        let short = (count <= MAX_SHORT_QUERIES).then_some("queries");
        let answers = self.run(&mut slot, short, |machine| {
            let (started, published) = (Instant::now(), &self.0.published);
            let answers = ask(machine);
            published.metrics.answered(started);
            let answered = answers.as_ref().map_or(count, Vec::len);
            counters::add(&published.counters.queries, answered);
            Ok(answers)
        });
        answers.map_err(|error| QueryError::Stopped(error.to_string()))?
    }

    /// Calls the machine between two batches. That may take long.
    pub(crate) async fn call<R: Send>(
        &self,
        call: impl FnOnce(&mut Machine) -> Result<R, MachineError> + Send,
    ) -> Result<R, MachineError> {
        self.run(&mut self.0.machine.lock().await, None, call)
    }

    /// Whether a short call can run on this thread without handing over its tasks.
    fn is_fast(&self, slot: &Slot<'_>) -> bool {
        !self.0.neighbourhood.has_several.load(Ordering::Relaxed)
            && has_guest_stack()
            && slot.as_ref().is_some_and(|machine| machine.is_fast())
    }

    /// Makes a call, and publishes its changes. `short` is the name, for warnings, of a call that may run directly on
    /// this thread if the module is fast.
    fn run<R: Send>(
        &self,
        slot: &mut Slot<'_>,
        short: Option<&str>,
        call: impl FnOnce(&mut Machine) -> Result<R, MachineError> + Send,
    ) -> Result<R, MachineError> {
        let short = short.filter(|_| self.is_fast(slot));
        let mut machine = slot.take().ok_or(MachineError::Ended)?;
        let rebuilds = || self.0.published.views.borrow().usage.rebuilds;
        let before = short.map(|_| rebuilds());
        // After a panic the machine may be inconsistent. It is dropped, and the slot stays empty.
        let run =
            || catch_unwind(AssertUnwindSafe(|| call(&mut machine))).or(Err(MachineError::Ended));
        self.0.pulse.beat();
        let result = match short {
            Some(_) => run(),
            None => block_in_place(|| with_module_stack(run)),
        };
        self.0.pulse.beat();
        let result = result.inspect_err(|error| self.fail(error))?;
        self.0.published.publish(&mut machine);
        **slot = Some(machine);
        if let Some(what) = short.filter(|_| before != Some(rebuilds())) {
            tracing::warn!("{what} failed in place, on a thread of the runtime");
        }
        result
    }
}

//! Runs calls into a state machine.
//!
//! Callers take turns through an async lock. Entries and queries take their turns on the machine's [thread](super::thread).
//! The rare other calls run on their caller's thread, whose other tasks move to another thread meanwhile.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use rkv_map::blocking;
use rkv_types::{LogIndex, failpoint};
use rkv_wire::{LogId, Reply};
use tokio::runtime::Handle;
use tokio::sync::{MutexGuard, watch};

use super::queue::{Batch, Dispatched, Responder, Work};
use super::{MachineHandle, counters};
use crate::apply::{Answers, Machine, QueryError};
use crate::error::{MachineError, with_module_stack};

/// State that all machines of a node share.
#[derive(Debug, Default)]
pub(crate) struct Neighbourhood {
    /// The runtime of the node's clients. `None` if the machines have no threads.
    pub(crate) clients: Option<Handle>,
    pub(crate) dispatched: Arc<Dispatched>,
    /// Why a machine cannot continue, so that the node must stop.
    pub(crate) failure: watch::Sender<Option<String>>,
}

type Slot<'a> = MutexGuard<'a, Option<Box<Machine>>>;

/// The replies that clients wait for.
type Replies = Vec<(Responder, Reply)>;

impl MachineHandle {
    /// Does the work in the queue up to the entry at `index`.
    pub(crate) async fn work_until(&self, index: Option<LogIndex>) {
        while self.applied() < index && self.work().await {}
    }

    /// Does the next work in the queue. Returns whether there was any.
    pub async fn work(&self) -> bool {
        let mut slot = self.0.machine.lock().await;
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
        let perform = |machine: &mut Machine| self.perform(machine, work, upto);
        match self.run(&mut slot, perform) {
            Ok(replies) => {
                queue.finish(upto);
                drop(slot);
                if !replies.is_empty() {
                    self.among_clients(|| {
                        for (responder, reply) in replies {
                            responder(reply);
                        }
                    });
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

    /// Runs `ask`, which answers the queries.
    pub(super) async fn run_queries(
        &self,
        queries: Vec<Bytes>,
        ask: impl FnOnce(&mut Machine, &[Bytes]) -> Answers + Send + 'static,
    ) -> Answers {
        if let Some(quarantine) = self.quarantine() {
            return Err(QueryError::Quarantined(quarantine.reason));
        }
        let handle = self.clone();
        let answers = self.on_own_thread(async move {
            let answer = |machine: &mut Machine| {
                let (started, published) = (Instant::now(), &handle.0.published);
                let answers = ask(machine, &queries);
                published.metrics.answered(started);
                let answered = answers.as_ref().map_or(queries.len(), Vec::len);
                counters::add(&published.counters.queries, answered);
                Ok(answers)
            };
            handle.call(answer).await
        });
        let answers = answers.await;
        answers.map_err(|error| QueryError::Stopped(error.to_string()))?
    }

    /// Calls the machine between two batches. That may take long.
    pub(crate) async fn call<R: Send>(
        &self,
        call: impl FnOnce(&mut Machine) -> Result<R, MachineError> + Send,
    ) -> Result<R, MachineError> {
        self.run(&mut self.0.machine.lock().await, call)
    }

    /// Makes a call, and publishes its changes.
    fn run<R: Send>(
        &self,
        slot: &mut Slot<'_>,
        call: impl FnOnce(&mut Machine) -> Result<R, MachineError> + Send,
    ) -> Result<R, MachineError> {
        let mut machine = slot.take().ok_or(MachineError::Ended)?;
        // After a panic the machine may be inconsistent. It is dropped, and the slot stays empty.
        let run =
            || catch_unwind(AssertUnwindSafe(|| call(&mut machine))).or(Err(MachineError::Ended));
        self.0.pulse.beat();
        let result = blocking(|| with_module_stack(run));
        self.0.pulse.beat();
        let result = result.inspect_err(|error| self.fail(error))?;
        self.0.published.publish(&mut machine);
        **slot = Some(machine);
        result
    }
}

//! Entries that wait for one state machine while others go on.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use rkv_types::LogIndex;
use rkv_wire::{LogId, Proposal, proposal_of};
use tokio::sync::{Notify, oneshot};

use crate::actor::{Actor, Applicable, Batch};
use crate::executor::Frozen;
use crate::state::FsmError;

/// Entries that are applied in one call. Queries and snapshots run between calls.
const MAX_BATCH_ENTRIES: usize = 1_024;

/// Commands of one machine that wait in memory, in bytes. Above that, all machines wait for it.
const MAX_WAITING_BYTES: usize = 256 << 20;

/// A state after an entry, or why there is none.
type FrozenState = Result<Frozen, FsmError>;

enum Work {
    Apply(Batch),
    /// Freeze the state after all entries before.
    Freeze(Option<LogId>, oneshot::Sender<FrozenState>),
    /// The machine was removed.
    End,
}

#[derive(Default)]
struct Waiting {
    work: VecDeque<Work>,
    bytes: usize,
    is_busy: bool,
    /// The last entry that was passed, or was for other machines.
    seen: Option<LogId>,
    /// What [`Self::settled`] was when the machine last had nothing to do.
    settled: Option<LogIndex>,
    failure: Option<String>,
}

impl Waiting {
    /// The last entry of the log after which the machine has done everything. Never goes back.
    fn settled(&self) -> Option<LogIndex> {
        match self.work.is_empty() && !self.is_busy {
            true => self.seen.map(|id| id.index).max(self.settled),
            false => self.settled,
        }
    }

    fn add(&mut self, work: Work) {
        self.settled = self.settled();
        self.work.push_back(work);
    }
}

/// The way to a state machine of several.
#[derive(Default)]
pub(crate) struct Queue {
    waiting: Mutex<Waiting>,
    more: Notify,
    /// Something was done, or nothing is to be done for newer entries.
    progress: Notify,
}

impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let waiting = self.waiting.lock();
        f.debug_struct("Queue")
            .field("waiting", &waiting.work.len())
            .field("seen", &waiting.seen)
            .finish()
    }
}

impl Queue {
    /// Continues after `seen`, without what waits. Returns once the present call has ended.
    pub(crate) async fn restart(&self, seen: Option<LogId>) {
        loop {
            let progress = self.progress();
            tokio::pin!(progress);
            progress.as_mut().enable();
            {
                let mut waiting = self.waiting.lock();
                waiting.settled = waiting.settled();
                waiting.work.clear();
                waiting.bytes = 0;
                waiting.seen = seen;
                if !waiting.is_busy {
                    return;
                }
            }
            progress.await;
        }
    }

    /// Passes the machine its entries among those of the log from `from` to `upto`.
    pub(crate) fn pass(&self, from: LogIndex, upto: LogId, entries: Vec<Applicable>) {
        let mut waiting = self.waiting.lock();
        let after = waiting.seen;
        if !entries.is_empty() {
            waiting.bytes += entries.iter().map(weight).sum::<usize>();
            waiting.add(Work::Apply(Batch {
                after,
                from,
                entries,
                upto,
            }));
            self.more.notify_one();
        }
        waiting.seen = Some(upto);
        drop(waiting);
        self.progress.notify_waiters();
    }

    /// Freezes the state after what was passed so far. Without an answer if the machine has failed, or is restarted before.
    pub(crate) fn freeze(&self) -> oneshot::Receiver<FrozenState> {
        let (answer, frozen) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        if waiting.failure.is_none() {
            let seen = waiting.seen;
            waiting.add(Work::Freeze(seen, answer));
            self.more.notify_one();
        }
        frozen
    }

    /// Ends the machine after what was passed so far.
    pub(crate) fn end(&self) {
        self.waiting.lock().add(Work::End);
        self.more.notify_one();
    }

    /// The last entry that was passed.
    pub(crate) fn seen(&self) -> Option<LogIndex> {
        self.waiting.lock().seen.map(|id| id.index)
    }

    /// The last entry of the log after which the machine is known to have done everything.
    pub(crate) fn settled(&self) -> Option<LogIndex> {
        self.waiting.lock().settled()
    }

    /// [`Self::settled`], unless the machine has failed and dropped its entries.
    pub(crate) fn completed(&self) -> Option<LogIndex> {
        let waiting = self.waiting.lock();
        waiting.settled().filter(|_| waiting.failure.is_none())
    }

    /// Waits until there is news about [`Self::settled`]. Create the future before asking for it.
    pub(crate) fn progress(&self) -> tokio::sync::futures::Notified<'_> {
        self.progress.notified()
    }

    /// Waits until there is room for more entries. Fails if the machine has stopped the node.
    pub(crate) async fn room(&self) -> Result<(), FsmError> {
        loop {
            let progress = self.progress();
            tokio::pin!(progress);
            progress.as_mut().enable();
            {
                let waiting = self.waiting.lock();
                if let Some(reason) = &waiting.failure {
                    return Err(FsmError::Stopped(reason.clone()));
                }
                if waiting.bytes <= MAX_WAITING_BYTES {
                    return Ok(());
                }
            }
            progress.await;
        }
    }

    /// Does what comes, until the machine is removed or cannot go on.
    pub(crate) async fn run(self: Arc<Self>, actor: Arc<Actor>) {
        loop {
            let Some(work) = self.next() else {
                self.more.notified().await;
                continue;
            };
            let done = match work {
                Work::Apply(batch) => actor.apply(batch).await.map(|replies| {
                    for (responder, reply) in replies {
                        responder.send(reply);
                    }
                }),
                Work::Freeze(seen, answer) => {
                    let frozen = actor.call(|worker| worker.freeze_after(seen)).await;
                    // Without a receiver, the snapshot was given up.
                    if let Err(Ok(unwanted)) = answer.send(frozen) {
                        let close = actor.call(|worker| worker.close(unwanted.ticket));
                        close.await
                    } else {
                        Ok(())
                    }
                }
                Work::End => {
                    actor.close().await;
                    self.waiting.lock().is_busy = false;
                    self.progress.notify_waiters();
                    return;
                }
            };
            if done.is_err() {
                // Before anybody takes its state for that after these entries.
                actor.close().await;
            }
            let mut waiting = self.waiting.lock();
            waiting.is_busy = false;
            if let Err(error) = done {
                tracing::error!(%error, "a state machine stops this node");
                waiting.failure = Some(error.to_string());
                waiting.work.clear();
            }
            let has_failed = waiting.failure.is_some();
            drop(waiting);
            self.progress.notify_waiters();
            if has_failed {
                return;
            }
        }
    }

    /// The next work, with all entries that fit into one call.
    fn next(&self) -> Option<Work> {
        let mut waiting = self.waiting.lock();
        let mut next = waiting.work.pop_front()?;
        waiting.is_busy = true;
        if let Work::Apply(batch) = &mut next {
            while let Some(Work::Apply(more)) = waiting.work.front()
                && batch.entries.len() + more.entries.len() <= MAX_BATCH_ENTRIES
                && more.follows()
                && let Some(Work::Apply(more)) = waiting.work.pop_front()
            {
                batch.entries.extend(more.entries);
                batch.upto = more.upto;
            }
            let bytes: usize = batch.entries.iter().map(weight).sum();
            waiting.bytes = waiting.bytes.saturating_sub(bytes);
        }
        Some(next)
    }
}

/// The memory of an entry that waits, in bytes.
fn weight((entry, _): &Applicable) -> usize {
    const OVERHEAD: usize = 256;
    let command = proposal_of(entry).and_then(Proposal::command);
    OVERHEAD + command.map_or(0, |command| command.bytes.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_state_is_not_frozen_after_a_restart() {
        let queue = Queue::default();
        let frozen = queue.freeze();
        queue.restart(None).await;
        assert!(frozen.await.is_err());
    }

    #[tokio::test]
    async fn what_is_done_never_goes_back() {
        let id = |index| LogId::new_term_index(1, index);
        let queue = Queue::default();
        assert_eq!(queue.settled(), None);
        queue.pass(1, id(7), Vec::new());
        assert_eq!(queue.settled(), Some(7));
        // Before a snapshot is installed.
        queue.restart(None).await;
        assert_eq!(queue.settled(), Some(7));
        queue.restart(Some(id(9))).await;
        assert_eq!(queue.settled(), Some(9));
        // Nothing takes this from the queue.
        let _frozen = queue.freeze();
        queue.pass(10, id(12), Vec::new());
        assert_eq!(queue.settled(), Some(9));
    }
}

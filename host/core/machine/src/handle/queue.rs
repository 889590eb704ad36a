//! The work queue of one state machine, which lets the other machines proceed independently.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use rkv_types::LogIndex;
use rkv_wire::{LogId, Reply};
use tokio::sync::{Notify, oneshot};

use crate::apply::FrozenMachine;
use crate::catalog::Contents;
use crate::cluster::MachineEntry;

/// The maximum number of entries that are merged into one call. Queries and snapshots run between calls.
const MAX_BATCH_ENTRIES: usize = 1_024;

/// The maximum size in bytes up to which batches are merged.
const MAX_BATCH_BYTES: usize = 4 << 20;

/// The maximum size of one machine's queued entries, in bytes. Above this size the dispatcher blocks, which delays all
/// machines.
const MAX_WAITING_BYTES: usize = 256 << 20;

/// The same limit for a stored machine. When it lags, its unflushed writes take most of the node's memory.
const MAX_WAITING_BYTES_OF_STORED: usize = 64 << 20;

/// Receives the reply to an entry. Dropped without being called if this node cannot know the reply.
pub type Responder = Box<dyn FnOnce(Reply) + Send>;

/// Entries for one machine, each with a responder if a client waits for the reply.
#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) entries: Vec<MachineEntry>,
    pub(crate) responders: Vec<Option<Responder>>,
    bytes: usize,
}

impl Batch {
    pub(crate) fn with_capacity(entries: usize) -> Self {
        Self {
            entries: Vec::with_capacity(entries),
            responders: Vec::with_capacity(entries),
            bytes: 0,
        }
    }

    pub(crate) fn push(&mut self, entry: MachineEntry, responder: Option<Responder>) {
        self.bytes += entry.weight();
        self.entries.push(entry);
        self.responders.push(responder);
    }
}

pub(crate) enum Work {
    Apply(Batch),
    /// Load the state from a snapshot.
    Install(Contents),
    /// Freeze the state after all earlier entries.
    Freeze(oneshot::Sender<FrozenMachine>),
    /// The machine was removed.
    End,
}

/// The dispatcher's position in the log. All queues share it, so that an entry costs nothing for the machines that do
/// not receive it.
#[derive(Debug, Default)]
pub(crate) struct Dispatched {
    /// The index after the last entry that was passed on.
    next: AtomicU64,
    /// Notified after a dispatch in which some machine received no entry.
    pub(crate) skipped: Notify,
}

impl Dispatched {
    /// Must be called only after all machine entries up to `upto` are in their queues.
    pub(crate) fn advance(&self, upto: Option<LogId>) {
        let next = upto.map_or(0, |id| id.index + 1);
        self.next.store(next, Ordering::SeqCst);
    }

    fn last(&self) -> Option<LogIndex> {
        self.next.load(Ordering::SeqCst).checked_sub(1)
    }
}

#[derive(Default)]
struct Waiting {
    dispatched: Arc<Dispatched>,
    /// Each item comes with the last log entry that is done once the item is done. That entry may be for another
    /// machine.
    work: VecDeque<(Work, Option<LogId>)>,
    bytes: usize,
    is_busy: bool,
    /// The last entry that is done, as of the last time that work was finished or added.
    done: Option<LogIndex>,
    /// The machine is loading until this entry is done. Before that, its state is missing or older than a state that it
    /// has already had.
    loads_until: Option<LogIndex>,
    /// Whether the last snapshot that was queued has a stored machine.
    loads_map: bool,
}

impl Waiting {
    fn is_idle(&self) -> bool {
        self.work.is_empty() && !self.is_busy
    }

    /// The index up to which the machine has done all its work. Never decreases.
    fn done(&self) -> Option<LogIndex> {
        if self.is_idle() {
            self.dispatched.last().max(self.done)
        } else {
            self.done
        }
    }

    fn add(&mut self, work: Work, upto: Option<LogId>) {
        self.done = self.done();
        self.work.push_back((work, upto));
    }
}

/// The work queue of a state machine. Only the owner of the machine's lock takes work from it.
pub(crate) struct Queue {
    waiting: Mutex<Waiting>,
    /// Wakes the thread of the machine.
    pub(crate) more: Notify,
    /// Notified when work was done. See also [`Dispatched::skipped`].
    pub(crate) progress: Notify,
}

impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let waiting = self.waiting.lock();
        f.debug_struct("Queue")
            .field("waiting", &waiting.work.len())
            .field("done", &waiting.done())
            .finish()
    }
}

impl Queue {
    pub(crate) fn new(dispatched: &Arc<Dispatched>) -> Self {
        let waiting = Waiting {
            dispatched: Arc::clone(dispatched),
            ..Waiting::default()
        };
        Self {
            waiting: Mutex::new(waiting),
            more: Notify::new(),
            progress: Notify::new(),
        }
    }

    /// Queues the machine's share of the log entries up to `upto`.
    pub(crate) fn pass(&self, batch: Batch, upto: Option<LogId>) {
        let mut waiting = self.waiting.lock();
        waiting.bytes += batch.bytes;
        waiting.add(Work::Apply(batch), upto);
        drop(waiting);
        self.more.notify_one();
    }

    /// Replaces all queued work with the installation of a snapshot, in which the machine `is_stored` or not.
    pub(crate) fn install(&self, contents: Contents, is_stored: bool) {
        let covered = contents.covered();
        let mut waiting = self.waiting.lock();
        waiting.add(Work::Install(contents), covered);
        let older = waiting.work.len() - 1;
        waiting.work.drain(..older);
        waiting.bytes = 0;
        waiting.loads_until = covered.map(|id| id.index);
        waiting.loads_map = is_stored;
        self.more.notify_one();
    }

    /// Queues a freeze after the entry `upto`. The sender is dropped if a snapshot is installed first.
    pub(crate) fn freeze(&self, upto: Option<LogId>) -> oneshot::Receiver<FrozenMachine> {
        let (answer, frozen) = oneshot::channel();
        self.add(Work::Freeze(answer), upto);
        frozen
    }

    /// Ends the machine after the entry `upto`.
    pub(crate) fn end(&self, upto: Option<LogId>) {
        self.add(Work::End, upto);
    }

    fn add(&self, work: Work, upto: Option<LogId>) {
        self.waiting.lock().add(work, upto);
        self.more.notify_one();
    }

    /// Lets the machine count as loading until everything passed so far is done.
    pub(crate) fn mark_loading(&self) {
        let mut waiting = self.waiting.lock();
        waiting.loads_until = waiting.dispatched.last();
    }

    /// Whether the machine has yet to reach the index that `mark_loading` or `install` has set.
    pub(crate) fn is_loading(&self) -> bool {
        let waiting = self.waiting.lock();
        waiting.done() < waiting.loads_until
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.lock().is_idle()
    }

    /// Whether the dispatcher must wait. `is_stored` tells the kind of the state that the machine has loaded.
    pub(crate) fn is_full(&self, is_stored: impl FnOnce() -> bool) -> bool {
        let (bytes, loads_map) = {
            let waiting = self.waiting.lock();
            (waiting.bytes, waiting.loads_map)
        };
        let has_map = || loads_map && self.is_loading() || is_stored();
        bytes > MAX_WAITING_BYTES || bytes > MAX_WAITING_BYTES_OF_STORED && has_map()
    }

    /// The index up to which the machine is known to have done all its work.
    pub(crate) fn done(&self) -> Option<LogIndex> {
        self.waiting.lock().done()
    }

    /// Takes the next work, and merges as many batches as fit into one call. The caller must call [`Self::finish`]
    /// afterwards, unless the machine has stopped.
    pub(crate) fn next(&self) -> Option<(Work, Option<LogId>)> {
        let mut waiting = self.waiting.lock();
        let (mut next, mut upto) = waiting.work.pop_front()?;
        waiting.is_busy = true;
        if let Work::Apply(batch) = &mut next {
            while let Some((Work::Apply(more), _)) = waiting.work.front()
                && batch.entries.len() + more.entries.len() <= MAX_BATCH_ENTRIES
                && batch.bytes + more.bytes <= MAX_BATCH_BYTES
                && let Some((Work::Apply(more), later)) = waiting.work.pop_front()
            {
                batch.entries.extend(more.entries);
                batch.responders.extend(more.responders);
                batch.bytes += more.bytes;
                upto = later;
            }
            waiting.bytes = waiting.bytes.saturating_sub(batch.bytes);
        }
        Some((next, upto))
    }

    /// The work of [`Self::next`] is done.
    pub(crate) fn finish(&self, upto: Option<LogId>) {
        let mut waiting = self.waiting.lock();
        waiting.done = waiting.done.max(upto.map(|id| id.index));
        waiting.is_busy = false;
        drop(waiting);
        self.progress.notify_waiters();
    }

    /// Drops the queued work of a machine that has stopped. `done` no longer advances after this.
    pub(crate) fn abandon(&self) {
        let mut waiting = self.waiting.lock();
        waiting.done = waiting.done();
        waiting.is_busy = true;
        waiting.work.clear();
        waiting.bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_has_or_is_loading_on_disk_state_has_a_lower_work_queue_limit() {
        let queue = Queue::new(&Arc::default());
        let full_after = |bytes| {
            let batch = Batch {
                bytes,
                ..Batch::default()
            };
            queue.pass(batch, None);
            [true, false].map(|is_stored| queue.is_full(|| is_stored))
        };
        queue.waiting.lock().loads_map = true;
        assert_eq!(full_after(MAX_WAITING_BYTES_OF_STORED), [false, false]);
        assert_eq!(full_after(1), [true, false]);
        queue.waiting.lock().loads_until = Some(7);
        assert_eq!(full_after(0), [true, true]);
        queue.waiting.lock().loads_map = false;
        assert_eq!(full_after(0), [true, false]);
        assert_eq!(full_after(MAX_WAITING_BYTES), [true, true]);
    }

    #[test]
    fn an_idle_machine_counts_the_log_entries_of_other_machines_as_applied() {
        let id = |index| Some(LogId::new_term_index(1, index));
        let dispatched = Arc::default();
        let queue = Queue::new(&dispatched);
        assert_eq!(queue.done(), None);
        dispatched.advance(id(7));
        assert_eq!(queue.done(), Some(7));
        let _frozen = queue.freeze(id(7));
        dispatched.advance(id(12));
        queue.mark_loading();
        assert_eq!((queue.done(), queue.is_loading()), (Some(7), true));
        let (_, upto) = queue.next().unwrap();
        assert_eq!((upto, queue.done()), (id(7), Some(7)));
        queue.finish(upto);
        assert_eq!((queue.done(), queue.is_loading()), (Some(12), false));
        queue.abandon();
        dispatched.advance(id(13));
        assert_eq!(queue.done(), Some(12));
    }
}

//! The queue of the log writer.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::storage::IOFlushed;
use parking_lot::{Condvar, Mutex};
use tokio::sync::{Notify, oneshot};

use crate::StorageError;
use rkv_types::LogIndex;
use rkv_wire::{Entry, LogId, TypeConfig, Vote};

/// The most bytes of entries in one commit. Bounds the memory and duration of a commit.
const BATCH_BYTES: u64 = 8 << 20;
/// The most operations in one commit.
const BATCH_OPS: usize = 4096;

/// The committed id is written at most this often, unless it is flushed. After a restart, a node
/// learns the rest from its leader.
const COMMITTED_INTERVAL: Duration = Duration::from_millis(100);

/// A change of the log on disk. `done` is called when it is durable or has failed.
pub(super) enum Op {
    Append {
        entries: Vec<Entry>,
        position: u64,
        weight: u64,
        ticket: u64,
        done: IOFlushed<TypeConfig>,
    },
    Vote {
        vote: Vote,
        done: IOFlushed<TypeConfig>,
    },
    Truncate {
        from: LogIndex,
        done: IOFlushed<TypeConfig>,
    },
    Purge {
        upto: LogId,
    },
    FlushCommitted {
        /// `None` if an earlier operation or batch writes the id, and this one only waits for it.
        committed: Option<LogId>,
        done: oneshot::Sender<Result<(), StorageError>>,
    },
}

/// The operations of one commit.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) ops: Vec<Op>,
    /// The newest committed id. Only set if all operations queued before it are in this batch or an
    /// earlier one, because on disk it must not be ahead of the log.
    pub(super) committed: Option<LogId>,
}

/// The queue between openraft and the writer thread.
pub(super) struct Queue {
    state: Mutex<State>,
    /// Wakes the writer.
    work: Condvar,
    /// Wakes appends that wait because the queue is full.
    room: Notify,
    /// The queue is full when it holds this many bytes of entries.
    limit: u64,
}

#[derive(Default)]
struct State {
    ops: VecDeque<Op>,
    weight: u64,
    /// The newest committed id, until it is handed to the writer.
    committed: Option<LogId>,
    /// When a committed id was last added to a batch.
    committed_at: Option<Instant>,
    /// The newest committed id, also after it was handed to the writer.
    committed_saved: Option<LogId>,
    /// The committed id on disk.
    committed_durable: Option<LogId>,
    closing: bool,
    failure: Option<Arc<StorageError>>,
}

impl State {
    fn committed_is_due(&mut self) -> bool {
        let due = |at: Instant| self.closing || at.elapsed() >= COMMITTED_INTERVAL;
        let due = self.committed.is_some() && self.committed_at.is_none_or(due);
        if due {
            self.committed_at = Some(Instant::now());
        }
        due
    }

    /// The error for new operations, if the queue accepts none.
    fn refusal(&self) -> Option<StorageError> {
        match &self.failure {
            Some(first) => Some(StorageError::Latched(first.clone())),
            None => self.closing.then_some(StorageError::Closed),
        }
    }
}

impl Queue {
    pub(super) fn new(limit: u64) -> Self {
        Self {
            state: Mutex::default(),
            work: Condvar::new(),
            room: Notify::new(),
            limit,
        }
    }

    /// Waits while the queue is full. Returns at once if it is closed.
    pub(super) async fn wait_for_room(&self) {
        loop {
            // Created before the check, so that a notification in between is not lost.
            let notice = self.room.notified();
            {
                let state = self.state.lock();
                if state.weight < self.limit || state.refusal().is_some() {
                    return;
                }
            }
            notice.await;
        }
    }

    /// Queues `op`.
    ///
    /// # Errors
    /// [`StorageError::Latched`] or [`StorageError::Closed`]. `op` is then dropped without a
    /// report.
    pub(super) fn push(&self, op: Op) -> Result<(), StorageError> {
        let mut state = self.state.lock();
        if let Some(refusal) = state.refusal() {
            return Err(refusal);
        }
        state.weight += op_weight(&op);
        state.ops.push_back(op);
        drop(state);
        self.work.notify_one();
        Ok(())
    }

    /// Adds `committed` to the next commit, without causing one.
    pub(super) fn save_committed(&self, committed: Option<LogId>) -> Result<(), StorageError> {
        let mut state = self.state.lock();
        if let Some(refusal) = state.refusal() {
            return Err(refusal);
        }
        state.committed = committed;
        state.committed_saved = committed;
        Ok(())
    }

    /// Queues a write of the newest committed id, and returns where its result is reported. `None`
    /// if the id is durable already.
    pub(super) fn flush_committed(
        &self,
    ) -> Result<Option<oneshot::Receiver<Result<(), StorageError>>>, StorageError> {
        let mut state = self.state.lock();
        if state.committed_saved <= state.committed_durable {
            return Ok(None);
        }
        if let Some(refusal) = state.refusal() {
            return Err(refusal);
        }
        // Queued as an operation, the id is written after the entries that it covers, and does not
        // have to wait for a batch that empties the queue.
        let committed = state.committed.take();
        let (done, result) = oneshot::channel();
        state.ops.push_back(Op::FlushCommitted { committed, done });
        drop(state);
        self.work.notify_one();
        Ok(Some(result))
    }

    /// Notes which committed id is on disk.
    pub(super) fn mark_committed_durable(&self, committed: Option<LogId>) {
        self.state.lock().committed_durable = committed;
    }

    /// Waits for the next batch. `None` once the queue is closed and empty.
    pub(super) fn next(&self) -> Option<Batch> {
        let mut state = self.state.lock();
        while state.ops.is_empty() && !state.closing {
            self.work.wait(&mut state);
        }
        if state.ops.is_empty() && state.closing && state.committed.is_none() {
            return None;
        }
        let was_full = state.weight >= self.limit;
        let mut batch = Batch::default();
        let mut left = BATCH_BYTES;
        while batch.ops.len() < BATCH_OPS {
            let Some(next) = state.ops.front() else { break };
            let weight = op_weight(next);
            if weight > left && !batch.ops.is_empty() {
                break;
            }
            left = left.saturating_sub(weight);
            state.weight -= weight;
            batch.ops.extend(state.ops.pop_front());
        }
        if state.ops.is_empty() && state.committed_is_due() {
            batch.committed = state.committed.take();
        }
        drop(state);
        if was_full {
            self.room.notify_waiters();
        }
        Some(batch)
    }

    /// Refuses new operations. Those in the queue are still written.
    pub(super) fn close(&self) {
        self.state.lock().closing = true;
        self.work.notify_one();
        self.room.notify_waiters();
    }

    /// Fails all queued and all later operations with `first`.
    pub(super) fn fail(&self, first: Arc<StorageError>) {
        let mut state = self.state.lock();
        state.failure = Some(first.clone());
        state.weight = 0;
        let ops = std::mem::take(&mut state.ops);
        drop(state);
        self.room.notify_waiters();
        for op in ops {
            fail_op(op, &first);
        }
    }

    /// The error that was passed to [`Queue::fail`].
    pub(super) fn failure(&self) -> Option<Arc<StorageError>> {
        self.state.lock().failure.clone()
    }
}

impl fmt::Debug for Queue {
    /// Omits the operations, which contain user data.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.lock();
        f.debug_struct("Queue")
            .field("ops", &state.ops.len())
            .field("weight", &state.weight)
            .field("failure", &state.failure)
            .finish_non_exhaustive()
    }
}

/// Reports the failure of an operation.
pub(super) fn fail_op(op: Op, first: &Arc<StorageError>) {
    match op {
        Op::Append { done, .. } | Op::Vote { done, .. } | Op::Truncate { done, .. } => {
            done.io_completed(Err(StorageError::Latched(first.clone()).into()));
        }
        Op::FlushCommitted { done, .. } => {
            // The caller may have stopped waiting.
            let _ = done.send(Err(StorageError::Latched(first.clone())));
        }
        Op::Purge { .. } => {}
    }
}

fn op_weight(op: &Op) -> u64 {
    match op {
        Op::Append { weight, .. } => *weight,
        Op::Vote { .. } | Op::Truncate { .. } | Op::Purge { .. } | Op::FlushCommitted { .. } => 0,
    }
}

#[cfg(test)]
mod tests {
    use openraft::type_config::TypeConfigExt;

    use super::*;

    fn id(index: LogIndex) -> LogId {
        LogId::new_term_index(1, index)
    }

    fn append(index: LogIndex, weight: u64) -> Op {
        Op::Append {
            entries: Vec::new(),
            position: 0,
            weight,
            ticket: index,
            done: IOFlushed::noop(),
        }
    }

    /// An entry can be committed by the followers before the leader has written it. A committed id
    /// on disk that is ahead of the log would keep the node from starting.
    #[test]
    fn a_committed_id_is_written_after_all_operations_queued_before_it() {
        let queue = Queue::new(u64::MAX);
        for index in 0..=BATCH_OPS as u64 {
            queue.push(append(index, 1)).unwrap();
        }
        queue.save_committed(Some(id(7))).unwrap();
        let first = queue.next().unwrap();
        assert_eq!((first.ops.len(), first.committed), (BATCH_OPS, None));
        let second = queue.next().unwrap();
        assert_eq!((second.ops.len(), second.committed), (1, Some(id(7))));
    }

    #[test]
    fn a_batch_is_bounded_and_holds_at_least_one_operation() {
        let queue = Queue::new(u64::MAX);
        for weight in [BATCH_BYTES * 3, BATCH_BYTES / 2, BATCH_BYTES / 2, 1] {
            queue.push(append(0, weight)).unwrap();
        }
        let sizes = [(); 3].map(|()| queue.next().unwrap().ops.len());
        assert_eq!(sizes, [1, 2, 1]);
    }

    #[test]
    fn operations_queued_before_closing_are_still_written() {
        let queue = Queue::new(u64::MAX);
        queue.push(append(0, 1)).unwrap();
        queue.save_committed(Some(id(0))).unwrap();
        queue.close();
        assert!(matches!(
            queue.push(append(1, 1)),
            Err(StorageError::Closed)
        ));
        let last = queue.next().unwrap();
        assert_eq!((last.ops.len(), last.committed), (1, Some(id(0))));
        assert!(queue.next().is_none());
    }

    #[test]
    fn a_write_failure_fails_all_queued_and_later_operations() {
        let queue = Queue::new(u64::MAX);
        let (flushed, mut done) = TypeConfig::oneshot();
        let queued = Op::Truncate {
            from: 0,
            done: IOFlushed::signal(flushed),
        };
        queue.push(queued).unwrap();
        queue.fail(Arc::new(StorageError::Closed));
        let error = done.try_recv().unwrap().unwrap_err();
        let error = error
            .get_ref()
            .and_then(|error| error.downcast_ref::<StorageError>());
        assert!(matches!(error, Some(StorageError::Latched(_))), "{error:?}");
        assert!(matches!(
            queue.push(append(0, 1)),
            Err(StorageError::Latched(_))
        ));
        assert!(queue.failure().is_some());
    }
}

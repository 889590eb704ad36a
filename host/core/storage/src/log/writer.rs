//! Group commit: a thread writes everything that is queued with one write and one fsync.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;

use super::queue::{Batch, Op, Queue, fail_op};
use super::stats::{Counters, Written};
use super::tail::Tail;
use super::{WriterStats, encode_entry, from_wal_id, to_wal_id, to_wal_vote, weight};
use crate::StorageError;
use rkv_metrics::LogMetrics;
use rkv_types::failpoint;
use rkv_wal::{Frame, Wal};
use rkv_wire::Entry;

/// Capacity of the frame buffer that is kept between commits, in bytes.
const FRAME_BYTES: usize = 1 << 20;

/// The handle of the thread `rkv-log-writer`.
///
/// The thread also encodes the entries, because the callers run on openraft's single core task.
#[derive(Debug)]
pub(super) struct Writer {
    queue: Arc<Queue>,
    counters: Arc<Counters>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Writer {
    /// Starts the thread.
    pub(super) fn start(
        wal: Wal,
        tail: Arc<Mutex<Tail>>,
        queue_bytes: u64,
    ) -> Result<Self, StorageError> {
        let queue = Arc::new(Queue::new(queue_bytes));
        let counters = Arc::new(Counters::new());
        let worker = Worker {
            wal,
            tail,
            queue: queue.clone(),
            counters: counters.clone(),
            frame: Frame::default(),
        };
        worker.publish_committed();
        let thread = std::thread::Builder::new()
            .name("rkv-log-writer".into())
            .spawn(move || worker.run())
            .map_err(|error| {
                StorageError::Refused(format!("cannot start the log writer: {error}"))
            })?;
        Ok(Self {
            queue,
            counters,
            thread: Mutex::new(Some(thread)),
        })
    }

    pub(super) fn queue(&self) -> &Queue {
        &self.queue
    }

    pub(super) fn stats(&self) -> WriterStats {
        self.counters.read()
    }

    pub(super) fn metrics(&self) -> &LogMetrics {
        self.counters.metrics()
    }

    /// How long the current commit has been running.
    pub(super) fn running(&self) -> Option<Duration> {
        self.counters.running()
    }

    /// Writes everything that is queued and ends the thread. Blocks until then. May be called
    /// again.
    pub(super) fn close(&self) -> Result<(), StorageError> {
        self.queue.close();
        if let Some(thread) = self.thread.lock().take() {
            // Panics are caught in the thread, and reported as failures of the queue.
            let _ = thread.join();
        }
        self.queue
            .failure()
            .map_or(Ok(()), |first| Err(StorageError::Latched(first)))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // A failure was logged when it happened.
        let _ = self.close();
    }
}

struct Worker {
    wal: Wal,
    tail: Arc<Mutex<Tail>>,
    queue: Arc<Queue>,
    counters: Arc<Counters>,
    /// Reused for every commit.
    frame: Frame,
}

impl Worker {
    fn run(mut self) {
        while let Some(batch) = self.queue.next() {
            self.counters.commit_started();
            // A panic counts as a failed write. Without an answer, openraft would wait forever.
            let outcome = catch_unwind(AssertUnwindSafe(|| self.write(&batch)));
            let outcome = outcome.unwrap_or_else(|_| {
                Err(StorageError::damaged("log.wal", "writing to it panicked"))
            });
            match outcome {
                Ok(written) => {
                    self.counters.commit_ended(&written);
                    self.publish_committed();
                    self.complete(batch);
                }
                Err(error) => {
                    self.counters.commit_failed();
                    tracing::error!(%error, "writing the log failed, this node must stop");
                    let first = Arc::new(error);
                    for op in batch.ops {
                        fail_op(op, &first);
                    }
                    return self.queue.fail(first);
                }
            }
        }
    }

    /// Tells the queue which committed id needs no flush.
    fn publish_committed(&self) {
        let committed = self.wal.state().committed.map(from_wal_id);
        self.queue.mark_committed_durable(committed);
    }

    /// Writes the batch in one frame.
    fn write(&mut self, batch: &Batch) -> Result<Written, StorageError> {
        let mut written = Written::default();
        self.frame.clear(FRAME_BYTES);
        for op in &batch.ops {
            match op {
                Op::Append {
                    entries, position, ..
                } => {
                    written.bytes += self.append(entries, *position)?;
                    written.entries += entries.len() as u64;
                }
                Op::Vote { vote, .. } => self.frame.save_vote(to_wal_vote(vote)),
                Op::Truncate { from, .. } => self.frame.truncate(*from),
                Op::Purge { upto } => self.frame.purge(to_wal_id(upto)),
                Op::FlushCommitted { committed, .. } => {
                    if let Some(committed) = committed {
                        self.frame.save_committed(to_wal_id(committed));
                    }
                }
            }
        }
        if let Some(committed) = &batch.committed {
            self.frame.save_committed(to_wal_id(committed));
        }
        failpoint::crash_at("log-before-commit");
        if failpoint::is_armed("log-write-fails") {
            return Err(StorageError::Refused("failpoint".into()));
        }
        // Nothing may be reported as durable before this fsync. After a power failure the node
        // could otherwise vote twice in a term, or lack an entry that a majority counted.
        if !self.frame.is_empty() {
            written.sync = Some(self.wal.commit(&mut self.frame)?);
        }
        failpoint::crash_at("log-after-commit");
        Ok(written)
    }

    fn append(&mut self, entries: &[Entry], mut position: u64) -> Result<u64, StorageError> {
        let mut bytes = 0;
        for entry in entries {
            bytes += self.frame.append(entry.log_id.index, |buffer| {
                encode_entry(entry, position, buffer);
            })?;
            position += weight(entry);
        }
        Ok(bytes)
    }

    /// Reports to the callers in order, then lets `Tail` drop the now durable entries from memory.
    fn complete(&self, batch: Batch) {
        let mut durable = None;
        for op in batch.ops {
            match op {
                Op::Append { ticket, done, .. } => {
                    durable = Some(ticket);
                    done.io_completed(Ok(()));
                }
                Op::Vote { done, .. } | Op::Truncate { done, .. } => done.io_completed(Ok(())),
                Op::FlushCommitted { done, .. } => {
                    // The caller may have stopped waiting.
                    let _ = done.send(Ok(()));
                }
                Op::Purge { .. } => {}
            }
        }
        if let Some(ticket) = durable {
            self.tail.lock().mark_durable(ticket);
        }
    }
}

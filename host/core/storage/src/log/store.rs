use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::{LogState, OptionalSend};
use parking_lot::Mutex;

use super::queue::Op;
use super::reader;
use super::tail::Tail;
use super::writer::Writer;
use super::{LogFile, PurgeFloor, WriterStats, from_wal_id, from_wal_vote, last_entry};
use crate::StorageError;
use rkv_metrics::LogMetrics;
use rkv_types::LogIndex;
use rkv_types::failpoint;
use rkv_wal::{FileId, WalReader};
use rkv_wire::{Entry, LogId, TypeConfig, Vote};

/// How long the log is kept for an archiver that no longer asks.
const MAX_HOLD: Duration = Duration::from_mins(10);

/// Bounds the memory that the log uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogLimits {
    /// Recent entries that stay in memory after they were written, in bytes. Replication and the
    /// state machine read them without touching the disk. Their number is limited, too.
    pub tail_bytes: u64,
    /// Entries that are queued for writing, in bytes. Appends wait while there are more.
    pub queue_bytes: u64,
    /// Entries per read, and so per AppendEntries message, in bytes. A larger entry is read alone.
    pub read_bytes: u64,
}

impl LogLimits {
    /// 64 MiB, 64 MiB, 1 MiB.
    pub const DEFAULT: Self = Self {
        tail_bytes: 64 << 20,
        queue_bytes: 64 << 20,
        read_bytes: 1 << 20,
    };
}

/// The Raft log of this node, and its vote. Clones share one log.
///
/// Appended entries can be read at once, and are reported when they are durable. A thread writes
/// everything that is queued in one commit. After a failed write the log accepts no more
/// ([`StorageError::Latched`]).
#[derive(Debug, Clone)]
pub struct LogStore {
    pub(super) inner: Arc<Inner>,
}

#[derive(Debug)]
pub(super) struct Inner {
    writer: Writer,
    file_id: FileId,
    pub(super) wal: WalReader,
    pub(super) tail: Arc<Mutex<Tail>>,
    saved: Mutex<Saved>,
    /// When an archiver has last asked to keep the log.
    held_at: Mutex<Option<Instant>>,
    pub(super) limits: LogLimits,
}

/// The last values that openraft saved.
#[derive(Debug)]
struct Saved {
    vote: Option<Vote>,
    committed: Option<LogId>,
}

impl LogStore {
    /// Opens the log in `file`, which must not be open already, and starts the writer thread.
    pub fn open(file: LogFile, limits: LogLimits) -> Result<Self, StorageError> {
        let wal = file.into_wal()?;
        let (state, reader, file_id) = (wal.state(), wal.reader(), wal.file_id());
        let purged = state.purged.map(from_wal_id);
        let (last, position) = match last_entry(&reader.lock())? {
            Some((entry, end)) => (Some(entry.log_id), end),
            None => (purged, 0),
        };
        let tail = Tail::new(limits.tail_bytes, purged, last, position);
        let tail = Arc::new(Mutex::new(tail));
        let writer = Writer::start(wal, tail.clone(), limits.queue_bytes)?;
        let saved = Saved {
            vote: state.vote.map(from_wal_vote),
            committed: state.committed.map(from_wal_id),
        };
        let inner = Inner {
            writer,
            file_id,
            wal: reader,
            tail,
            saved: Mutex::new(saved),
            held_at: Mutex::default(),
            limits,
        };
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// Sets which entries a purge must leave on disk, and removes purged entries that the new floor
    /// no longer protects.
    pub fn set_purge_floor(&self, floor: PurgeFloor) -> Result<(), StorageError> {
        let upto = self.inner.tail.lock().set_floor(floor);
        upto.map_or(Ok(()), |upto| self.push(Op::Purge { upto }))
    }

    /// Keeps the entries after `archived` for an archiver, or all that the log still has.
    pub fn hold_after(&self, archived: Option<LogId>) -> Result<(), StorageError> {
        self.set_hold(
            archived.map_or(PurgeFloor::Nothing, PurgeFloor::Upto),
            Some(Instant::now()),
        )
    }

    /// Ends the hold of an archiver that no longer asks, or if the log `is_short` of room. Writers would otherwise wait.
    pub fn review_hold(&self, is_short: bool) -> Result<(), StorageError> {
        let held_at = *self.inner.held_at.lock();
        match held_at {
            Some(held_at) if is_short || held_at.elapsed() > MAX_HOLD => {
                self.set_hold(PurgeFloor::Unlimited, None)
            }
            _ => Ok(()),
        }
    }

    fn set_hold(&self, hold: PurgeFloor, since: Option<Instant>) -> Result<(), StorageError> {
        let mut held_at = self.inner.held_at.lock();
        *held_at = since;
        let upto = self.inner.tail.lock().set_hold(hold);
        upto.map_or(Ok(()), |upto| self.push(Op::Purge { upto }))
    }

    /// Whether no entry after `covered` has been removed.
    pub fn continues(&self, covered: Option<LogId>) -> bool {
        let discarded = self.inner.tail.lock().discarded();
        discarded.map(|id| id.index) <= covered.map(|id| id.index)
    }

    /// The approximate size of the entries after `index`, in bytes, or of all entries for `None`.
    /// Truncated entries may still be counted. The first call for an index may read a frame from the disk.
    pub fn bytes_after(&self, index: Option<LogIndex>) -> Result<u64, StorageError> {
        reader::bytes_after(&self.inner, index)
    }

    /// Statistics of the writer thread.
    pub fn stats(&self) -> WriterStats {
        self.inner.writer.stats()
    }

    /// The metrics that the writer thread updates.
    pub fn metrics(&self) -> &LogMetrics {
        self.inner.writer.metrics()
    }

    /// How long the current commit has been running. `None` if there is none.
    pub fn running(&self) -> Option<Duration> {
        self.inner.writer.running()
    }

    /// The write error that closed the log.
    pub fn failure(&self) -> Option<Arc<StorageError>> {
        self.inner.writer.queue().failure()
    }

    /// Writes everything that is queued and ends the writer thread. Blocks until then. The log can
    /// still be read afterwards.
    pub fn close(&self) -> Result<(), StorageError> {
        self.inner.writer.close()
    }

    /// The random id of the log's file.
    pub fn file_id(&self) -> FileId {
        self.inner.file_id
    }

    /// The last entry that was purged.
    pub fn purged(&self) -> Option<LogId> {
        self.inner.tail.lock().state().last_purged_log_id
    }

    /// The last entry, which may be purged.
    pub fn last(&self) -> Option<LogId> {
        self.inner.tail.lock().state().last_log_id
    }

    /// The last entry that is known to be committed.
    pub fn committed(&self) -> Option<LogId> {
        self.inner.saved.lock().committed
    }

    /// The id of the entry at `index`, if the log knows it. May block on the disk.
    pub fn id_at(&self, index: LogIndex) -> Result<Option<LogId>, StorageError> {
        let entries = self.read_blocking(index, index + 1)?;
        let ids = entries.iter().map(|entry| entry.log_id);
        Ok(ids.chain(self.purged()).find(|id| id.index == index))
    }

    /// The last vote that is on disk.
    pub fn vote(&self) -> Option<Vote> {
        self.inner.saved.lock().vote
    }

    /// Waits until the committed id that was last saved is durable, so that a restart applies the
    /// log at least up to it. Writes nothing if it is durable already, or if none was saved. Needs
    /// no tokio runtime.
    pub async fn flush_committed(&self) -> Result<(), StorageError> {
        let Some(result) = self.inner.writer.queue().flush_committed()? else {
            return Ok(());
        };
        // The writer answers every operation unless it has ended.
        result.await.unwrap_or(Err(StorageError::Closed))
    }

    /// Appends entries to a log that no Raft uses, without waiting for the disk.
    pub async fn extend(&self, entries: Vec<Entry>) -> Result<(), StorageError> {
        self.append_entries(entries, IOFlushed::noop()).await
    }

    fn push(&self, op: Op) -> Result<(), StorageError> {
        self.inner.writer.queue().push(op)
    }

    /// Queues an operation and waits until it is durable.
    async fn durable(&self, op: impl FnOnce(IOFlushed<TypeConfig>) -> Op) -> Result<(), io::Error> {
        let (flushed, done) = TypeConfig::oneshot();
        self.push(op(IOFlushed::signal(flushed)))?;
        // The writer answers every operation unless it has ended.
        done.await
            .unwrap_or_else(|_| Err(StorageError::Closed.into()))
    }

    async fn append_entries(
        &self,
        entries: Vec<Entry>,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), StorageError> {
        if entries.is_empty() {
            callback.io_completed(Ok(()));
            return Ok(());
        }
        self.inner.writer.queue().wait_for_room().await;
        let appended = self.inner.tail.lock().append(&entries)?;
        let done = if failpoint::is_armed("append-not-awaited") {
            callback.io_completed(Ok(()));
            IOFlushed::noop()
        } else {
            callback
        };
        self.push(Op::Append {
            entries,
            position: appended.position,
            weight: appended.weight,
            ticket: appended.ticket,
            done,
        })
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        Ok(self.inner.tail.lock().state())
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let vote = *vote;
        if !failpoint::is_armed("vote-not-saved") {
            self.durable(|done| Op::Vote { vote, done }).await?;
        }
        self.inner.saved.lock().vote = Some(vote);
        Ok(())
    }

    /// Written with the next commit. An fsync for it would double the cost of a write, and openraft
    /// accepts an older value after a restart. See [`LogStore::flush_committed`].
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.inner.writer.queue().save_committed(committed)?;
        self.inner.saved.lock().committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.inner.saved.lock().committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter().collect();
        Ok(self.append_entries(entries, callback).await?)
    }

    async fn truncate_after(&mut self, after: Option<LogId>) -> Result<(), io::Error> {
        let from = self.inner.tail.lock().truncate(after)?;
        match from {
            Some(from) => self.durable(|done| Op::Truncate { from, done }).await,
            None => Ok(()),
        }
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let upto = self.inner.tail.lock().purge(upto);
        upto.map_or(Ok(()), |upto| Ok(self.push(Op::Purge { upto })?))
    }
}

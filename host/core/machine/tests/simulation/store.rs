//! The directory, database and log of a node, used as openraft uses them.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use rkv_map::{Flushing, Folder, Maps, OsFolder};
use rkv_storage::{DataDir, Database, LogFile, LogLimits, LogStore, Origin, PurgeFloor, TestDisk};
use rkv_types::{ClusterId, LogIndex, NodeId};
use rkv_wire::{Entry, LogId, Vote};
use tokio::runtime::{Builder, Runtime};

use crate::Checked;

/// Fixed, since the seeds of commands depend on both.
pub(crate) const CLUSTER: ClusterId = ClusterId([7; 16]);
pub(crate) const SECRET: rkv_types::Secret = rkv_types::Secret([7; 32]);

/// Small, so that replays read from the disk, and in several portions.
const LIMITS: LogLimits = LogLimits {
    tail_bytes: 16 << 10,
    read_bytes: 4 << 10,
    ..LogLimits::DEFAULT
};

pub(crate) fn text(error: impl Display) -> String {
    error.to_string()
}

/// Each call returns once the log's thread has nothing left to do, so that a crash finds the same disk in each run.
pub(crate) struct Store {
    pub(crate) log: LogStore,
    pub(crate) database: Database,
    pub(crate) dir: DataDir,
    pub(crate) maps: Maps,
    /// Used only to wait for the log's thread.
    runtime: Runtime,
}

impl Store {
    pub(crate) fn on_test_disk(disk: &TestDisk, id: NodeId) -> Checked<Self> {
        let (dir, database, log) = disk.open().map_err(text)?;
        if database.identity().map_err(text)?.is_none() {
            database.create_identity(id, Origin::Join).map_err(text)?;
            database.adopt_cluster(CLUSTER).map_err(text)?;
        }
        Self::new(dir, database, log, disk.maps())
    }

    pub(crate) fn in_folder(path: &Path) -> Checked<Self> {
        let dir = DataDir::open(path).map_err(text)?;
        let database = Database::open(dir.database()).map_err(text)?;
        let log = LogFile::open(&dir, &database).map_err(text)?;
        let maps = Arc::new(OsFolder(dir.maps()));
        Self::new(dir, database, log, maps)
    }

    fn new(dir: DataDir, database: Database, log: LogFile, maps: Arc<dyn Folder>) -> Checked<Self> {
        Ok(Self {
            log: LogStore::open(log, LIMITS).map_err(text)?,
            database,
            dir,
            maps: Maps::new(maps, Flushing::ByHand),
            runtime: Builder::new_current_thread().build().map_err(text)?,
        })
    }

    /// The last entry that was purged, and the last one of the log.
    pub(crate) fn bounds(&self) -> Checked<(Option<LogIndex>, Option<LogIndex>)> {
        let state = self.runtime.block_on(self.log.clone().get_log_state());
        let state = state.map_err(text)?;
        let index = |id: Option<LogId>| id.map(|id| id.index);
        Ok((index(state.last_purged_log_id), index(state.last_log_id)))
    }

    /// The log, ready for a write. Flushes the committed id first, because the log would otherwise add it to some
    /// writes depending on the clock.
    fn for_writing(&self) -> Checked<LogStore> {
        let flushed = self.runtime.block_on(self.log.flush_committed());
        flushed.map(|()| self.log.clone()).map_err(text)
    }

    /// Stores the term of a leader, as a node does before it accepts anything from that leader.
    pub(crate) fn follow_leader_of(&self, entry: LogId) -> Checked {
        let vote = Vote::new(**entry.committed_leader_id(), 1);
        if self
            .log
            .vote()
            .is_some_and(|own| own.leader_id().term >= vote.leader_id().term)
        {
            return Ok(());
        }
        let mut log = self.for_writing()?;
        let saved = self.runtime.block_on(log.save_vote(&vote));
        saved.map_err(text)
    }

    pub(crate) fn append(&self, entries: &[Entry]) -> Checked {
        if let Some(last) = entries.last() {
            self.follow_leader_of(last.log_id)?;
        }
        let mut log = self.for_writing()?;
        let appended = self.runtime.block_on(log.blocking_append(entries.to_vec()));
        appended.map_err(text)
    }

    /// The last entry that the log knows to be committed.
    pub(crate) fn committed(&self) -> Checked<Option<LogIndex>> {
        let committed = self.runtime.block_on(self.log.clone().read_committed());
        Ok(committed.map_err(text)?.map(|id| id.index))
    }

    /// Sets the committed id, which becomes durable with the log's next write.
    pub(crate) fn commit(&self, id: LogId) -> Checked {
        if Some(id.index) <= self.committed()? {
            return Ok(());
        }
        let mut log = self.log.clone();
        let saved = self.runtime.block_on(log.save_committed(Some(id)));
        saved.map_err(text)
    }

    /// Purges up to a snapshot, as far as `floor` allows.
    pub(crate) fn purge(&self, upto: Option<LogId>, floor: PurgeFloor) -> Checked {
        let mut log = self.for_writing()?;
        log.set_purge_floor(floor).map_err(text)?;
        let purge = async {
            if let Some(upto) = upto {
                log.purge(upto).await?;
            }
            // A purge is only queued. Saving a vote waits for the log's thread, and so for the purge.
            let vote = log.vote().unwrap_or(Vote::new(1, 1));
            log.save_vote(&vote).await
        };
        self.runtime.block_on(purge).map_err(text)
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        // Fails if the process was killed.
        let _ = self.log.close();
    }
}

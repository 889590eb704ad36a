//! The directory, database and log of a node, used as openraft uses them.

use std::path::Path;
use std::sync::Arc;

use openraft::LogIdOptionExt;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use rkv_map::{Flushing, Folder, Maps, OsFolder};
use rkv_storage::{DataDir, Database, LogFile, LogLimits, LogStore, Origin, PurgeFloor, TestDisk};
use rkv_types::{ClusterId, NodeId};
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
        let (dir, database, log) = disk.open()?;
        if database.identity()?.is_none() {
            database.create_identity(id, Origin::Join)?;
            database.adopt_cluster(CLUSTER)?;
        }
        Self::new(dir, database, log, disk.maps())
    }

    pub(crate) fn in_folder(path: &Path) -> Checked<Self> {
        let dir = DataDir::open(path)?;
        let database = Database::open(dir.database())?;
        let log = LogFile::open(&dir, &database)?;
        let maps = Arc::new(OsFolder(dir.maps()));
        Self::new(dir, database, log, maps)
    }

    fn new(dir: DataDir, database: Database, log: LogFile, maps: Arc<dyn Folder>) -> Checked<Self> {
        Ok(Self {
            log: LogStore::open(log, LIMITS)?,
            database,
            dir,
            maps: Maps::new(maps, Flushing::ByHand),
            runtime: Builder::new_current_thread().build()?,
        })
    }

    /// The log, ready for a write. Flushes the committed id first, because the log would otherwise add it to some
    /// writes depending on the clock.
    fn for_writing(&self) -> Checked<LogStore> {
        self.runtime.block_on(self.log.flush_committed())?;
        Ok(self.log.clone())
    }

    /// Stores the term of a leader, as a node does before it accepts anything from that leader.
    pub(crate) fn follow_leader_of(&self, entry: LogId) -> Checked {
        let vote = Vote::new(**entry.committed_leader_id(), 1);
        let own = self.log.vote();
        if own.is_some_and(|own| own.leader_id().term >= vote.leader_id().term) {
            return Ok(());
        }
        let mut log = self.for_writing()?;
        Ok(self.runtime.block_on(log.save_vote(&vote))?)
    }

    pub(crate) fn append(&self, entries: &[Entry]) -> Checked {
        if let Some(last) = entries.last() {
            self.follow_leader_of(last.log_id)?;
        }
        let mut log = self.for_writing()?;
        let appending = log.blocking_append(entries.to_vec());
        Ok(self.runtime.block_on(appending)?)
    }

    /// Sets the committed id, which becomes durable with the log's next write.
    pub(crate) fn commit(&self, id: LogId) -> Checked {
        if Some(id.index) <= self.log.committed().index() {
            return Ok(());
        }
        let mut log = self.log.clone();
        Ok(self.runtime.block_on(log.save_committed(Some(id)))?)
    }

    /// Purges up to a snapshot, as far as `floor` allows.
    pub(crate) fn purge(&self, upto: Option<LogId>, floor: PurgeFloor) -> Checked {
        let mut log = self.for_writing()?;
        log.set_purge_floor(floor)?;
        let purge = async {
            if let Some(upto) = upto {
                log.purge(upto).await?;
            }
            // A purge is only queued. Saving a vote waits for the log's thread, and so for the purge.
            let vote = log.vote().unwrap_or(Vote::new(1, 1));
            log.save_vote(&vote).await
        };
        Ok(self.runtime.block_on(purge)?)
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        // Fails if the process was killed.
        let _ = self.log.close();
    }
}

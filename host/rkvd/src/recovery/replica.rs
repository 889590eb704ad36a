//! Computes the state of a node that does not run.

use std::path::PathBuf;

use openraft::entry::RaftEntry;
use openraft::storage::RaftLogStorage;
use openraft::{EntryPayload, LogIdOptionExt};

use super::error::RecoveryError;
use crate::node::stores;
use rkv_machine::{Backup, Machines, Pace, Purpose};
use rkv_map::Flushing;
use rkv_storage::{
    DataDir, Database, LogFile, LogLimits, LogStore, SnapshotStore, StorageError, random_secret,
};
use rkv_types::failpoint;
use rkv_types::{ClusterId, LogIndex};
use rkv_wasm::Engine;
use rkv_wire::versions::OLDEST_LOG;
use rkv_wire::{Entry, LogId, Vote};

/// The state machines of a data directory, with all entries of the log applied.
pub(super) struct Replica {
    machines: Machines,
    snapshots: SnapshotStore,
    log: LogStore,
    database: Database,
}

impl Replica {
    /// Restores the newest valid snapshot and applies all entries after it. Can be repeated. `cache` is the folder for native code.
    ///
    /// # Errors
    /// [`RecoveryError::State`] if the state cannot be computed on this machine.
    pub(super) async fn open(dir: &DataDir, cache: PathBuf) -> Result<Self, RecoveryError> {
        dir.create_folders()?;
        let database = Database::open(dir.database())?;
        let log = LogStore::open(
            LogFile::open(dir, &database)?.salvaging(),
            LogLimits::DEFAULT,
        )?;
        let engine = Engine::new(Some(cache))?;
        let stores = stores(dir, engine, &database, &log, Flushing::OnlyNew)?;
        let snapshots = stores.snapshots.clone();
        let replica = Self {
            machines: Machines::open(stores, Pace::ByHand)?,
            snapshots,
            log,
            database,
        };
        replica.catch_up().await?;
        Ok(replica)
    }

    async fn catch_up(&self) -> Result<(), RecoveryError> {
        let mut next = 0;
        if let Some(newest) = self.snapshots.newest_good()? {
            next = newest.meta().last_log_id.next_index();
            let installed = self.machines.install(newest).await;
            installed.map_err(RecoveryError::state)?;
        }
        loop {
            self.machines.settle().await;
            let entries = self.log.read_blocking(next, LogIndex::MAX)?;
            let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
                return self.check();
            };
            if first.log_id.index != next {
                let purged = first.log_id.index - 1;
                return Err(RecoveryError::Uncovered { purged });
            }
            next = last.log_id.index + 1;
            let entries = entries.into_iter().map(|entry| (entry, None));
            let applied = self.machines.apply(entries.collect()).await;
            applied.map_err(RecoveryError::state)?;
        }
    }

    /// Passes over the entries up to `last`, which the log lacks and a map has.
    pub(super) async fn skip_to(&self, last: LogId) -> Result<(), RecoveryError> {
        let applied = self
            .machines
            .apply(vec![(Entry::new_blank(last), None)])
            .await;
        applied.map_err(RecoveryError::state)?;
        self.machines.settle().await;
        self.check()
    }

    /// Fails if the machine `main` has lost its state. Other machines can rebuild their states from
    /// the snapshot later.
    fn check(&self) -> Result<(), RecoveryError> {
        self.machines
            .expect_running()
            .map_err(RecoveryError::state)?;
        match self.machines.main().quarantine() {
            Some(quarantine) => Err(RecoveryError::state(quarantine.reason)),
            None => Ok(()),
        }
    }

    /// Writes the whole state into a file without a name.
    pub(super) async fn backup(&self) -> Result<Backup, RecoveryError> {
        let copy = self.machines.write_snapshot(Purpose::Copy(None)).await;
        Backup::verify(copy.map_err(RecoveryError::state)?, drop).map_err(RecoveryError::state)
    }

    /// Makes the node the only member of a new cluster. `founding` has the new membership, and an
    /// index that can be far above the last entry: a snapshot covers it, and the new log begins
    /// after that.
    ///
    /// Can be repeated if it was interrupted.
    pub(super) async fn found(
        mut self,
        founding: Entry,
        vote: &Vote,
    ) -> Result<(ClusterId, LogId), RecoveryError> {
        let mut copy = self.backup().await?;
        if copy.cluster().log_version < OLDEST_LOG {
            copy.raise_log_version(random_secret()?);
        }
        // The cluster id changes first, as in `rkv_storage::force_new_cluster`. If the process stops in between,
        // the node has the new id and the old members, which refuse it, so it cannot get a
        // majority.
        let cluster = self.database.renew_cluster_id()?;
        self.database.mark_current()?;
        failpoint::crash_at("recover-before-log");
        let covered = founding.log_id;
        let written = self.write_snapshot(&copy, founding, vote).await;
        written.map_err(RecoveryError::Unfinished)?;
        failpoint::crash_at("recover-after-log");
        Ok((cluster, covered))
    }

    async fn write_snapshot(
        &mut self,
        copy: &Backup,
        founding: Entry,
        vote: &Vote,
    ) -> std::io::Result<()> {
        let EntryPayload::Membership(alone) = founding.payload else {
            return Err(StorageError::Refused("the first entry has no members".to_owned()).into());
        };
        let fingerprint = self.machines.main().registry().fingerprint();
        // The snapshot comes first, because the vote may overwrite a damaged last commit. Until the snapshot exists, only
        // that damage keeps the node from starting and using the lost indexes again.
        copy.recover(&self.snapshots, (founding.log_id, alone), fingerprint)?;
        failpoint::crash_at("recover-before-vote");
        self.log.save_vote(vote).await?;
        failpoint::crash_at("recover-before-purge");
        self.log.purge(founding.log_id).await?;
        Ok(self.log.close()?)
    }
}

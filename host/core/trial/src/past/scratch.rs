//! State machines in a folder that no node will ever use.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use openraft::storage::RaftLogStorage;
use parking_lot::Mutex;
use rkv_machine::{Backup, MachineStatus, Machines, NodeMemory, Pace, Responder, Stores};
use rkv_map::{Flushing, Maps};
use rkv_storage::{
    DataDir, Database, LogFile, LogLimits, LogStore, Origin, SnapshotFile, skip_entry,
};
use rkv_types::{ClusterId, LogIndex, NodeInfo};
use rkv_wasm::Engine;
use rkv_wire::{Entry, Reply};

use super::{PastError, failed};

/// The log is rarely read, so it needs no cache.
const LOG_LIMITS: LogLimits = LogLimits {
    tail_bytes: 1 << 20,
    queue_bytes: 8 << 20,
    ..LogLimits::DEFAULT
};

/// What this process offers to modules.
#[derive(Debug, Clone)]
pub struct Host {
    /// Compiles and runs them.
    pub engine: Engine,
    /// Their memory.
    pub memory: NodeMemory,
}

/// State machines that apply entries by hand.
#[derive(Debug)]
pub struct Scratch {
    /// The machines.
    pub machines: Machines,
    /// A machine reads the log again for `from=snapshot`, and for the backup of a machine that has halted.
    log: LogStore,
    maps: Maps,
    _dir: DataDir,
}

impl Scratch {
    /// The machines as the cluster had them at the backup, which has to be on the same disk. They skip the entries `left_out`.
    pub async fn exact(
        folder: &Path,
        host: Host,
        (backup, cluster): (&Backup, ClusterId),
        left_out: &[LogIndex],
    ) -> Result<Self, PastError> {
        let dir = DataDir::open(folder).map_err(failed)?;
        let stores = open(&dir, host, cluster, left_out)?;
        // The store takes it like a snapshot from a leader.
        let (from, to) = (backup.file().path(), dir.snapshots().join("base.received"));
        fs::hard_link(from, &to)
            .or_else(|_| fs::copy(from, &to).map(drop))
            .map_err(failed)?;
        let kept = SnapshotFile::open(&to).and_then(|file| stores.snapshots.keep(file));
        kept.map_err(failed)?;
        Self::start(dir, stores).await
    }

    /// The machines as a restore of the backup has them, whichever engine has run them before.
    pub async fn restored(folder: &Path, host: Host, backup: &Backup) -> Result<Self, PastError> {
        let dir = DataDir::open(folder).map_err(failed)?;
        let stores = open(&dir, host, ClusterId([0; 16]), &[])?;
        let mut next = backup.covered();
        next.index += 1;
        let (alone, fingerprint) = ((1, NodeInfo::default()), stores.registry.fingerprint());
        (backup.found(&stores.snapshots, alone, next, fingerprint, drop)).map_err(failed)?;
        Self::start(dir, stores).await
    }

    /// The machine `main`, without a module.
    #[cfg(test)]
    pub(crate) fn empty(folder: &Path, host: Host) -> Self {
        let dir = DataDir::open(folder).unwrap();
        let stores = open(&dir, host, ClusterId([0; 16]), &[]).unwrap();
        Self {
            log: stores.log.clone(),
            maps: stores.maps.clone(),
            machines: Machines::open(stores, Pace::ByHand).unwrap(),
            _dir: dir,
        }
    }

    async fn start(dir: DataDir, stores: Stores) -> Result<Self, PastError> {
        let (mut log, maps) = (stores.log.clone(), stores.maps.clone());
        let base = stores.snapshots.unverified().pop();
        let base = base.ok_or_else(|| failed("the copy of the backup is damaged"))?;
        if let Some(covered) = base.meta().last_log_id {
            log.purge(covered).await.map_err(failed)?;
        }
        let machines = Machines::open(stores, Pace::ByHand).map_err(failed)?;
        machines.install(base).await.map_err(failed)?;
        machines.settle().await;
        machines.expect_running().map_err(failed)?;
        Ok(Self {
            machines,
            log,
            maps,
            _dir: dir,
        })
    }

    /// Applies the next entries. Returns their replies if these are `wanted`, and otherwise none.
    pub async fn apply(&self, entries: Vec<Entry>, wanted: bool) -> Result<Vec<Reply>, PastError> {
        let count = if wanted { entries.len() } else { 0 };
        let replies = Arc::new(Mutex::new(vec![Reply::Done; count]));
        let awaited = |(at, entry): (usize, Entry)| {
            let responder = wanted.then(|| {
                let replies = Arc::clone(&replies);
                Box::new(move |reply| replies.lock()[at] = reply) as Responder
            });
            (entry, responder)
        };
        self.log.extend(entries.clone()).await.map_err(failed)?;
        let entries = entries.into_iter().enumerate().map(awaited).collect();
        self.machines.apply(entries).await.map_err(failed)?;
        self.machines.settle().await;
        // Writes stay in memory until they are flushed.
        while tokio::task::block_in_place(|| self.maps.work()) {}
        self.machines.expect_running().map_err(failed)?;
        Ok(std::mem::take(&mut replies.lock()))
    }

    /// Frees the disk space of the entries so far. Afterwards, no backup can be written, and `from=snapshot` fails.
    pub async fn purge_log(&self) -> Result<(), PastError> {
        if let Some(last) = self.log.last() {
            self.log.clone().purge(last).await.map_err(failed)?;
        }
        Ok(())
    }

    /// The digest of each machine's results, as `/stats` shows it.
    pub fn digests(&self) -> BTreeMap<String, String> {
        let all = self.machines.all().into_iter();
        all.filter_map(|machine| {
            Some((
                machine.name().to_string(),
                MachineStatus::of(&machine).digest?.digest.to_string(),
            ))
        })
        .collect()
    }

    /// The machines that have lost their states, with the reasons.
    pub fn halted(&self) -> Vec<(String, String)> {
        let all = self.machines.all().into_iter();
        all.filter_map(|machine| Some((machine.name().to_string(), machine.quarantine()?.reason)))
            .collect()
    }
}

fn open(
    dir: &DataDir,
    host: Host,
    cluster: ClusterId,
    left_out: &[LogIndex],
) -> Result<Stores, PastError> {
    let open = || {
        left_out
            .iter()
            .try_for_each(|index| skip_entry(dir, *index))?;
        let database = Database::open(dir.database())?;
        let log = LogStore::open(LogFile::open(dir, &database)?, LOG_LIMITS)?;
        database.create_identity(1, Origin::Bootstrap)?;
        database.adopt_cluster(cluster)?;
        // A thread would wait for room on a full disk.
        Stores::open(
            dir,
            (host.engine, host.memory),
            &database,
            &log,
            Flushing::ByHand,
        )
    };
    open().map_err(failed)
}

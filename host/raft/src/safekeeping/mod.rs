//! Keeps a backup on every node, before a request destroys the last copy of a state.
//!
//! The leader asks each member, and repeats the question until the member has an outcome: a peer answers the requests of a
//! connection in turn, so no answer may wait for the disk.

mod expiring;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use parking_lot::Mutex;
use rkv_machine::{Backup, Operation};
use rkv_storage::{KEPT_FOR, KeptBackups, SnapshotFile, StorageError};
use rkv_types::{MachineName, NodeId, NodeInfo, clock};
use serde::Serialize;

use crate::backup::Backups;
use crate::base::{ClusterStatus, Endangered};
use crate::peers::{ControlRequest, ControlResponse};

/// The kept backups of a node take at most its share of the disk divided by this. A state at its default quota fits.
const DISK_SHARE: u64 = 4;

/// The most kept backups of a node. Its status lists them.
const MAX_FILES: usize = 1_000;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const POLL_DEADLINE: Duration = Duration::from_secs(1);

/// How long the leader waits for a node that is still writing.
const LONGEST_WRITE: Duration = Duration::from_secs(3_600);

const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// A backup that has a state which a request has destroyed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct KeptCopy {
    /// The name of the file in the folder `kept` of the data directory.
    pub file: String,
    /// The nodes that have the file.
    pub nodes: Vec<NodeId>,
    /// When the first node deletes the file, in ms since 1970.
    pub until_ms: u64,
}

/// Writes kept backups.
#[derive(Debug, Clone)]
pub struct Safekeeping {
    backups: Backups,
    /// For each machine, the backup that was last asked for, and its outcome once it has one.
    jobs: Arc<Mutex<BTreeMap<MachineName, Job>>>,
}

type Job = (Endangered, Option<Result<(), String>>);

impl KeptCopy {
    /// The backups that `nodes` keep because of `machine`, oldest first.
    pub fn all_of(machine: &MachineName, nodes: &[ClusterStatus]) -> Vec<Self> {
        let mut all = BTreeMap::new();
        for node in nodes.iter().filter_map(|it| it.stats.as_ref()) {
            for kept in node
                .kept_backups
                .iter()
                .filter(|it| it.machine == machine.as_str())
            {
                let copy = all.entry(&kept.file).or_insert_with(|| Self {
                    file: kept.file.clone(),
                    nodes: Vec::new(),
                    until_ms: u64::MAX,
                });
                copy.nodes.push(node.id);
                copy.until_ms = copy.until_ms.min(kept.until_ms);
            }
        }
        let mut all: Vec<Self> = all.into_values().collect();
        all.sort_by_key(|it| it.until_ms);
        all
    }

    /// Tells people where the state is.
    pub fn note(&self) -> String {
        let Self { file, nodes, .. } = self;
        format!(
            "this has discarded the last copy of a state. For a week, nodes {nodes:?} keep a backup from just before as \
             kept/{file} in their data directories, and at GET /backup?kept={file}: `rkvd restore` makes a cluster of it, \
             in which a discarded rollback state is the rollback state"
        )
    }
}

impl Safekeeping {
    pub(crate) fn new(backups: Backups) -> Self {
        Self {
            backups,
            jobs: Arc::default(),
        }
    }

    /// Has every member that answers write the backup. Fails with the reasons if none has.
    pub async fn keep(&self, state: &Endangered) -> Result<KeptCopy, String> {
        let until_ms = clock::now_ms() + KEPT_FOR.as_millis() as u64;
        let view = self.backups.node.view();
        let members = view.membership().nodes();
        let asked = members.map(async |(id, node)| (*id, self.keep_on((*id, node), state).await));
        let (mut nodes, mut reasons) = (Vec::new(), Vec::new());
        for (id, outcome) in join_all(asked).await {
            match outcome {
                Ok(()) => nodes.push(id),
                Err(reason) => reasons.push(format!("node {id}: {reason}")),
            }
        }
        if nodes.is_empty() {
            return Err(reasons.join("; "));
        }
        let file = KeptBackups::name_of(&state.machine, state.index);
        tracing::warn!(
            file,
            ?nodes,
            ?reasons,
            "kept a backup of a state that is about to be discarded"
        );
        Ok(KeptCopy {
            file,
            nodes,
            until_ms,
        })
    }

    async fn keep_on(
        &self,
        (id, peer): (NodeId, &NodeInfo),
        state: &Endangered,
    ) -> Result<(), String> {
        let (node, started) = (&self.backups.node, Instant::now());
        let ask = async || {
            if id == node.local.id {
                return self.poll(state);
            }
            let request = ControlRequest::Keep(state.clone());
            match node
                .network
                .control(id, peer)
                .call(request, POLL_DEADLINE)
                .await
            {
                Ok(ControlResponse::Kept(is_done)) => Ok(is_done),
                Ok(_) => Err("it sent an answer of the wrong kind".to_owned()),
                Err(error) => Err(error.to_string()),
            }
        };
        while !ask().await? {
            if started.elapsed() > LONGEST_WRITE {
                return Err("it has not finished the file in an hour".to_owned());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns whether this node has written the backup. Begins to write it if necessary. An outcome is reported once.
    pub(crate) fn poll(&self, state: &Endangered) -> Result<bool, String> {
        let mut jobs = self.jobs.lock();
        match jobs.get(&state.machine).cloned() {
            Some((_, None)) => return Ok(false),
            Some((asked, Some(outcome))) if asked == *state => {
                jobs.remove(&state.machine);
                return outcome.map(|()| true);
            }
            _ => {}
        }
        // Nobody asks for the outcome of a machine that was removed meanwhile.
        let cluster = self.backups.node.cluster();
        jobs.retain(|name, (_, outcome)| outcome.is_none() || cluster.machines.contains_key(name));
        jobs.insert(state.machine.clone(), (state.clone(), None));
        let (this, state) = (self.clone(), state.clone());
        self.backups.node.tasks.spawn("kept backup", async move {
            let outcome = this.write(&state).await;
            let job = (state.clone(), Some(outcome));
            this.jobs.lock().insert(state.machine, job);
        });
        Ok(false)
    }

    async fn write(&self, state: &Endangered) -> Result<(), String> {
        let (node, name) = (
            &self.backups.node,
            KeptBackups::name_of(&state.machine, state.index),
        );
        let known = name.clone();
        if self.on_disk(move |kept| kept.renew(&known)).await? {
            return Ok(());
        }
        self.expect_room(node.machines.copy_bytes())?;
        let backup = self.backups.snapshot().await.map_err(|it| it.to_string())?;
        if !self.has_state(&backup, state).await {
            return Err("it does not have that state".to_owned());
        }
        let size = backup.size();
        self.expect_room(size)?;
        // The copy is made beside the original, which leaves room for the next backup once the original is gone.
        let reserved = node.machines.budget().reserve(Operation::Backup { size });
        let _reserved = reserved.map_err(|it| it.to_string())?;
        self.on_disk(move |kept| kept.add(&name, &backup)).await
    }

    async fn has_state(&self, backup: &SnapshotFile, state: &Endangered) -> bool {
        let Some(view) =
            (self.backups.node.cluster().machines.get(&state.machine)).map(|it| it.view())
        else {
            return false;
        };
        // A state never returns, so the backup has a state that the node still has.
        let kept = view.previous.as_ref().filter(|_| view.has_previous);
        if !state.is_rollback_state || kept.is_some_and(|it| it.until == state.index) {
            return true;
        }
        // The state may have expired while the file was written.
        let (backup, state) = (backup.clone(), state.clone());
        let read = tokio::task::spawn_blocking(move || {
            let backup = Backup::verify(backup, |_| ()).ok()?;
            let (_, meta) = backup.machines().find(|it| *it.0 == state.machine)?;
            Some(meta.previous.as_ref()?.until == state.index)
        });
        matches!(read.await, Ok(Some(true)))
    }

    fn expect_room(&self, size: u64) -> Result<(), String> {
        let node = &self.backups.node;
        let (files, allowed) = (node.kept.list(), node.own_disk().share() / DISK_SHARE);
        let needed = size + files.iter().map(|it| it.bytes).sum::<u64>();
        if needed <= allowed && files.len() < MAX_FILES {
            return Ok(());
        }
        Err(format!(
            "its {} kept backups would take {} MiB, and its disk allows {} MiB in {MAX_FILES} files: enlarge the disk, or \
             delete files in the folder `kept` of its data directory",
            files.len() + 1,
            needed.div_ceil(1 << 20),
            allowed >> 20
        ))
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(KeptBackups) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, String> {
        let kept = self.backups.node.kept.clone();
        let done = tokio::task::spawn_blocking(|| work(kept)).await;
        done.map_err(|it| it.to_string())?
            .map_err(|it| it.to_string())
    }

    /// Deletes expired backups, for as long as the node runs.
    pub(crate) async fn sweep(self) {
        let mut last = Ok(());
        loop {
            let swept = self.on_disk(|kept| kept.sweep(clock::now_ms())).await;
            if let (Err(error), Ok(())) = (&swept, &last) {
                tracing::warn!(error, "cannot list the kept backups");
            }
            last = swept;
            tokio::time::sleep(SWEEP_INTERVAL).await;
        }
    }
}

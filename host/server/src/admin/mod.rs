//! Administration of a node and its cluster, independent of the client's protocol.

mod download;
mod earlier_states;
mod error;
mod report;
mod status;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use rkv_status::Status;
use rkv_switch::{Request, Switches};
use rkv_trial::DryRun;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use rkv_auth::Stage;
use rkv_backup::{BackupError, BackupFile, Backups};
use rkv_raft::{ChangeError, Consensus, Leadership, MemberChange, ProposeError, RaftMachine};
use rkv_types::{ModuleId, NodeId};

pub(crate) use download::Download;
pub(crate) use error::Error;
pub(crate) use report::Report;

/// The maximum number of concurrent backups. Each is a file as large as the state, kept until the client has read it.
const MAX_BACKUPS: usize = 1;

/// The maximum number of backups that wait for their turn.
const MAX_WAITING_BACKUPS: usize = 16;

/// The maximum number of concurrent dry runs. Each keeps a copy of the state in a second instance.
const MAX_DRY_RUNS: usize = 1;

/// The maximum number of concurrent requests for the status of all nodes. Each uses a connection to every peer. Peers
/// limit the connections from this node, and heartbeats need some of them.
const MAX_CLUSTER_REQUESTS: usize = 32;

/// How long a node waits until it has applied a change that it has asked the leader for.
const OWN_CHANGE_TIMEOUT: Duration = Duration::from_secs(1);

/// Wraps [`Consensus`] with concurrency limits, and keeps operations running when their client disconnects.
#[derive(Debug)]
pub(crate) struct Service {
    consensus: Arc<Consensus>,
    pub(crate) switches: Switches,
    pub(crate) status: Arc<Status>,
    pub(crate) backups: Backups,
    running_backups: Arc<Semaphore>,
    waiting_backups: Semaphore,
    dry_runs: Arc<Semaphore>,
    cluster_requests: Semaphore,
    /// How long a client may pause while it reads a backup.
    body_timeout: Duration,
    /// Whether health checks have the meaning and the format of etcd's.
    pub(crate) has_etcd_health: bool,
    /// The newest restorable time that an archiver has reported to this node, in ms since 1970, or 0.
    pub(crate) archived_ms: AtomicU64,
    /// The number of faults that an archiver has reported last, and when.
    pub(crate) archive_faults: parking_lot::Mutex<Option<(u64, std::time::Instant)>>,
}

impl Service {
    pub(crate) fn new(switches: Switches, body_timeout: Duration, has_etcd_health: bool) -> Self {
        Self {
            consensus: Arc::clone(&switches.consensus),
            backups: Backups::of(&switches.consensus),
            status: Arc::clone(&switches.status),
            switches,
            archived_ms: AtomicU64::new(0),
            archive_faults: parking_lot::Mutex::default(),
            running_backups: Arc::new(Semaphore::new(MAX_BACKUPS)),
            waiting_backups: Semaphore::new(MAX_WAITING_BACKUPS),
            dry_runs: Arc::new(Semaphore::new(MAX_DRY_RUNS)),
            cluster_requests: Semaphore::new(MAX_CLUSTER_REQUESTS),
            body_timeout,
            has_etcd_health,
        }
    }

    /// Runs `work` to completion even if the client disconnects.
    pub(crate) async fn finish<T, E>(
        &self,
        name: &'static str,
        work: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        E: Into<Error> + Send + 'static,
    {
        match self.consensus.node.tasks.run(name, work).await {
            Some(result) => result.map_err(Into::into),
            None => Err(ProposeError::Unknown("this node is shutting down".to_owned()).into()),
        }
    }

    pub(crate) async fn transfer_leadership(&self, to: NodeId) -> Result<Leadership, Error> {
        let leadership = self.consensus.leadership.clone();
        let work = async move { leadership.transfer_to(to).await };
        self.finish("transfer-leadership", work).await
    }

    /// Has the leader carry out a change, and returns the member that it concerned.
    pub(crate) async fn change_member(&self, change: MemberChange) -> Result<NodeId, ChangeError> {
        let id = self.consensus.members.request(change).await?;
        // The change is committed, even if this node does not learn of it in time: the leader may no longer call it.
        let _ = tokio::time::timeout(OWN_CHANGE_TIMEOUT, self.catch_up()).await;
        Ok(id)
    }

    /// Raises the log version to the newest that this build supports, and returns that version.
    pub(crate) async fn finish_upgrade(&self) -> Result<u32, Error> {
        let node = Arc::clone(&self.consensus.node);
        let work = async move { node.finish_upgrade().await };
        self.finish("finish-upgrade", work).await
    }

    /// Advances the rotation of the certificate authorities to `stage`.
    pub(crate) async fn rotate_to(&self, stage: Stage) -> Result<(), Error> {
        self.catch_up().await?;
        let node = Arc::clone(&self.consensus.node);
        self.finish("rotate", async move { node.rotate_to(stage).await })
            .await
    }

    /// Tries a module on a copy of a machine's state.
    pub(crate) async fn dry_run(
        &self,
        machine: &RaftMachine,
        module: ModuleId,
        request: &Request,
    ) -> Result<DryRun, Error> {
        let _permit = permit(&self.dry_runs, "another dry run is under way on this node")?;
        Ok(self.switches.dry_run(machine, module, request).await?)
    }

    /// Waits for a turn among the backups, and then gets the file from `write`.
    pub(crate) async fn download<F>(
        &self,
        write: impl FnOnce(Backups) -> F,
    ) -> Result<Download, Error>
    where
        F: Future<Output = Result<BackupFile, BackupError>> + Send + 'static,
    {
        let too_many = || Error::Overloaded {
            what: "too many backups are waiting on this node: try again later, or ask another node",
            limit: MAX_WAITING_BACKUPS,
        };
        let place = self.waiting_backups.try_acquire().map_err(|_| too_many())?;
        // Outside of `finish`, so that a client that disconnects leaves the queue.
        let turn = Arc::clone(&self.running_backups).acquire_owned().await;
        let _permit = turn.map_err(|_| too_many())?;
        drop(place);
        let write = write(self.backups.clone());
        let work = async move { write.await.map(|file| Download { file, _permit }) };
        self.finish("backup", work).await
    }
}

/// Takes the single permit of `semaphore`, or fails with the message `what`.
fn permit(semaphore: &Arc<Semaphore>, what: &'static str) -> Result<OwnedSemaphorePermit, Error> {
    let permit = Arc::clone(semaphore).try_acquire_owned();
    permit.map_err(|_| Error::Overloaded { what, limit: 1 })
}

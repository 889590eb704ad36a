//! Administration of a node and its cluster, whatever protocol the calls came by.

mod error;
mod report;
mod status;

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use rkv_auth::Stage;
use rkv_raft::{
    BackupError, BackupFile, Consensus, DryRun, Leadership, MachineHandle, ProposeError,
};
use rkv_types::{ModuleId, NodeId};

pub(crate) use error::Error;
pub(crate) use report::Report;

/// Backups at once, until the client has read the last byte. Each is a file of the size of the state.
const MAX_BACKUPS: usize = 1;

/// Dry runs at once. Each holds a copy of the state, in a second instance.
const MAX_DRY_RUNS: usize = 1;

/// Requests at once that ask every node for its status. Each takes a connection to each peer, and peers
/// admit so many from this node: heartbeats need some of them.
const MAX_CLUSTER_REQUESTS: usize = 32;

/// What administration needs beside [`Consensus`]: limits, and work that goes on without its client.
#[derive(Debug)]
pub(crate) struct Service {
    consensus: Arc<Consensus>,
    backups: Arc<Semaphore>,
    dry_runs: Arc<Semaphore>,
    cluster_requests: Semaphore,
}

impl Service {
    pub(crate) fn new(consensus: Arc<Consensus>) -> Self {
        Self {
            consensus,
            backups: Arc::new(Semaphore::new(MAX_BACKUPS)),
            dry_runs: Arc::new(Semaphore::new(MAX_DRY_RUNS)),
            cluster_requests: Semaphore::new(MAX_CLUSTER_REQUESTS),
        }
    }

    /// Runs `work` to its end even if the client disconnects.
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

    /// Raises the log version to the newest that this build knows, and returns that.
    pub(crate) async fn finish_upgrade(&self) -> Result<u32, Error> {
        let node = Arc::clone(&self.consensus.node);
        let work = async move { node.finish_upgrade().await };
        self.finish("finish-upgrade", work).await
    }

    /// Takes the rotation of the certificate authorities to a stage.
    pub(crate) async fn rotate_to(&self, stage: Stage) -> Result<(), Error> {
        self.catch_up().await?;
        let node = Arc::clone(&self.consensus.node);
        self.finish("rotate", async move { node.rotate_to(stage).await })
            .await
    }

    /// Runs a module on a copy of a machine's state, also with up to `commands` of its newest commands.
    pub(crate) async fn dry_run(
        &self,
        machine: &MachineHandle,
        module: ModuleId,
        commands: u32,
    ) -> Result<DryRun, Error> {
        let permit = permit(&self.dry_runs, "another dry run is under way on this node")?;
        let modules = machine.modules.clone();
        let work = async move {
            let _permit = permit;
            modules.dry_run(module, commands).await
        };
        self.finish("dry-run", work).await
    }

    /// Writes a backup to a file, which is to be dropped together with the permit.
    pub(crate) async fn backup(
        &self,
        is_stale: bool,
    ) -> Result<(BackupFile, OwnedSemaphorePermit), Error> {
        let permit = permit(&self.backups, "another backup is under way on this node")?;
        let backups = self.consensus.backups.clone();
        let work = async move { Ok::<_, BackupError>((backups.write(is_stale).await?, permit)) };
        self.finish("backup", work).await
    }
}

/// The only permit of `semaphore`.
fn permit(semaphore: &Arc<Semaphore>, what: &'static str) -> Result<OwnedSemaphorePermit, Error> {
    let permit = Arc::clone(semaphore).try_acquire_owned();
    permit.map_err(|_| Error::Overloaded { what, limit: 1 })
}

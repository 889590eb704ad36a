//! The plan of a return to the rollback state.

use std::sync::Arc;
use std::time::Duration;

use rkv_raft::{ModuleCallError, RaftMachine, RollbackPlan};

use super::{Error, Service, permit};

/// How long a plan waits for the end of a dry run or of another plan.
const PATIENCE: Duration = Duration::from_secs(2);

impl Service {
    /// Counts as a dry run, because it also keeps a copy of a part of the state.
    pub(crate) async fn rollback_plan(&self, machine: &RaftMachine) -> Result<RollbackPlan, Error> {
        let waited = tokio::time::timeout(PATIENCE, Arc::clone(&self.dry_runs).acquire_owned());
        let permit = match waited.await {
            Ok(Ok(permit)) => permit,
            _ => permit(&self.dry_runs, "a dry run is under way on this node")?,
        };
        let handle = machine.handle.clone();
        let work = async move {
            let _permit = permit;
            handle.rollback_plan().await.ok_or_else(|| {
                let reason = "no state was kept from before the last activation";
                ModuleCallError::Conflict(reason.to_owned())
            })
        };
        self.finish("rollback-plan", work).await
    }
}

//! Work on a copy of an earlier state. It counts as a dry run, which also keeps a copy of a state.

use std::sync::Arc;
use std::time::Duration;

use rkv_api::machines::failures::Replay;
use rkv_api::switch::RollbackPlan;
use rkv_raft::RaftMachine;
use rkv_switch::SwitchError;
use rkv_trial::{RollbackReader, replay};
use tokio::sync::OwnedSemaphorePermit;

use super::{Error, Service, permit};

/// How long a plan waits for the end of a dry run or of another plan.
const PATIENCE: Duration = Duration::from_secs(2);

impl Service {
    /// The plan of a return to the rollback state.
    pub(crate) async fn rollback_plan(&self, machine: &RaftMachine) -> Result<RollbackPlan, Error> {
        let (permit, handle) = (self.copy_permit().await?, machine.handle.clone());
        let work = async move {
            let _permit = permit;
            rkv_trial::rollback_plan(&handle)
                .await
                .ok_or_else(none_kept)
        };
        self.finish("rollback-plan", work).await
    }

    /// Opens a kept state, or else the rollback state. The permit must be kept for as long as the reader.
    pub(crate) async fn read_kept_state(
        &self,
        machine: &RaftMachine,
        id: Option<rkv_types::LogIndex>,
    ) -> Result<(RollbackReader, OwnedSemaphorePermit), Error> {
        let (permit, handle) = (self.copy_permit().await?, machine.handle.clone());
        let work = async move {
            let reader = RollbackReader::open(&handle, id)
                .await?
                .ok_or_else(none_kept)?;
            Ok::<_, SwitchError>((reader, permit))
        };
        self.finish("rollback-state", work).await
    }

    /// Runs a recorded call again.
    pub(crate) async fn replay(
        &self,
        machine: &RaftMachine,
        request: replay::Request,
    ) -> Result<Replay, Error> {
        let (permit, handle) = (self.copy_permit().await?, machine.handle.clone());
        let work = async move {
            let _permit = permit;
            replay::replay(&handle, request).await
        };
        self.finish("replay", work).await
    }

    async fn copy_permit(&self) -> Result<OwnedSemaphorePermit, Error> {
        let waited = tokio::time::timeout(PATIENCE, Arc::clone(&self.dry_runs).acquire_owned());
        match waited.await {
            Ok(Ok(permit)) => Ok(permit),
            _ => permit(&self.dry_runs, "a dry run is under way on this node"),
        }
    }
}

fn none_kept() -> SwitchError {
    rkv_switch::Conflict::NoRollbackState.into()
}

//! `GET /machines/{machine}/previous`: the plan of a rollback with `state=previous`.

use axum::Json;
use rkv_raft::RollbackPlan;

use super::Api;
use super::machines::{CATCH_UP_TIMEOUT, Target};
use crate::request::Problem;

pub(super) async fn plan(api: Api, Target(machine): Target) -> Result<Json<RollbackPlan>, Problem> {
    machine.wait_loaded().await?;
    // Without a leader, the plan describes the local state.
    let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, machine.reads.catch_up()).await;
    Ok(Json(api.admin.rollback_plan(&machine).await?))
}

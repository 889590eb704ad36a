//! `activate?check=true`, which runs a dry run first and refuses where `rkv machine ship` would stop.

use std::sync::Arc;

use axum::http::StatusCode;
use rkv_switch::{ActivateRequest, StartWith};
use rkv_trial::Ground;
use serde::Serialize;

use super::activation::DRY_RUN_PATIENCE;
use super::modules::{DryRunView, REPLAYED_COMMANDS, try_now};
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::request::Problem;
use rkv_raft::RaftMachine;

/// A response, with the report of the dry run that has allowed it.
#[derive(Serialize)]
pub(crate) struct Checked<T> {
    #[serde(flatten)]
    pub(crate) done: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) dry_run: Option<DryRunView>,
}

/// With `check=true`, fails if the dry run objects. Makes `request` expect the module that the dry run has compared with.
pub(crate) async fn if_asked(
    api: &Api,
    machine: &Arc<RaftMachine>,
    request: &mut ActivateRequest,
    parameters: &Parameters,
) -> Result<Option<DryRunView>, Problem> {
    if !parameters.flag("check")? {
        return Ok(None);
    }
    if request.start != StartWith::State {
        return Err(Problem::bad_request(
            "check=true tries the module on the present state, which state=reset and from=snapshot do not use: \
             omit check=true, and run `rkv module check` on the file",
        ));
    }
    let is_confirmed = parameters.flag("confirm")?;
    machine.wait_loaded().await?;
    let active = machine.handle.active().map(|it| it.module);
    request.expect = request.expect.or(active);
    let module = (request.module, Some(request.clone()));
    let tried = try_now(api, machine, module, REPLAYED_COMMANDS, DRY_RUN_PATIENCE).await;
    let report = DryRunView::new(
        machine,
        request.module,
        tried.map_err(Problem::not_applied)?,
    );
    let mut stops: Vec<_> = report.result.stops.iter().collect();
    stops.retain(|it| !(is_confirmed && it.kind == Ground::Plan));
    let way_out = match stops.first().map(|it| it.kind) {
        None => return Ok(Some(report)),
        Some(Ground::State) if report.remedy.is_some() => "`remedy` names the alternatives",
        Some(Ground::State) => "Correct the module",
        Some(Ground::Plan) => "confirm=true accepts the plan",
        Some(_) => "Correct the module, or omit check=true to activate it all the same",
    };
    let texts: Vec<&str> = stops.iter().map(|it| &*it.text).collect();
    let detail = format!(
        "nothing was changed, because {}. {way_out}",
        texts.join(", and ")
    );
    let (status, title) = (StatusCode::UNPROCESSABLE_ENTITY, "The dry run objects");
    Err(Problem::new(status, "check_failed", title, detail)
        .remedy(report.remedy.clone())
        .dry_run(serde_json::json!(report))
        .not_applied())
}

//! `/machines/{machine}/activate` and `/rollback`, which replace a machine's module.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use rkv_switch::{ActivateRequest, RollbackRequest, StartWith, Switched};

use super::check::{self, Checked};
use super::modules::{find_module, try_now};
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::Target;
use crate::request::{Problem, Remedy};
use rkv_raft::RaftMachine;
use rkv_types::{Limits, ModuleId};

/// How long a dry run before an activation waits for another dry run to end.
pub(crate) const DRY_RUN_PATIENCE: Duration = Duration::from_secs(30);

pub(crate) async fn activate(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Json<Checked<Switched>>, Problem> {
    let mut request = activate_request(&parameters, |text| find_module(&api, text))?;
    request.user = api.caller().name().map(str::to_owned);
    catch_up(&machine).await;
    let dry_run = check::if_asked(&api, &machine, &mut request, &parameters).await?;
    expect_confirmed(&api, &machine, (request.module, request.start), &parameters).await?;
    let switches = api.admin.switches.of(&machine);
    let work = async move { switches.activate(request).await };
    let done = api.admin.finish("activate", work).await?;
    Ok(Json(Checked { done, dry_run }))
}

pub(crate) async fn roll_back(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Json<Switched>, Problem> {
    let (start, force) = (rollback_start(&parameters)?, parameters.force()?);
    let expect = parameters
        .text("expect")?
        .map(|text| find_module(&api, &text));
    let expect = expect.transpose()?;
    catch_up(&machine).await;
    let view = machine.handle.view();
    // A repeated request must get the conflict of `expect`, and no question about the opposite rollback.
    let is_expected = expect.is_none_or(|it| {
        view.active
            .as_ref()
            .is_some_and(|active| active.module == it)
    });
    if let Some(before) = view.way_back().earlier_module().filter(|_| is_expected) {
        expect_confirmed(&api, &machine, (before.module, start), &parameters).await?;
    }
    let request = RollbackRequest {
        start,
        expect,
        may_delete: parameters.flag("confirm")?,
        force,
        user: api.caller().name().map(str::to_owned),
    };
    let switches = api.admin.switches.of(&machine);
    let work = async move { switches.roll_back(request).await };
    Ok(Json(api.admin.finish("rollback", work).await?))
}

/// Lets the view show all earlier activations. If that fails, the activation reports the cause, or repairs it.
async fn catch_up(machine: &RaftMachine) {
    if machine.wait_loaded().await.is_ok() && machine.handle.quarantine().is_none() {
        let _ = machine.reads.catch_up().await;
    }
}

/// Without `confirm=true`, refuses a return to an earlier version of a service that would delete data or run overdue
/// timers. The author of that version cannot have meant the present rows. A new version declares what it deletes.
async fn expect_confirmed(
    api: &Api,
    machine: &Arc<RaftMachine>,
    (module, start): (ModuleId, StartWith),
    parameters: &Parameters,
) -> Result<(), Problem> {
    let (view, keeps_rows) = (
        machine.handle.view(),
        matches!(start, StartWith::State | StartWith::Snapshot),
    );
    let is_active = view.active.as_ref().is_some_and(|it| it.module == module);
    let returns =
        view.has_tables() && !is_active && view.history.iter().any(|it| it.module == module);
    if parameters.flag("confirm")? || !returns || !keeps_rows || view.quarantine().is_some() {
        return Ok(());
    }
    let tried = try_now(api, machine, (module, None), 0, DRY_RUN_PATIENCE)
        .await
        .map_err(Problem::not_applied)?;
    let mut hazards: Vec<&str> = tried.tables.iter().flat_map(|it| it.hazards()).collect();
    // The activation may have higher limits than the dry run.
    if tried
        .reason
        .as_ref()
        .is_some_and(|it| Remedy::of_dry_run(it, false).is_some())
    {
        hazards.push("there is no plan, because the dry run has reached a limit");
    }
    if hazards.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "nothing was changed, because this needs confirm=true: {}",
        hazards.join("; ")
    );
    Err(Problem::new(
        StatusCode::CONFLICT,
        "needs_confirmation",
        "The change needs confirmation",
        detail,
    )
    .not_applied())
}

pub(crate) fn rollback_start(parameters: &Parameters) -> Result<StartWith, Problem> {
    match parameters.text("state")?.as_deref() {
        None => Ok(StartWith::State),
        Some("previous") => Ok(StartWith::Previous),
        Some(other) => Err(Problem::bad_request(format!(
            "`{other}` is not a state to go back with: use state=previous, or omit it to keep the present state"
        ))),
    }
}

pub(crate) fn activate_request(
    parameters: &Parameters,
    module_id: impl Fn(&str) -> Result<ModuleId, Problem>,
) -> Result<ActivateRequest, Problem> {
    let module = parameters.text("module")?;
    let module =
        module.ok_or_else(|| Problem::bad_request("the module is missing: ?module={sha256}"))?;
    let expect = parameters
        .text("expect")?
        .map(|text| module_id(&text))
        .transpose()?;
    let start = activation_start(parameters)?;
    let memory_mb = number(parameters, "memory_mb")?;
    let fuel_per_entry = number(parameters, "fuel")?;
    if memory_mb.is_some_and(|mb| mb > Limits::DEFAULT.memory_bytes >> 20) {
        return Err(Problem::bad_request(
            "a module has at most 4096 MiB of memory",
        ));
    }
    Ok(ActivateRequest {
        module: module_id(&module)?,
        expect,
        limits: None,
        memory_bytes: memory_mb.map(|mb| mb << 20),
        fuel_per_entry,
        quota_bytes: number(parameters, "quota_mb")?.map(|mb| mb.saturating_mul(1 << 20)),
        start,
        force: parameters.force()?,
        user: None,
    })
}

fn activation_start(parameters: &Parameters) -> Result<StartWith, Problem> {
    let (state, from) = (parameters.text("state")?, parameters.text("from")?);
    match (state.as_deref(), from.as_deref()) {
        (None, None) => Ok(StartWith::State),
        (Some("reset"), None) => Ok(StartWith::Nothing),
        (None, Some("snapshot")) => Ok(StartWith::Snapshot),
        (Some(_), Some(_)) => Err(Problem::bad_request("either state= or from=, not both")),
        (Some(other), None) => Err(Problem::bad_request(format!(
            "`{other}` is not a state to start with: use state=reset, or omit it to keep the present state"
        ))),
        (None, Some(other)) => Err(Problem::bad_request(format!(
            "a module starts from=snapshot, not from={other}"
        ))),
    }
}

fn number(parameters: &Parameters, name: &str) -> Result<Option<u64>, Problem> {
    let Some(text) = parameters.text(name)? else {
        return Ok(None);
    };
    match text.parse() {
        Ok(number) if number > 0 => Ok(Some(number)),
        _ => Err(Problem::bad_request(format!(
            "{name} is a number from 1 on, not `{text}`"
        ))),
    }
}

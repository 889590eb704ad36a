//! `/machines/{machine}/activate` and `/rollback`, which replace a machine's module.

use axum::Json;

use super::Api;
use super::machines::Target;
use super::modules::find_module;
use super::parameters::Parameters;
use crate::request::Problem;
use rkv_raft::{ActivateRequest, StartWith, Switched};
use rkv_types::{Limits, ModuleId};

pub(super) async fn activate(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Json<Switched>, Problem> {
    let request = activate_request(&parameters, |text| find_module(&api, text))?;
    let work = async move { machine.activations.activate(request).await };
    Ok(Json(api.admin.finish("activate", work).await?))
}

pub(super) async fn roll_back(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Json<Switched>, Problem> {
    let (start, force) = (rollback_start(&parameters)?, parameters.force()?);
    let expect = parameters
        .text("expect")?
        .map(|text| find_module(&api, &text));
    let expect = expect.transpose()?;
    let work = async move { machine.activations.roll_back(start, expect, force).await };
    Ok(Json(api.admin.finish("rollback", work).await?))
}

pub(super) fn rollback_start(parameters: &Parameters) -> Result<StartWith, Problem> {
    match parameters.text("state")?.as_deref() {
        None | Some("migrate") => Ok(StartWith::State),
        Some("previous") => Ok(StartWith::Previous),
        Some(other) => Err(Problem::bad_request(format!(
            "`{other}` is not a state to go back with: migrate (the default) or previous"
        ))),
    }
}

pub(super) fn activate_request(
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
    })
}

fn activation_start(parameters: &Parameters) -> Result<StartWith, Problem> {
    let (state, from) = (parameters.text("state")?, parameters.text("from")?);
    match (state.as_deref(), from.as_deref()) {
        (None | Some("migrate"), None) => Ok(StartWith::State),
        (Some("reset"), None) => Ok(StartWith::Nothing),
        (None, Some("snapshot")) => Ok(StartWith::Snapshot),
        (Some(_), Some(_)) => Err(Problem::bad_request("either state= or from=, not both")),
        (Some(other), None) => Err(Problem::bad_request(format!(
            "`{other}` is not a state to start with: migrate (the default) or reset"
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

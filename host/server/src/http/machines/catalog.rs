//! `/machines`: lists, adds and removes machines. The routes under `/fsm` refer to the machine `main`.

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use rkv_raft::{MapStatus, RaftMachine};
use rkv_switch::{Outcome, Switch};
use rkv_types::{LogIndex, ModuleId};
use serde::Serialize;

use super::activation::{answer, module_text, request_of};
use super::modules::find_module;
use super::previous::discarded;
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::{catch_up_machines, find, machine_name};
use crate::request::Problem;

/// One element of `GET /machines`.
#[derive(Serialize)]
pub(crate) struct Listed {
    machine: String,
    /// The log index at which the machine was added. 0 for `main`.
    since: LogIndex,
    /// The active module. `None` until one is activated.
    module: Option<ModuleId>,
    name: Option<String>,
    version: Option<String>,
    memory_bytes: u64,
    memory_limit_bytes: u64,
    /// Only for a stored machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    map: Option<MapStatus>,
    /// Whether the machine is still restoring its state on this node. If so, the other fields may be out of date.
    loading: bool,
    /// Problems that do not stop the machine from serving requests.
    warnings: Vec<String>,
    /// The reason, if the machine's state is quarantined on this node.
    quarantine: Option<String>,
}

impl From<&RaftMachine> for Listed {
    fn from(machine: &RaftMachine) -> Self {
        let (handle, view) = (&machine.handle, machine.handle.view());
        let active = view.active.as_deref();
        Self {
            machine: handle.name().to_string(),
            since: handle.since(),
            module: active.map(|active| active.module),
            name: active.map(|active| active.description.name.clone()),
            version: active.map(|active| active.description.version.clone()),
            memory_bytes: view.usage.memory_bytes,
            memory_limit_bytes: active.map_or(0, |active| active.limits.memory_bytes),
            map: MapStatus::of(&view),
            loading: handle.is_loading(),
            warnings: view.warnings(),
            quarantine: view
                .quarantine()
                .map(|quarantine| quarantine.reason.clone()),
        }
    }
}

pub(crate) async fn list(api: Api) -> Result<Json<Vec<Listed>>, Problem> {
    catch_up_machines(&api).await?;
    let all = api.consensus.machines();
    Ok(Json(
        all.iter().map(|machine| (&**machine).into()).collect(),
    ))
}

/// Adds a machine and activates its module. Idempotent.
pub(crate) async fn add(
    api: Api,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<(StatusCode, Json<Outcome>), Problem> {
    let name = machine_name(&name)?;
    let module = find_module(&api, &module_text(&parameters)?)?;
    let (switches, switch) = (api.admin.switches.clone(), Switch::Add(module));
    switches.modules.find(module)?;
    let request = request_of(&api, switch, &parameters)?;
    let work = async move { switches.add_machine(&name, &request).await };
    let outcome = answer(
        api.admin.finish("add-machine", work).await,
        switch,
        &parameters,
    )?;
    let status = if outcome.changed {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    Ok((status, Json(outcome)))
}

pub(crate) async fn remove(
    api: Api,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let (name, force) = (machine_name(&name)?, parameters.force()?);
    // A machine that is removed already still has its kept state, which answers a repeated request.
    let machine = match find(&api, name.as_str()).await {
        Err(problem) if !force => api.consensus.machine(&name).ok_or(problem)?,
        found => found?,
    };
    let switches = api.admin.switches.clone();
    let work = async move { switches.remove(&machine, force).await };
    Ok(discarded(api.admin.finish("remove-machine", work).await?))
}

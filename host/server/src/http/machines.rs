//! `/machines`: lists, adds and removes machines. The routes under `/fsm` refer to the machine `main`.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{FromRequestParts, Path, RawPathParams};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use rkv_raft::{MapStatus, RaftMachine, Switched};
use rkv_types::{LogIndex, MAIN_MACHINE, MachineName, ModuleId};
use serde::Serialize;

use super::Api;
use super::activation::activate_request;
use super::modules::find_module;
use super::parameters::Parameters;
use super::previous::discarded;
use crate::access::{Caller, Outsider, Refused};
use crate::request::{Action, Problem, Remedy};

/// How long a status request waits for machines to catch up with the log.
pub(super) const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

/// The machine named in the request's path, or `main` if the path names none.
pub(super) struct Target(pub(super) Arc<RaftMachine>);

impl FromRequestParts<Api> for Target {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, Problem> {
        match path_part(parts, api, "machine").await? {
            Some(name) => {
                let caller: Caller = parts.extensions.get().cloned().unwrap_or_default();
                find_for(api, &caller, &name).await.map(Self)
            }
            None => Ok(Self(Arc::clone(&api.consensus.main))),
        }
    }
}

/// The path parameter `{id}`, on routes with or without other path parameters.
pub(super) struct Id(pub(super) String);

impl FromRequestParts<Api> for Id {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, Problem> {
        let id = path_part(parts, api, "id").await?;
        Ok(Self(id.unwrap_or_default()))
    }
}

/// The path parameter `{name}`.
pub(super) struct Name(pub(super) String);

impl FromRequestParts<Api> for Name {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, Problem> {
        let name = path_part(parts, api, "name").await?;
        Ok(Self(name.unwrap_or_default()))
    }
}

async fn path_part(parts: &mut Parts, api: &Api, name: &str) -> Result<Option<String>, Problem> {
    let path = RawPathParams::from_request_parts(parts, api).await;
    let path = path.map_err(|error| Problem::bad_request(error.to_string()))?;
    let part = path.iter().find(|(known, _)| *known == name);
    Ok(part.map(|(_, part)| part.to_owned()))
}

pub(super) fn machine_name(text: &str) -> Result<MachineName, Problem> {
    let name = text.parse();
    name.map_err(|error| Problem::bad_request(format!("`{text}`: {error}")))
}

/// The machine with this name. To an end user or a visitor, a missing machine looks like a closed one.
pub(super) async fn find_for(
    api: &Api,
    caller: &Caller,
    name: &str,
) -> Result<Arc<RaftMachine>, Problem> {
    let found = find(api, name).await;
    let closed: Option<Refused> = caller.outsider().map(Outsider::closed);
    found.map_err(|problem| match closed {
        Some(closed) if !problem.is_retryable() => closed.into(),
        _ => problem,
    })
}

async fn find(api: &Api, name: &str) -> Result<Arc<RaftMachine>, Problem> {
    if name == MAIN_MACHINE {
        return Ok(Arc::clone(&api.consensus.main));
    }
    let parsed = machine_name(name)?;
    if let Some(machine) = api.consensus.machine(&parsed) {
        return Ok(machine);
    }
    // The machine may have just been added through another node.
    api.consensus.catch_up().await?;
    api.consensus.machine(&parsed).ok_or_else(|| {
        let mut reason = format!("there is no state machine `{name}`");
        if let Some(file) = api.consensus.backups.newest_kept(parsed.as_str()) {
            reason += &format!(" (GET /backup?kept={file} has a removed one)");
        }
        let detail = format!("{reason}: PUT /machines/{name}?module=SHA256 adds it");
        let status = StatusCode::NOT_FOUND;
        Problem::new(status, "no_such_machine", "No such state machine", detail)
            .remedy(Some(Remedy::new(reason, Action::AddMachine)))
    })
}

/// One element of `GET /machines`.
#[derive(Serialize)]
pub(super) struct Listed {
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

pub(super) async fn list(api: Api) -> Result<Json<Vec<Listed>>, Problem> {
    api.consensus.catch_up().await?;
    let all = api.consensus.machines();
    // Wait so that the list includes a just-acknowledged activation, but not so long that one slow machine blocks it.
    let index = api.consensus.node.machines.dispatched().unwrap_or_default();
    let _ = tokio::time::timeout(
        CATCH_UP_TIMEOUT,
        api.consensus.node.machines.wait_applied(index),
    )
    .await;
    Ok(Json(
        all.iter().map(|machine| (&**machine).into()).collect(),
    ))
}

/// Adds a machine and activates its module. Idempotent.
pub(super) async fn add(
    api: Api,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<(StatusCode, Json<Switched>), Problem> {
    let name = machine_name(&name)?;
    let mut request = activate_request(&parameters, |text| find_module(&api, text))?;
    request.user = api.caller().name().map(str::to_owned);
    api.consensus.main.modules.find(request.module)?;
    let consensus = Arc::clone(&api.consensus);
    let work = async move { consensus.add_machine(&name, request).await };
    let (switched, is_new) = api.admin.finish("add-machine", work).await?;
    let status = match is_new {
        true => StatusCode::CREATED,
        false => StatusCode::OK,
    };
    Ok((status, Json(switched)))
}

pub(super) async fn remove(
    api: Api,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let (name, force) = (machine_name(&name)?, parameters.force()?);
    let machine = find(&api, name.as_str()).await?;
    let work = async move { machine.activations.remove(force).await };
    Ok(discarded(api.admin.finish("remove-machine", work).await?))
}

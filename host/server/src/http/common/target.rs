//! Extracts the parts of a path, and finds the machine that a path names.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::StatusCode;
use axum::http::request::Parts;
use rkv_raft::RaftMachine;
use rkv_types::{MAIN_MACHINE, MachineName};

use super::Api;
use crate::access::{Caller, Outsider, Refused};
use crate::request::Problem;
use rkv_api::problem::{Action, Remedy};

/// How long a status request waits for machines to catch up with the log.
pub(crate) const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

/// The machine named in the request's path, or `main` if the path names none.
pub(crate) struct Target(pub(crate) Arc<RaftMachine>);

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
pub(crate) struct Id(pub(crate) String);

impl FromRequestParts<Api> for Id {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, Problem> {
        let id = path_part(parts, api, "id").await?;
        Ok(Self(id.unwrap_or_default()))
    }
}

/// The path parameter `{name}`.
pub(crate) struct Name(pub(crate) String);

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

pub(crate) fn machine_name(text: &str) -> Result<MachineName, Problem> {
    let name = text.parse();
    name.map_err(|error| Problem::bad_request(format!("`{text}`: {error}")))
}

/// The machine with this name. To an end user or a visitor, a missing machine looks like a closed one.
pub(crate) async fn find_for(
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

pub(crate) async fn find(api: &Api, name: &str) -> Result<Arc<RaftMachine>, Problem> {
    if name == MAIN_MACHINE {
        return Ok(Arc::clone(&api.consensus.main));
    }
    let parsed = machine_name(name)?;
    let is_present = |machine: &Arc<RaftMachine>| !machine.handle.view().is_removed();
    if let Some(machine) = api.consensus.machine(&parsed).filter(is_present) {
        return Ok(machine);
    }
    // The machine may have just been added or restored through another node.
    api.consensus.catch_up().await?;
    let mut reason = format!("there is no state machine `{name}`");
    if let Some(machine) = api.consensus.machine(&parsed) {
        if !is_present(&machine) {
            machine.reads.catch_up().await?;
        }
        if is_present(&machine) {
            return Ok(machine);
        }
        reason += &format!(" (`rkv kept restore {name}` brings the removed one back)");
    }
    let detail = format!("{reason}: PUT /machines/{name}?module=SHA256 adds it");
    let status = StatusCode::NOT_FOUND;
    Err(
        Problem::new(status, "no_such_machine", "No such state machine", detail)
            .remedy(Remedy::new(reason, &[Action::AddMachine])),
    )
}

/// Waits until the machines reflect the switches that have been acknowledged, but not so long that one slow machine blocks
/// the request.
pub(crate) async fn catch_up_machines(api: &Api) -> Result<(), Problem> {
    api.consensus.catch_up().await?;
    let machines = &api.consensus.node.machines;
    let applied = machines.wait_applied(machines.dispatched().unwrap_or_default());
    let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, applied).await;
    Ok(())
}

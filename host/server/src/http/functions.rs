//! The commands and queries of a service.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use rkv_raft::RaftMachine;
use rkv_schema::{Allow, Kind, listed, with_claims};

use super::Api;
use super::identity::Foreign;
use super::machines::{Name, Target};
use super::options::Forwarded;
use super::parameters::Parameters;
use super::tables::{JSON, authorize, schema_of};
use super::turns::in_turn;
use crate::access::{Caller, Outsider, Part};
use crate::machines::{Error, Grant, MAX_LIVE_ARGUMENTS_BYTES, Watched};
use crate::request::{Problem, RequestId};

/// A call that its caller may make.
pub(super) struct Call<'a> {
    grant: Grant<'a>,
    name: &'a str,
    /// What the function allows, if the caller is an end user or a visitor.
    allow: Option<Allow>,
    message: Bytes,
}

impl Call<'_> {
    pub(super) fn watched(self) -> Watched {
        Watched {
            name: self.name.to_owned(),
            allow: self.allow,
            message: self.message,
        }
    }
}

/// Checks that a caller of any kind may run a function, and encodes the call for the module.
pub(super) async fn prepare<'a>(
    api: &Api,
    caller: &Caller,
    machine: &Arc<RaftMachine>,
    (kind, name): (Kind, &'a str),
    arguments: &[u8],
) -> Result<Call<'a>, Problem> {
    let (grant, allow) = match caller.outsider() {
        Some(outsider) => {
            let allow = allow_of(api, outsider, machine, (kind, name)).await?;
            let grant = api.machines.authorize(caller, machine, Part::Open(allow));
            (grant.await?, Some(allow))
        }
        None => {
            let grant = authorize(api, caller, machine, Some(name)).await?;
            expect_function(api, machine, (kind, name)).await?;
            (grant, None)
        }
    };
    let mut message = rkv_schema::message(name, arguments).map_err(|reason| {
        Problem::bad_request(format!(
            "the body is one JSON object with the arguments of {name}: {reason}"
        ))
    })?;
    if let Some(outsider) = caller.outsider() {
        message = with_claims(message, outsider.claims());
    }
    Ok(Call {
        grant,
        name,
        allow,
        message: message.into(),
    })
}

/// Whom a function allows. Fails in the same way for a closed function, an unknown one, and a machine without a schema.
async fn allow_of(
    api: &Api,
    outsider: &Outsider,
    machine: &RaftMachine,
    (kind, name): (Kind, &str),
) -> Result<Allow, Problem> {
    let is_enough = |allow: &Allow| *allow == Allow::Anyone || outsider.name().is_some();
    let known = schema_of(api, machine).await.ok();
    if let Some(allow) = known.and_then(|it| it.allow(kind, name)).filter(is_enough) {
        return Ok(allow);
    }
    catch_up(machine).await?;
    let allow = match schema_of(api, machine).await {
        Err(problem) if problem.is_retryable() => return Err(problem.not_applied()),
        schema => schema.ok().and_then(|it| it.allow(kind, name)),
    };
    allow.ok_or_else(|| outsider.closed().into())
}

/// A new module may have just been activated through another node.
async fn catch_up(machine: &RaftMachine) -> Result<(), Problem> {
    let caught_up = machine.reads.catch_up().await;
    caught_up.map_err(|error| Problem::from(error).not_applied())
}

/// Fails if the service has no such function.
async fn expect_function(
    api: &Api,
    machine: &RaftMachine,
    (kind, name): (Kind, &str),
) -> Result<(), Problem> {
    if (schema_of(api, machine).await).is_ok_and(|it| it.has(kind, name)) {
        return Ok(());
    }
    catch_up(machine).await?;
    let schema = schema_of(api, machine)
        .await
        .map_err(Problem::not_applied)?;
    if schema.has(kind, name) {
        return Ok(());
    }
    let [commands, queries] = [Kind::Command, Kind::Query].map(|it| listed(schema.names(it)));
    let (machine, kind) = (machine.handle.name(), kind.plural());
    let detail = format!(
        "`{name:.200}` is none of the {kind} of {machine}. Its commands: {commands}. Its queries: {queries}"
    );
    let (status, title) = (StatusCode::NOT_FOUND, "No such command or query");
    Err(Problem::new(status, "no_such_function", title, detail).not_applied())
}

fn respond(answer: Result<Bytes, Error>) -> Result<Response, Problem> {
    let json = answer.map_err(|error| Problem::from(error).of_service())?;
    Ok((JSON, json).into_response())
}

pub(super) async fn command(
    api: Api,
    Target(machine): Target,
    Name(name): Name,
    Forwarded(client): Forwarded,
    body: Body,
) -> Result<Response, Problem> {
    let limit = api.limits.max_body_bytes;
    let body = api.bodies.read(body, "the command", limit).await?;
    let own = api.clone();
    let work = async move {
        let (caller, function) = (own.caller(), (Kind::Command, name.as_str()));
        let call = prepare(&own, caller, &machine, function, &body.bytes).await?;
        let answer = call.grant.apply(call.message, client).await;
        // Names all of `body`, so that this block keeps its share of the memory for bodies.
        drop(body);
        let bytes = answer.as_ref().map_or(0, Bytes::len);
        own.access.limits.count_response(caller, bytes);
        respond(answer)
    };
    in_turn(&api, api.caller(), work).await
}

/// The largest arguments of a live query, in bytes.
pub(super) fn max_live_arguments(api: &Api) -> usize {
    api.limits.max_body_bytes.min(MAX_LIVE_ARGUMENTS_BYTES)
}

pub(super) async fn query(
    api: Api,
    Target(machine): Target,
    Name(name): Name,
    Extension(id): Extension<RequestId>,
    foreign: Option<Extension<Foreign>>,
    parameters: Parameters,
    body: Body,
) -> Result<Response, Problem> {
    let is_live = parameters.flag("watch")?;
    let (what, limit) = match is_live {
        true => ("the live query", max_live_arguments(&api)),
        false => ("the query", api.limits.max_body_bytes),
    };
    let body = api.bodies.read(body, what, limit).await?;
    let consistency = parameters.consistency()?;
    if is_live {
        parameters.exclude(&["consistency"], "watch=true")?;
    }
    let (own, foreign) = (api.clone(), foreign.map(|it| it.0));
    let work = async move {
        let function = (Kind::Query, name.as_str());
        let call = prepare(&own, own.caller(), &machine, function, &body.bytes).await?;
        let response = match is_live {
            true => super::live::stream(&own, &machine, Some(call.watched()), id, foreign).await,
            false => respond(call.grant.query(call.message, consistency).await),
        };
        drop(body);
        response
    };
    in_turn(&api, api.caller(), work).await
}

//! The commands and queries of a service.

use std::sync::Arc;

use axum::Extension;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use rkv_raft::RaftMachine;
use rkv_schema::Kind;

use super::live;
use super::tables::JSON;
use crate::functions::Call;
use crate::http::common::Api;
use crate::http::common::options::Forwarded;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::{Name, Target};
use crate::http::gate::identity::Foreign;
use crate::machines::MAX_LIVE_ARGUMENTS_BYTES;
use crate::request::body::{self, Received};
use crate::request::{Problem, RequestId};

/// Admits a call, and only then keeps its body. `what` names the body in errors.
async fn receive(
    api: &Api,
    (machine, function): (Arc<RaftMachine>, (Kind, String)),
    request: Request,
    (what, limit): (&str, usize),
) -> Result<(Call, Received), Problem> {
    let call = match api.functions.admit(api.caller(), machine, function).await {
        Ok(call) => call,
        Err(refusal) => {
            Box::pin(body::discard(request)).await;
            return Err(refusal);
        }
    };
    let (body, budget) = (request.into_body(), api.functions.budget(&call));
    let arguments = api.bodies.read_within(body, what, limit, budget).await?;
    Ok((call, arguments))
}

pub(crate) async fn command(
    api: Api,
    Target(machine): Target,
    Name(name): Name,
    Forwarded(options): Forwarded,
    request: Request,
) -> Result<Response, Problem> {
    let (function, body) = (
        (Kind::Command, name),
        ("the command", api.limits.max_body_bytes),
    );
    let (call, arguments) = receive(&api, (machine, function), request, body).await?;
    let json = api.functions.command(call, arguments, options).await?;
    Ok((JSON, json).into_response())
}

/// The largest arguments of a live query, in bytes.
pub(crate) fn max_live_arguments(api: &Api) -> usize {
    api.limits.max_body_bytes.min(MAX_LIVE_ARGUMENTS_BYTES)
}

pub(crate) async fn query(
    api: Api,
    Target(machine): Target,
    Name(name): Name,
    Extension(id): Extension<RequestId>,
    foreign: Option<Extension<Foreign>>,
    parameters: Parameters,
    request: Request,
) -> Result<Response, Problem> {
    let is_live = parameters.flag("watch")?;
    let body = if is_live {
        ("the live query", max_live_arguments(&api))
    } else {
        ("the query", api.limits.max_body_bytes)
    };
    let (call, arguments) = receive(&api, (machine, (Kind::Query, name)), request, body).await?;
    let consistency = parameters.consistency()?;
    if is_live {
        parameters.exclude(&["consistency"], "watch=true")?;
        let foreign = foreign.map(|Extension(foreign)| foreign);
        return live::query(&api, (call, arguments), id, foreign).await;
    }
    let json = api.functions.query(call, arguments, consistency).await?;
    Ok((JSON, json).into_response())
}

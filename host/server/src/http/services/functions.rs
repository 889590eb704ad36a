//! The commands and queries of a service.

use axum::Extension;
use axum::body::Body;
use axum::response::{IntoResponse, Response};

use super::live;
use super::tables::JSON;
use crate::functions::Call;
use crate::http::common::Api;
use crate::http::common::options::Forwarded;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::{Name, Target};
use crate::http::gate::identity::Foreign;
use crate::machines::MAX_LIVE_ARGUMENTS_BYTES;
use crate::request::{Problem, RequestId};

pub(crate) async fn command(
    api: Api,
    Target(machine): Target,
    Name(name): Name,
    Forwarded(options): Forwarded,
    body: Body,
) -> Result<Response, Problem> {
    let limit = api.limits.max_body_bytes;
    let arguments = api.bodies.read(body, "the command", limit).await?;
    let call = Call {
        machine,
        name,
        arguments,
    };
    let json = api.functions.command(api.caller(), call, options).await?;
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
    body: Body,
) -> Result<Response, Problem> {
    let is_live = parameters.flag("watch")?;
    let (what, limit) = match is_live {
        true => ("the live query", max_live_arguments(&api)),
        false => ("the query", api.limits.max_body_bytes),
    };
    let arguments = api.bodies.read(body, what, limit).await?;
    let consistency = parameters.consistency()?;
    let call = Call {
        machine,
        name,
        arguments,
    };
    if is_live {
        parameters.exclude(&["consistency"], "watch=true")?;
        return live::query(&api, call, id, foreign.map(|it| it.0)).await;
    }
    let json = api.functions.query(api.caller(), call, consistency).await?;
    Ok((JSON, json).into_response())
}

//! `/fsm/apply`, `/fsm/query` and the same of other state machines: commands and queries in the module's own encoding.

use axum::body::Body;
use bytes::Bytes;

use super::Api;
use super::machines::Target;
use super::options::Forwarded;
use super::parameters::Parameters;
use super::problem::Problem;
use crate::kv::Part;

pub(super) async fn apply(
    api: Api,
    Target(machine): Target,
    Forwarded(command): Forwarded,
    body: Body,
) -> Result<Bytes, Problem> {
    let limit = api.limits.max_body_bytes;
    let body = api.bodies.read(body, "the command", limit).await?;
    Ok(api
        .kv
        .apply(&machine, Part::All, body.bytes.clone(), command)
        .await?)
}

pub(super) async fn query(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
    body: Body,
) -> Result<Bytes, Problem> {
    let limit = api.limits.max_body_bytes;
    let query = api.bodies.read(body, "the query", limit).await?;
    let consistency = parameters.consistency()?;
    Ok(api
        .kv
        .query(&machine, Part::All, query.bytes.clone(), consistency)
        .await?)
}

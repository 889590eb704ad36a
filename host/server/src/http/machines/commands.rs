//! `/machines/{machine}/apply` and `/query`: commands and queries in the module's own encoding.

use axum::body::Body;
use bytes::Bytes;

use crate::http::common::Api;
use crate::http::common::options::Forwarded;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::Target;
use crate::request::Problem;

pub(crate) async fn apply(
    api: Api,
    Target(machine): Target,
    Forwarded(mut command): Forwarded,
    parameters: Parameters,
    body: Body,
) -> Result<Bytes, Problem> {
    let limit = api.limits.max_body_bytes;
    let body = api.bodies.read(body, "the command", limit).await?;
    command.is_small = parameters.flag("deletes")?;
    api.functions
        .expect_outboxes(api.caller(), &machine)
        .await?;
    let response = api
        .machines
        .apply(api.caller(), &machine, body.bytes.clone(), command);
    Ok(response.await?)
}

pub(crate) async fn query(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
    body: Body,
) -> Result<Bytes, Problem> {
    let limit = api.limits.max_body_bytes;
    let query = api.bodies.read(body, "the query", limit).await?;
    let consistency = parameters.consistency()?;
    api.functions
        .expect_outboxes(api.caller(), &machine)
        .await?;
    let response = api
        .machines
        .query(api.caller(), &machine, query.bytes.clone(), consistency);
    Ok(response.await?)
}

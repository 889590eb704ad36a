//! `/machines/{machine}/failures` and `/replay`.

use std::time::Duration;

use axum::Json;
use axum::body::Body;
use rkv_api::machines::failures::{Failures, Replay};
use rkv_raft::{CallId, RaftMachine, ReadError};
use rkv_trial::replay;

use super::modules::component_of;
use crate::access::Needs;
use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::{CATCH_UP_TIMEOUT, Target};
use crate::request::Problem;

/// The time for a replay, apart from compiling.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(30);

/// Includes the command that a client has just seen fail. Works without a leader too.
async fn catch_up(api: &Api, machine: &RaftMachine) -> Result<(), Problem> {
    machine.wait_loaded().await?;
    let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, machine.reads.catch_up()).await;
    // Catching up may have revealed a revocation from before the request.
    Ok(api.caller().expect(&api.access.auth(), Needs::Root)?)
}

pub(crate) async fn list(api: Api, Target(machine): Target) -> Result<Json<Failures>, Problem> {
    catch_up(&api, &machine).await?;
    let groups = replay::failures(&machine.handle).await;
    let groups = groups.map_err(|error| ReadError::Stopped(error.to_string()))?;
    Ok(Json(Failures {
        node: api.consensus.node.local.id,
        groups,
    }))
}

pub(crate) async fn run_again(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
    body: Body,
) -> Result<Json<Replay>, Problem> {
    let module = api
        .bodies
        .read(body, "the module", api.limits.max_module_bytes)
        .await?;
    let call = match (parameters.unsigned("index")?, parameters.unsigned("query")?) {
        (Some(index), None) => CallId::Entry(index),
        (None, Some(number)) => CallId::Query(number),
        _ => {
            return Err(Problem::bad_request(
                "give either the `index` of a command, or the number of a failed `query`",
            ));
        }
    };
    catch_up(&api, &machine).await?;
    let request = replay::Request {
        call,
        module: Some(component_of(module.bytes.clone()).await?).filter(|bytes| !bytes.is_empty()),
        rule: parameters.text("rule")?,
        live_bytes: api.consensus.node.machines.memory_bytes(),
        timeout: REPLAY_TIMEOUT,
    };
    Ok(Json(api.admin.replay(&machine, request).await?))
}

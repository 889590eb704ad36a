//! `/machines/{machine}/state`: the raw pairs of a stored machine.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::http::StatusCode;
use prost::Message;
use rkv_api::machines::pairs::{EditedPairs, PairEdit, PairEdits};
use rkv_api::machines::{Pair, PairPage};
use rkv_api::text::Value;
use rkv_api::text::decode_input;
use rkv_raft::{ClientCommand, Edit, Edits, RaftMachine};
use rkv_trial::RawPairs;

use crate::access::Part;
use crate::functions::pairs;
use crate::http::common::Api;
use crate::http::common::json::{Values, preview};
use crate::http::common::options::Forwarded;
use crate::http::common::parameters::Parameters;
use crate::http::common::target::Target;
use crate::machines::Consistency;
use crate::request::Problem;
use crate::request::content::without_mark;

/// The default and the maximum number of pairs in a page.
const DEFAULT_PAIRS: u32 = 100;
const MAX_PAIRS: u32 = 10_000;

pub(crate) fn page_size(parameters: &Parameters) -> Result<usize, Problem> {
    Ok(parameters.limit()?.unwrap_or(DEFAULT_PAIRS).min(MAX_PAIRS) as usize)
}

/// Waits until the machine is loaded and, for a linearizable read, has caught up with the log.
pub(crate) async fn catch_up(
    machine: &RaftMachine,
    parameters: &Parameters,
) -> Result<(), Problem> {
    let consistency = parameters.consistency()?;
    machine.wait_loaded().await?;
    if consistency == Consistency::Linearizable {
        machine.reads.catch_up().await?;
    }
    Ok(())
}

pub(crate) async fn browse(
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Json<PairPage>, Problem> {
    let (prefix, after) = (parameters.bytes("prefix"), parameters.bytes("after"));
    let (most, values) = (
        page_size(&parameters)?,
        parameters.values_or(Values::Whole)?,
    );
    catch_up(&machine, &parameters).await?;
    let prefix = prefix.unwrap_or_default();
    let (pairs, more) = pairs(&machine, &prefix, after.as_deref(), most).await?;
    let items = pairs.into_iter().map(|(key, value)| Pair {
        key: key.into(),
        size: value.len() as u64,
        value: match values {
            Values::None => Value::default(),
            Values::Preview(bytes) => preview(&value, bytes).into(),
            Values::Whole => value.into(),
        },
    });
    let items = items.collect();
    Ok(Json(PairPage { items, more }))
}

/// Whether the active module keeps raw pairs that an operator may export and change.
pub(crate) fn has_raw_pairs(machine: &RaftMachine) -> bool {
    machine
        .handle
        .active()
        .is_some_and(|active| RawPairs::suit(&active.description))
}

pub(crate) async fn edit(
    api: Api,
    Target(machine): Target,
    Forwarded(client): Forwarded,
    body: Body,
) -> Result<Json<EditedPairs>, Problem> {
    let body = api
        .bodies
        .read(body, "the list of changes", api.limits.max_body_bytes)
        .await?;
    let asked: PairEdits = serde_json::from_slice(without_mark(&body.bytes)).map_err(|error| {
        Problem::bad_request(format!("the body is not a list of changes: {error}"))
    })?;
    if asked.clear && asked.hold != Some(true) {
        return Err(Problem::bad_request(
            "`clear` deletes only a part of the pairs in one request, so it needs `\"hold\":true` to keep the machine on hold between the requests",
        ));
    }
    let decoded = |mut pair: PairEdit| {
        let expected = pair
            .expect
            .take()
            .map(|old| decode_input("value", old.value, old.value_base64))
            .transpose()?;
        let (key, value) = pair.into_pair()?;
        Ok::<_, String>(Edit {
            key,
            value,
            is_conditional: expected.is_some(),
            expected: expected.flatten(),
        })
    };
    let pairs = asked
        .pairs
        .into_iter()
        .map(decoded)
        .collect::<Result<_, _>>()
        .map_err(Problem::bad_request)?;
    let edits = Edits {
        pairs,
        clears: asked.clear,
        holds: asked.hold,
        continues: asked.continues,
        wake_ms: asked.wake_ms,
    };
    Ok(Json(send_edits(&api, &machine, edits, client).await?))
}

pub(crate) async fn send_edits(
    api: &Api,
    machine: &Arc<RaftMachine>,
    edits: Edits,
    mut client: ClientCommand,
) -> Result<EditedPairs, Problem> {
    let grant = api
        .machines
        .authorize(api.caller(), machine, Part::Operator)
        .await?;
    machine.wait_loaded().await?;
    if !has_raw_pairs(machine) {
        // A new module may have just been activated through another node.
        machine.reads.catch_up().await?;
    }
    if !has_raw_pairs(machine) {
        let detail = "only a stored machine without tables takes raw pairs: a service takes rows, a store takes keys, and a memory machine only its own commands";
        return Err(
            Problem::new(StatusCode::CONFLICT, "no_raw_pairs", "No raw pairs", detail)
                .not_applied(),
        );
    }
    machine.commands.expect_edits()?;
    if edits == Edits::default() {
        return Err(Problem::bad_request("the body lists no changes"));
    }
    client.is_small = edits.pairs.iter().all(|edit| edit.value.is_none());
    let count = grant
        .apply_as_editor(edits.encode_to_vec().into(), client)
        .await?;
    let pairs = serde_json::from_slice(&count)
        .map_err(|error| crate::problems::broken_module(error.to_string()))?;
    Ok(EditedPairs { pairs })
}

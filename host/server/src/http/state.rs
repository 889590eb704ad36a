//! `/machines/{machine}/state`: the raw pairs of a stored machine.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use rkv_raft::ReadError;
use serde::Serialize;

use super::json::{Key, Value, Values, preview};
use super::machines::Target;
use super::parameters::Parameters;
use super::problem::Problem;
use crate::kv::Consistency;

/// The pairs of a page unless the client wants another number, and the most that it gets.
const DEFAULT_PAIRS: u32 = 100;
const MAX_PAIRS: u32 = 10_000;

#[derive(Serialize)]
struct Pair<'a> {
    #[serde(flatten)]
    key: Key<'a>,
    #[serde(flatten)]
    value: Option<Value<'a>>,
    /// The bytes of the whole value.
    size: usize,
}

#[derive(Serialize)]
struct Page<'a> {
    items: Vec<Pair<'a>>,
    /// Whether a request with the last key as `after` finds more.
    more: bool,
}

pub(super) async fn browse(
    Target(machine): Target,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let (prefix, after) = (parameters.bytes("prefix"), parameters.bytes("after"));
    let most = parameters.limit()?.unwrap_or(DEFAULT_PAIRS).min(MAX_PAIRS);
    let (values, consistency) = (
        parameters.values_or(Values::Whole)?,
        parameters.consistency()?,
    );
    machine.wait_loaded().await?;
    if consistency == Consistency::Linearizable {
        machine.reads.catch_up().await?;
    }
    let prefix = prefix.unwrap_or_default();
    let page = machine
        .fsm
        .pairs(&prefix, after.as_deref(), most as usize)
        .await;
    let page = page.map_err(|error| ReadError::Quarantined(error.to_string()))?;
    let (pairs, more) = page.ok_or_else(|| {
        let detail = format!(
            "the state machine {} has no map: only its module can read a state that is in its memory",
            machine.fsm.name()
        );
        Problem::new(StatusCode::CONFLICT, "not_stored", "Not a stored machine", detail)
    })?;
    let items = pairs.iter().map(|(key, value)| Pair {
        key: key.as_slice().into(),
        size: value.len(),
        value: match values {
            Values::None => None,
            Values::Preview(bytes) => Some(preview(value, bytes).into()),
            Values::Whole => Some(value.as_slice().into()),
        },
    });
    let items = items.collect();
    Ok(Json(Page { items, more }).into_response())
}

//! `/machines/{machine}/state`: the raw pairs of a stored machine.

use axum::Json;
use rkv_api::machines::{Pair, PairPage};
use rkv_api::text::Value;
use rkv_raft::RaftMachine;

use crate::functions::pairs;
use crate::http::common::json::{Values, preview};
use crate::http::common::parameters::Parameters;
use crate::http::common::target::Target;
use crate::machines::Consistency;
use crate::request::Problem;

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

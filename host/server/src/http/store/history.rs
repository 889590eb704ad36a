//! `/history`: the revisions that watches and reads of older states can use.

use axum::Json;
use rkv_api::store::{KeyHistory, StoreHistory};
use rkv_kv_api::HistoryLimits;

use crate::http::common::Api;
use crate::http::common::json::{Values, change};
use crate::http::common::options::Forwarded;
use crate::http::common::parameters::Parameters;
use crate::machines::Consistency;
use crate::request::Problem;

/// The default and the maximum number of a key's changes in one response.
const CHANGES: u32 = 100;
const MAX_CHANGES: u32 = 10_000;

pub(crate) async fn status(api: Api) -> Result<Json<StoreHistory>, Problem> {
    let (revision, status) = api.kv.status(Consistency::Linearizable).await?;
    let limits = status.history_limits.unwrap_or_default();
    Ok(Json(StoreHistory {
        revision,
        oldest_revision: status.compacted_revision,
        keys: status.keys,
        leases: status.leases,
        changes: status.changes,
        bytes: status.history_bytes,
        max_changes: limits.changes,
        max_bytes: limits.bytes,
    }))
}

pub(crate) async fn changes(api: Api, parameters: Parameters) -> Result<Json<KeyHistory>, Problem> {
    let key = parameters.bytes("key");
    let key = key.ok_or_else(|| Problem::bad_request("the parameter key is missing"))?;
    let before = parameters.number("before")?.unwrap_or(i64::MAX);
    let limit = parameters.limit()?.unwrap_or(CHANGES).min(MAX_CHANGES) as usize;
    let (values, consistency) = (
        parameters.values_or(Values::Whole)?,
        parameters.consistency()?,
    );
    let found = api.kv.versions(&key, before, limit, consistency).await?;
    let events = found.events.into_iter();
    Ok(Json(KeyHistory {
        revision: found.revision,
        oldest_revision: found.oldest_revision,
        changes: events
            .filter_map(|event| change(event, values, true))
            .collect(),
        more: found.has_more,
    }))
}

pub(crate) async fn limit(
    api: Api,
    parameters: Parameters,
    Forwarded(command): Forwarded,
) -> Result<(), Problem> {
    let (_, status) = api.kv.status(Consistency::Linearizable).await?;
    let present = status.history_limits.unwrap_or_default();
    let number = |name| match parameters.number(name)? {
        None => Ok(None),
        Some(number) => match u64::try_from(number) {
            Ok(number) if number > 0 => Ok(Some(number)),
            _ => Err(Problem::bad_request(format!(
                "{name} is a number from 1 on"
            ))),
        },
    };
    let limits = HistoryLimits {
        changes: number("max_changes")?.unwrap_or(present.changes),
        bytes: number("max_bytes")?.unwrap_or(present.bytes),
    };
    Ok(api.kv.limit_history(limits, command).await?)
}

pub(crate) async fn compact(
    api: Api,
    parameters: Parameters,
    Forwarded(command): Forwarded,
) -> Result<(), Problem> {
    let Some(revision) = parameters.number("revision")? else {
        let detail = "the parameter revision is missing: the oldest one to keep";
        return Err(Problem::bad_request(detail));
    };
    api.kv.compact(revision, command).await?;
    Ok(())
}

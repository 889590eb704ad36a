//! `/history`: the revisions that watches and reads of older states can use.

use axum::Json;
use axum::response::{IntoResponse, Response};
use rkv_kv_api::HistoryLimits;
use rkv_kv_api::etcd::{Event, EventType};
use serde::Serialize;

use crate::http::common::Api;
use crate::http::common::json::{Item, Key, Values};
use crate::http::common::options::Forwarded;
use crate::http::common::parameters::Parameters;
use crate::machines::Consistency;
use crate::request::Problem;

/// The default and the maximum number of a key's changes in one response.
const CHANGES: u32 = 100;
const MAX_CHANGES: u32 = 10_000;

/// The revisions and sizes of the store.
#[derive(Debug, Serialize)]
pub(crate) struct History {
    revision: i64,
    oldest_revision: i64,
    keys: u64,
    leases: u64,
    changes: u64,
    bytes: u64,
    max_changes: u64,
    max_bytes: u64,
}

pub(crate) async fn status(api: Api) -> Result<Json<History>, Problem> {
    let (revision, status) = api.kv.status(Consistency::Linearizable).await?;
    let limits = status.history_limits.unwrap_or_default();
    Ok(Json(History {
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

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Version<'a> {
    Put(Item<'a>),
    Delete {
        #[serde(flatten)]
        key: Key<'a>,
        revision: i64,
    },
}

impl<'a> Version<'a> {
    fn of(event: &'a Event, values: Values) -> Option<Self> {
        let item = Item::of(event.kv.as_ref()?, values);
        Some(match event.r#type == i32::from(EventType::Delete) {
            true => Self::Delete {
                key: item.key,
                revision: item.revision,
            },
            false => Self::Put(item),
        })
    }
}

pub(crate) async fn changes(api: Api, parameters: Parameters) -> Result<Response, Problem> {
    #[derive(Serialize)]
    struct Page<'a> {
        revision: i64,
        oldest_revision: i64,
        changes: Vec<Version<'a>>,
        more: bool,
    }
    let key = parameters.bytes("key");
    let key = key.ok_or_else(|| Problem::bad_request("the parameter key is missing"))?;
    let before = parameters.number("before")?.unwrap_or(i64::MAX);
    let limit = parameters.limit()?.unwrap_or(CHANGES).min(MAX_CHANGES) as usize;
    let (values, consistency) = (
        parameters.values_or(Values::Whole)?,
        parameters.consistency()?,
    );
    let found = api.kv.versions(&key, before, limit, consistency).await?;
    let page = Page {
        revision: found.revision,
        oldest_revision: found.oldest_revision,
        changes: found
            .events
            .iter()
            .filter_map(|event| Version::of(event, values))
            .collect(),
        more: found.has_more,
    };
    Ok(Json(page).into_response())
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

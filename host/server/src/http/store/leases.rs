//! `/leases`: a lease deletes its keys unless it is renewed in time.

use axum::Json;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use rkv_api::store::{Lease, LeaseDetails, LeasePage, LeaseSummary};
use rkv_kv_api::Refusal;
use rkv_kv_api::etcd::LeaseTimeToLiveRequest;

use super::txn::lease_id;
use crate::http::common::Api;
use crate::http::common::options::Forwarded;
use crate::http::common::parameters::Parameters;
use crate::kv;
use crate::machines::Consistency;
use crate::request::Problem;

/// The default and the maximum number of leases in a list with details. Each costs one call into the module.
const DETAILS: usize = 100;
const MAX_DETAILS: usize = 1_000;

pub(crate) async fn grant(
    api: Api,
    parameters: Parameters,
    Forwarded(command): Forwarded,
) -> Result<Json<Lease>, Problem> {
    let Some(ttl) = parameters.ttl()? else {
        return Err(Problem::bad_request(
            "the parameter ttl is missing, for example ttl=30s",
        ));
    };
    let id = parameters.text("id")?;
    let id = id.as_deref().map(lease_id).transpose()?;
    let (id, _) = api.kv.grant(ttl, id, command).await?;
    let id = id.to_string();
    Ok(Json(Lease { id, ttl }))
}

/// Renews a lease. If a TTL is given, creates the lease if it does not exist.
pub(crate) async fn keep_alive(
    api: Api,
    Path(id): Path<String>,
    parameters: Parameters,
    Forwarded(command): Forwarded,
) -> Result<Json<Lease>, Problem> {
    let number = lease_id(&id)?;
    let ttl = match (api.kv.keep_alive(number).await?.ttl, parameters.ttl()?) {
        (0, Some(ttl)) => {
            api.kv.grant(ttl, Some(number), command).await?;
            ttl
        }
        (0, None) => return Err(kv::Error::RefusedWrite(Refusal::LeaseNotFound).into()),
        (ttl, _) => ttl,
    };
    Ok(Json(Lease { id, ttl }))
}

pub(crate) async fn revoke(
    api: Api,
    Path(id): Path<String>,
    Forwarded(command): Forwarded,
) -> Result<(), Problem> {
    api.kv.revoke(lease_id(&id)?, command).await?;
    Ok(())
}

pub(crate) async fn inspect(
    api: Api,
    Path(id): Path<String>,
) -> Result<Json<LeaseDetails>, Problem> {
    let request = LeaseTimeToLiveRequest {
        id: lease_id(&id)?,
        keys: true,
    };
    let (_, lease) = api.kv.lease(request, Consistency::Linearizable).await?;
    if lease.ttl < 0 {
        return Err(kv::Error::RefusedRead(Refusal::LeaseNotFound).into());
    }
    Ok(Json(LeaseDetails {
        id,
        ttl: lease.ttl,
        granted_ttl: lease.granted_ttl,
        keys: lease.keys.into_iter().map(Into::into).collect(),
    }))
}

pub(crate) async fn list(api: Api, parameters: Parameters) -> Result<Response, Problem> {
    let after = parameters
        .text("after")?
        .as_deref()
        .map(lease_id)
        .transpose()?;
    let (limit, has_details) = (
        parameters.limit()?.map(|limit| limit as usize),
        parameters.flag("details")?,
    );
    let (_, mut ids) = api.kv.leases(Consistency::Linearizable).await?;
    // The store lists leases by expiry time, which each renewal changes. Paging needs a stable order.
    if has_details || after.is_some() || limit.is_some() {
        ids.sort_unstable();
    }
    let mut ids = ids.into_iter().filter(|id| Some(*id) > after);
    if !has_details {
        let ids = ids
            .take(limit.unwrap_or(usize::MAX))
            .map(|id| id.to_string());
        return Ok(Json(ids.collect::<Vec<_>>()).into_response());
    }
    let mut items = Vec::new();
    for id in ids.by_ref() {
        let request = LeaseTimeToLiveRequest { id, keys: true };
        let (_, lease) = api.kv.lease(request, Consistency::Stale).await?;
        // Skip a lease that has expired since it was listed.
        items.extend((lease.ttl >= 0).then_some(LeaseSummary {
            id,
            ttl: lease.ttl,
            granted_ttl: lease.granted_ttl,
            keys: lease.keys.len() as u64,
        }));
        if items.len() >= limit.unwrap_or(DETAILS).min(MAX_DETAILS) {
            break;
        }
    }
    Ok(Json(LeasePage {
        items,
        more: ids.next().is_some(),
    })
    .into_response())
}

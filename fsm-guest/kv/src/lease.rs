//! Leases: keys that are deleted together when nobody renews the lease in time.

use rkv_kv_api::Refusal;
use rkv_kv_api::etcd::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse};

use crate::commands::Step;
use crate::data::{Read, Write};
use crate::key::Key;

/// A lease, without its keys.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lease {
    pub(crate) ttl_seconds: i64,
    /// In the cluster's steady time.
    pub(crate) deadline_ms: u64,
    /// Whether it was made for one key, and ends with that.
    pub(crate) is_of_key: bool,
}

fn deadline(now_ms: u64, ttl_seconds: i64) -> u64 {
    let ttl_ms = u64::try_from(ttl_seconds).unwrap_or_default() * 1_000;
    now_ms.saturating_add(ttl_ms)
}

/// Creates a lease, and returns its id. An id of 0 lets the store choose one.
pub(crate) fn grant(
    data: &mut impl Write,
    step: Step,
    id: i64,
    ttl_seconds: i64,
    is_of_key: bool,
) -> Result<i64, Refusal> {
    if ttl_seconds < 1 {
        return Err(Refusal::Malformed);
    }
    if ttl_seconds > Refusal::MAX_TTL_SECONDS {
        return Err(Refusal::LeaseTtlTooLarge);
    }
    let id = match id {
        0 => free_id(data, step.seed),
        id if data.lease(id).is_some() => return Err(Refusal::LeaseExists),
        id => id,
    };
    let lease = Lease {
        ttl_seconds,
        deadline_ms: deadline(step.now_ms, ttl_seconds),
        is_of_key,
    };
    data.insert_lease(id, lease);
    Ok(id)
}

/// A positive id that no lease has.
fn free_id(data: &impl Read, seed: u64) -> i64 {
    let mut id = (seed >> 1).max(1) as i64;
    while data.lease(id).is_some() {
        id = id.checked_add(1).unwrap_or(1);
    }
    id
}

/// Starts the TTL of a lease anew, and returns it in seconds.
pub(crate) fn renew(data: &mut impl Write, now_ms: u64, id: i64) -> Option<i64> {
    let lease = data.lease(id)?;
    data.move_deadline(id, lease, deadline(now_ms, lease.ttl_seconds));
    Some(lease.ttl_seconds)
}

/// Ends a lease. Deleting its keys is left to the caller.
pub(crate) fn end(data: &mut impl Write, id: i64) -> Result<Vec<Key>, Refusal> {
    let lease = data.lease(id).ok_or(Refusal::LeaseNotFound)?;
    let keys = data.detach_all(id);
    data.remove_lease(id, lease);
    Ok(keys)
}

/// Moves a key from one lease to another. 0 is no lease.
pub(crate) fn move_key(data: &mut impl Write, key: &Key, from: i64, to: i64) {
    if from == to {
        return;
    }
    if from != 0 {
        data.detach(from, key);
        if let Some(lease) = data.lease(from)
            && lease.is_of_key
            && !data.has_lease_keys(from)
        {
            data.remove_lease(from, lease);
        }
    }
    if to != 0 {
        data.attach(to, key);
    }
}

pub(crate) fn time_to_live(
    data: &impl Read,
    now_ms: u64,
    request: &LeaseTimeToLiveRequest,
) -> LeaseTimeToLiveResponse {
    let lease = data.lease(request.id);
    let Some(lease) = lease.filter(|lease| lease.deadline_ms > now_ms) else {
        return LeaseTimeToLiveResponse {
            id: request.id,
            ttl: -1,
            ..LeaseTimeToLiveResponse::default()
        };
    };
    let keys = request.keys.then(|| data.lease_keys(request.id));
    let keys = keys.into_iter().flatten();
    LeaseTimeToLiveResponse {
        header: None,
        id: request.id,
        ttl: ((lease.deadline_ms - now_ms) / 1_000) as i64,
        granted_ttl: lease.ttl_seconds,
        keys: keys.map(|key| key.as_bytes().to_vec()).collect(),
    }
}

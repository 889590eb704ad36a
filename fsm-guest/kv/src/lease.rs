//! Leases: keys that are deleted together when nobody renews the lease in time.

use rkv_kv_api::etcd::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse};
use rkv_kv_api::{EndLease, Refusal};

use crate::answer_size::AnswerSize;
use crate::data::{Head, Lease, Read, Step, Write};
use crate::key::Key;

impl Lease {
    /// When the lease expires.
    pub(crate) fn end_ms(self, head: &Head) -> u64 {
        match head.resumed_ms {
            0 => self.deadline_ms,
            resumed_ms => self.deadline_ms.max(deadline(resumed_ms, self.ttl_seconds)),
        }
    }

    /// The same lease after its end. It is due, also for earlier versions of the store.
    pub(crate) fn ended(self, now_ms: u64) -> Self {
        Self {
            ttl_seconds: 0,
            deadline_ms: now_ms,
            ..self
        }
    }

    fn has_ended(self) -> bool {
        self.ttl_seconds == 0
    }
}

/// A lease that has not ended. The lease of a key ends with that key, even if the key is only [hidden](Write::hide) so far.
pub(crate) fn live(data: &impl Read, id: i64) -> Option<Lease> {
    let lease = data.lease(id).filter(|lease| !lease.has_ended())?;
    (!lease.is_of_key || data.lease_keys(id).next().is_some()).then_some(lease)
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
    let lease = live(data, id)?;
    let renewed = Lease {
        deadline_ms: deadline(now_ms, lease.ttl_seconds),
        ..lease
    };
    data.replace_lease(id, lease, renewed);
    Some(lease.ttl_seconds)
}

/// Ends a lease, and leaves its keys to the next steps of expiry.
pub(crate) fn end(data: &mut impl Write, now_ms: u64, request: EndLease) -> Result<(), Refusal> {
    let lease = data.lease(request.id).ok_or(Refusal::LeaseNotFound)?;
    match (lease.has_ended(), request.is_poll) {
        (true, _) => {}
        (false, true) => return Err(Refusal::LeaseNotFound),
        (false, false) => data.replace_lease(request.id, lease, lease.ended(now_ms)),
    }
    Ok(())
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
) -> Result<LeaseTimeToLiveResponse, Refusal> {
    let lease = live(data, request.id);
    let Some(lease) = lease.filter(|lease| lease.end_ms(data.head()) > now_ms) else {
        return Ok(LeaseTimeToLiveResponse {
            id: request.id,
            ttl: -1,
            ..LeaseTimeToLiveResponse::default()
        });
    };
    let mut size = AnswerSize::default();
    let keys = request.keys.then(|| data.lease_keys(request.id));
    let keys = keys.into_iter().flatten().map(|key| {
        size.add(key.as_bytes().len())?;
        Ok(key.as_bytes().to_vec())
    });
    Ok(LeaseTimeToLiveResponse {
        header: None,
        id: request.id,
        ttl: ((lease.end_ms(data.head()) - now_ms) / 1_000) as i64,
        granted_ttl: lease.ttl_seconds,
        keys: keys.collect::<Result<_, Refusal>>()?,
    })
}

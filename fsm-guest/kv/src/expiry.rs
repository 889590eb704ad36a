//! Ends the leases whose time is over, in steps of a limited size.

use rkv_fsm::{Context, Events};

use crate::commands::{Start, end_step, skip_lost_revisions};
use crate::data::Write;
use crate::deletes::{self, Allowance};
use crate::pace::STEP;

/// The [work](crate::pace) of ending a lease, without its keys.
pub(crate) const LEASE_WORK: u64 = 2;

/// The work of deleting keys that have `bytes` together.
pub(crate) fn key_work(keys: u64, bytes: u64) -> u64 {
    2 * keys + bytes / 256
}

/// The limits of one step. The rest waits for a later log entry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ExpiryLimits {
    /// No further lease ends after this much work.
    pub(crate) work: u64,
    /// For leases that end as a whole.
    pub(crate) revision: Allowance,
    /// For a lease that exceeds `revision` alone.
    pub(crate) part: Allowance,
}

impl ExpiryLimits {
    pub(crate) const USUAL: Self = Self {
        work: STEP,
        revision: Allowance::REVISION,
        part: Allowance {
            keys: 512,
            key_bytes: 256 << 10,
        },
    };
}

/// Does as much as the pace allows, in at most one revision.
pub(crate) fn expire(
    data: &mut impl Write,
    now: &Context,
    limits: ExpiryLimits,
    events: &mut Events,
) {
    skip_lost_revisions(data, now);
    let start = Start::of(data, now);
    let revision = start.revision + 1;
    let pace = &mut data.head_mut().expiry;
    pace.begin_wake(now.steady_ms);
    let allowed = STEP.saturating_sub(pace.debt).min(limits.work);
    let (mut left, mut work) = (limits.revision, 0);
    while work < allowed
        && let Some((deadline_ms, id)) = data.next_deadline()
        && deadline_ms <= now.steady_ms
    {
        work += LEASE_WORK;
        let (mut lease, before) = (data.lease(id).expect("a deadline has a lease"), left);
        let end_ms = lease.end_ms(data.head());
        if end_ms > now.steady_ms {
            let old = lease;
            lease.deadline_ms = end_ms;
            data.replace_lease(id, old, lease);
        } else if deletes::revoke(data, revision, id, &mut left).is_ok() {
            work += key_work(before.keys - left.keys, before.key_bytes - left.key_bytes);
        } else {
            // After other leases, this one may still fit into a revision of its own.
            if data.head().revision < revision {
                deletes::revoke_part(data, revision, (id, lease), now.steady_ms, limits.part);
            }
            work += STEP;
        }
    }
    data.head_mut().expiry.spend(work);
    end_step(data, start, events);
}

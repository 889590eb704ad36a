//! Ends the leases whose time is over, in steps of a limited size.

use rkv_fsm::{Context, Events};

use crate::commands::{end_step, skip_lost_revisions};
use crate::data::Write;
use crate::deletes::{self, Allowance};

/// What one step does at most. The rest waits for the next log entry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ExpiryLimits {
    /// No further lease ends after this many keys, or leases.
    pub(crate) keys: u64,
    pub(crate) leases: u64,
    /// For leases that end as a whole.
    pub(crate) revision: Allowance,
    /// For a lease that exceeds `revision` alone.
    pub(crate) part: Allowance,
}

impl ExpiryLimits {
    pub(crate) const USUAL: Self = Self {
        keys: 100_000,
        leases: 100_000,
        revision: Allowance::REVISION,
        part: Allowance::PART,
    };
}

/// Does one step, which makes at most one revision.
pub(crate) fn expire(
    data: &mut impl Write,
    now: &Context,
    limits: ExpiryLimits,
    events: &mut Events,
) {
    skip_lost_revisions(data, now);
    let before = data.head().revision;
    let (mut left, mut leases) = (limits.revision, 0);
    while let Some((deadline_ms, id)) = data.next_deadline()
        && deadline_ms <= now.steady_ms
        && limits.revision.keys - left.keys < limits.keys
        && leases < limits.leases
    {
        leases += 1;
        let mut lease = data.lease(id).expect("a deadline has a lease");
        let end_ms = lease.end_ms(data.head());
        if end_ms > now.steady_ms {
            let old = lease;
            lease.deadline_ms = end_ms;
            data.replace_lease(id, old, lease);
        } else if deletes::revoke(data, before + 1, id, &mut left).is_err() {
            // After other leases, this one may still fit into a revision of its own.
            if data.head().revision == before {
                deletes::revoke_part(data, before + 1, (id, lease), now.steady_ms, limits.part);
            }
            break;
        }
    }
    end_step(data, before, events);
}

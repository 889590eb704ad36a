//! The memory and fuel that an instance may use for each kind of work.

use rkv_types::Limits;
use rkv_wasm::{Allowance, Instance};

use crate::Rules;

/// Fuel for writing or reading a state, for each byte of memory. JSON needs about a quarter of that.
const FUEL_PER_BYTE: u64 = 1_000;

/// Extra memory for writing or reading a state: this many times the limit, and at least [`MIN_SPARE_BYTES`]. A module
/// that encodes its whole state at once needs a second copy of it, in a buffer that grows by doubling.
const SPARE_FACTOR: u64 = 3;
const MIN_SPARE_BYTES: u64 = 256 << 20;

/// Fuel for work that decides no outcome, as a multiple of what the same work may have had before. The heap differs from the
/// original run, so the allocator may need more fuel.
const REPEAT_FACTOR: u64 = 2;

/// Extra fuel for filling the caches that another node has: this many times the limit. Above [`MAX_SLACK`] it is only the limit
/// once more, because an endless loop uses all of it.
const SLACK_FACTOR: u64 = 9;
const MAX_SLACK: u64 = 10_000_000_000;

/// The module's limits, plus the fuel for writing and reading a state that `rules` allow.
pub(super) fn limited(limits: &Limits, rules: Rules) -> Allowance {
    Allowance {
        fuel_per_byte: if rules.has_headroom { FUEL_PER_BYTE } else { 0 },
        ..limits.into()
    }
}

/// The allowance of the instance that applies commands. Its heap must not grow beyond the limit even for a snapshot, or
/// later commands could use memory that other nodes do not have.
pub(super) fn live(limits: &Limits) -> Allowance {
    limited(limits, Rules::NEWEST)
}

/// The allowance for work that decides no outcome: writing a state and reading it.
pub(super) fn spare(limits: &Limits) -> Allowance {
    let spare_bytes = limits.memory_bytes.saturating_mul(SPARE_FACTOR);
    let spare_bytes = spare_bytes.max(MIN_SPARE_BYTES);
    Allowance {
        memory_bytes: limits.memory_bytes.saturating_add(spare_bytes),
        fuel_per_entry: limits.fuel_per_entry.saturating_mul(REPEAT_FACTOR),
        fuel_per_byte: FUEL_PER_BYTE,
    }
}

/// The fuel for a call that may have succeeded on a node with full caches. A cache of the whole state costs about as much as
/// reading that state, which has taken `restore_fuel`.
pub(super) fn fuel_after_restore(limits: &Limits, restore_fuel: u64) -> u64 {
    fuel_with_slack(limits.fuel_per_entry).saturating_add(restore_fuel)
}

/// The fuel for the last attempt of a call, if the limit of an entry is `limit`.
pub fn fuel_with_slack(limit: u64) -> u64 {
    let slack = limit.saturating_mul(SLACK_FACTOR).min(MAX_SLACK).max(limit);
    limit.saturating_add(slack)
}

/// The allowance for replaying commands that have succeeded, in an instance that has used `restore_fuel` so far.
pub(super) fn replay(limits: &Limits, restore_fuel: u64) -> Allowance {
    Allowance {
        fuel_per_entry: fuel_after_restore(limits, restore_fuel).saturating_mul(REPEAT_FACTOR),
        ..spare(limits)
    }
}

/// The allowance for the last attempt of a command that ran out of memory or fuel. `instance` has just restored a state of
/// `state_bytes`, so its heap and the fuel that it has used are the same on every node.
///
/// Another node may have had room for the command, and then it must succeed here too. So the command gets the whole
/// limit on top of the heap. This does not apply if the state alone exceeds the limit, or the state could grow without
/// bound.
pub(super) fn last_attempt(
    limits: &Limits,
    rules: Rules,
    instance: &Instance,
    state_bytes: Option<u64>,
) -> Allowance {
    let (mut allowance, heap_bytes) = (live(limits), instance.memory_bytes());
    if rules.has_headroom && state_bytes.unwrap_or(heap_bytes) <= limits.memory_bytes {
        allowance.memory_bytes = limits.memory_bytes.saturating_add(heap_bytes);
    }
    if rules.retries_without_caches {
        // Without a saved state, the instance has replayed this node's own journal.
        let restore_fuel = state_bytes.map_or(0, |_| instance.fuel_burnt());
        allowance.fuel_per_entry = fuel_after_restore(limits, restore_fuel);
    }
    allowance
}

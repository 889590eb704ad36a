//! The memory and fuel that an instance may use for each kind of work.

use rkv_types::Limits;
use rkv_wasm::Allowance;

use crate::Rules;

/// Fuel for writing or reading a state, for each byte of memory. JSON needs about a quarter of that.
const FUEL_PER_BYTE: u64 = 1_000;

/// Extra memory for writing or reading a state: this many times the limit, and at least [`MIN_SPARE_BYTES`]. A module
/// that encodes its whole state at once needs a second copy of it, in a buffer that grows by doubling.
const SPARE_FACTOR: u64 = 3;
const MIN_SPARE_BYTES: u64 = 256 << 20;

/// Fuel for replaying a run of commands, as a multiple of the limit. The heap differs from the original run, so the
/// allocator may need more fuel.
const REPEAT_FACTOR: u64 = 2;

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

/// The allowance for work that decides no outcome: writing a state, reading it, and replaying commands.
pub(super) fn spare(limits: &Limits) -> Allowance {
    let spare_bytes = limits.memory_bytes.saturating_mul(SPARE_FACTOR);
    let spare_bytes = spare_bytes.max(MIN_SPARE_BYTES);
    Allowance {
        memory_bytes: limits.memory_bytes.saturating_add(spare_bytes),
        fuel_per_entry: limits.fuel_per_entry.saturating_mul(REPEAT_FACTOR),
        fuel_per_byte: FUEL_PER_BYTE,
    }
}

/// The allowance for the last attempt of a command that ran out of memory. The instance has just restored a state of
/// `state_bytes` into a heap of `heap_bytes`. Both sizes are the same on every node.
///
/// Another node may have had room for the command, and then it must succeed here too. So the command gets the whole
/// limit on top of the heap. This does not apply if the state alone exceeds the limit, or the state could grow without
/// bound.
pub(super) fn last_attempt(
    limits: &Limits,
    rules: Rules,
    heap_bytes: u64,
    state_bytes: u64,
) -> Allowance {
    let mut allowance = live(limits);
    if rules.has_headroom && state_bytes <= limits.memory_bytes {
        allowance.memory_bytes = limits.memory_bytes.saturating_add(heap_bytes);
    }
    allowance
}

//! What an instance may use, by what it does.

use rkv_types::Limits;
use rkv_wasm::Allowance;

use crate::Rules;

/// Fuel for writing or reading a state, for each byte of memory. JSON needs about a quarter of that.
const FUEL_PER_BYTE: u64 = 1_000;

/// Memory for writing or reading a state, beside the limit: this many times the limit, and at least [`MIN_SPARE_BYTES`].
/// A module that encodes its state at once holds it twice, in a buffer that doubles.
const SPARE_FACTOR: u64 = 3;
const MIN_SPARE_BYTES: u64 = 256 << 20;

/// Fuel for a run of commands that is applied again, as a multiple of the limit. The heap differs, and with it the work
/// of the allocator.
const REPEAT_FACTOR: u64 = 2;

/// The limits as they are, with the fuel for the state that these rules give.
pub(super) fn limited(limits: &Limits, rules: Rules) -> Allowance {
    Allowance {
        fuel_per_byte: match rules {
            Rules::Legacy => 0,
            Rules::Headroom | Rules::Bounded => FUEL_PER_BYTE,
        },
        ..limits.into()
    }
}

/// For the instance that gets commands. It never grows beyond the limit for a snapshot, or later commands would find
/// memory there that other nodes do not have.
pub(super) fn live(limits: &Limits) -> Allowance {
    limited(limits, Rules::Headroom)
}

/// For work that has no outcome of its own: writing a state, reading it, and applying commands again.
pub(super) fn spare(limits: &Limits) -> Allowance {
    let spare_bytes = limits.memory_bytes.saturating_mul(SPARE_FACTOR);
    let spare_bytes = spare_bytes.max(MIN_SPARE_BYTES);
    Allowance {
        memory_bytes: limits.memory_bytes.saturating_add(spare_bytes),
        fuel_per_entry: limits.fuel_per_entry.saturating_mul(REPEAT_FACTOR),
        fuel_per_byte: FUEL_PER_BYTE,
    }
}

/// For the last attempt of a command that has found no memory, in an instance of `heap_bytes` that has just read a state
/// of `state_bytes`. That is the same on every node.
///
/// Another node may have had room for the command, so it must succeed here if it can anywhere: it gets the whole limit
/// for itself. Not if the state alone is above the limit, or there would be none.
pub(super) fn last_attempt(
    limits: &Limits,
    rules: Rules,
    heap_bytes: u64,
    state_bytes: u64,
) -> Allowance {
    let mut allowance = live(limits);
    if rules != Rules::Legacy && state_bytes <= limits.memory_bytes {
        allowance.memory_bytes = limits.memory_bytes.saturating_add(heap_bytes);
    }
    allowance
}

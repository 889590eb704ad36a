//! Whether calls into a module are short enough to run on a thread of the runtime.

/// Fuel of a short call, which takes about a millisecond.
const SHORT_FUEL: u64 = 1_000_000;

/// Consecutive short calls after which a module counts as fast.
const SHORT_CALLS: u32 = 64;

/// The fuel that the last calls of an instance used.
#[derive(Debug, Default)]
pub(super) struct FuelHistory {
    short_in_a_row: u32,
}

impl FuelHistory {
    pub(super) fn record(&mut self, fuel: u64) {
        if fuel > SHORT_FUEL {
            self.short_in_a_row = 0;
        } else {
            self.short_in_a_row = self.short_in_a_row.saturating_add(1);
        }
    }

    /// Whether the next call is probably short.
    pub(super) fn is_fast(&self) -> bool {
        self.short_in_a_row >= SHORT_CALLS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_is_fast_after_enough_short_calls_in_a_row() {
        let mut history = FuelHistory::default();
        for _ in 0..2 {
            for _ in 0..SHORT_CALLS {
                assert!(!history.is_fast());
                history.record(SHORT_FUEL);
            }
            assert!(history.is_fast());
            history.record(SHORT_FUEL + 1);
        }
        assert!(!history.is_fast());
    }
}

//! Whether calls into a module are short enough to run on a thread of the runtime.

/// Consecutive short calls after which a module counts as fast.
const SHORT_CALLS: u32 = 64;

/// Counts consecutive short calls, which take about a millisecond at most.
#[derive(Debug, Default)]
pub(crate) struct Streak {
    short_in_a_row: u32,
}

impl Streak {
    pub(crate) fn record(&mut self, is_short: bool) {
        self.short_in_a_row = if is_short {
            self.short_in_a_row.saturating_add(1)
        } else {
            0
        };
    }

    /// Whether the next call is probably short.
    pub(crate) fn is_fast(&self) -> bool {
        self.short_in_a_row >= SHORT_CALLS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_is_fast_after_enough_short_calls_in_a_row() {
        let mut streak = Streak::default();
        for _ in 0..2 {
            for _ in 0..SHORT_CALLS {
                assert!(!streak.is_fast());
                streak.record(true);
            }
            assert!(streak.is_fast());
            streak.record(false);
        }
        assert!(!streak.is_fast());
    }
}

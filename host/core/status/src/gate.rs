//! Keeps requests for the status from piling up on a volume that hangs.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rkv_machine::blocking;

/// A measurement that takes this long counts as hanging. Less than the timeout of a readiness probe.
const HANGING_AFTER: Duration = Duration::from_millis(500);

/// Guards a measurement that asks the file system. Each hanging measurement occupies a thread.
#[derive(Debug, Default)]
pub(crate) struct Gate<T>(Mutex<State<T>>);

#[derive(Debug, Default)]
struct State<T> {
    /// The start of the first measurement since the last result.
    since: Option<Instant>,
    last: T,
}

impl<T: Clone> Gate<T> {
    /// Runs `measure`. Fails with the last result instead, while an earlier measurement hangs.
    pub(crate) fn run(&self, measure: impl FnOnce() -> T) -> Result<T, T> {
        self.run_at(Instant::now(), measure)
    }

    fn run_at(&self, now: Instant, measure: impl FnOnce() -> T) -> Result<T, T> {
        {
            let mut state = self.0.lock();
            if now - *state.since.get_or_insert(now) > HANGING_AFTER {
                return Err(state.last.clone());
            }
        }
        let result = blocking(measure);
        let last = result.clone();
        *self.0.lock() = State { since: None, last };
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_disk_status_check_starts_while_an_earlier_one_hangs() {
        let (gate, start) = (Gate::default(), Instant::now());
        let late = start + 2 * HANGING_AFTER;
        assert_eq!(gate.run_at(start, || 1), Ok(1));
        let hanging = || {
            assert_eq!(gate.run_at(late, || unreachable!()), Err(1));
            2
        };
        assert_eq!(gate.run_at(start, hanging), Ok(2));
        assert_eq!(gate.run_at(late, || 3), Ok(3));
    }
}

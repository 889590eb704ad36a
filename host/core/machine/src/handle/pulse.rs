//! Distinguishes a busy machine from one that is stuck in a single call. The machine is locked in
//! both cases.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Counts calls. Only the observer reads the clock, so that calls stay cheap.
#[derive(Debug, Default)]
pub(super) struct Pulse {
    /// Incremented when a call begins and when it ends, so it is odd during a call.
    beats: AtomicU64,
    /// The last observed value of `beats`, and when that value was first observed.
    seen: Mutex<Option<(u64, Instant)>>,
}

impl Pulse {
    /// A call begins or ends.
    pub(super) fn beat(&self) {
        self.beats.fetch_add(1, Ordering::Relaxed);
    }

    /// A lower bound for how long the current call has been running.
    pub(super) fn busy_for(&self, now: Instant) -> Duration {
        let beats = self.beats.load(Ordering::Relaxed);
        let mut seen = self.seen.lock();
        seen.take_if(|(before, _)| *before != beats || beats.is_multiple_of(2));
        now.saturating_duration_since(seen.get_or_insert((beats, now)).1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_time_covers_only_the_current_call_and_is_zero_when_idle() {
        let (pulse, start) = (Pulse::default(), Instant::now());
        let at = |seconds| {
            pulse
                .busy_for(start + Duration::from_secs(seconds))
                .as_secs()
        };
        assert_eq!([at(0), at(5)], [0, 0]);
        pulse.beat();
        assert_eq!([at(6), at(9)], [0, 3]);
        pulse.beat();
        pulse.beat();
        assert_eq!([at(10), at(11)], [0, 1]);
    }
}

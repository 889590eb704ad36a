//! Tells a machine that is busy from one that is stuck in a call. Both hold its lock.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Counts calls. Only those who ask read a clock.
#[derive(Debug, Default)]
pub(super) struct Pulse {
    /// Beginnings and ends, so it is odd during a call.
    beats: AtomicU64,
    /// When it was first seen with this count.
    seen: Mutex<Option<(u64, Instant)>>,
}

impl Pulse {
    /// A call begins or ends.
    pub(super) fn beat(&self) {
        self.beats.fetch_add(1, Ordering::Relaxed);
    }

    /// How long the present call has run at least.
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
    fn only_the_time_in_one_call_adds_up() {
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

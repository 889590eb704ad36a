//! The steady time of a machine: milliseconds for which the cluster was able to commit commands.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rkv_types::failpoint;

/// The most that the clock advances between two readings, or between the last command and a new
/// leader's first reading. Time during which the process was suspended must not count, because no
/// client could renew a lease.
pub(crate) const MAX_STEP: Duration = Duration::from_millis(500);

/// Continues the steady time while this node leads.
///
/// The clock never runs faster than real time: a new leader continues from the time of the newest
/// command, which an earlier leader chose in the same way. So no lease or timer expires early.
#[derive(Debug)]
pub(crate) struct SteadyClock(Mutex<Reading>);

#[derive(Debug)]
struct Reading {
    /// The term in which this node leads.
    term: u64,
    time: Duration,
    at: Instant,
}

impl SteadyClock {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Reading {
            term: 0,
            time: Duration::ZERO,
            at: Instant::now(),
        }))
    }

    /// The steady time in ms, on the leader of `term`. `applied_ms` is the time of the newest
    /// applied command. Without a quorum the clock stands still. Call this several times a second.
    ///
    /// `start` is called for the first reading in a term, and returns the time from which this leader continues.
    pub(crate) fn read(
        &self,
        term: u64,
        applied_ms: u64,
        has_quorum: bool,
        start: impl FnOnce() -> Duration,
    ) -> u64 {
        let mut reading = self.0.lock();
        reading.advance(Instant::now(), term, applied_ms, has_quorum, start)
    }
}

/// The time from which a new leader continues. `newest_ms` is the time of the newest command in its
/// log. `followed` is how long it kept hearing from the previous leader after applying that
/// command.
pub(crate) fn continued(newest_ms: u64, followed: Duration) -> Duration {
    Duration::from_millis(newest_ms) + followed.min(MAX_STEP)
}

impl Reading {
    fn advance(
        &mut self,
        now: Instant,
        term: u64,
        applied_ms: u64,
        has_quorum: bool,
        start: impl FnOnce() -> Duration,
    ) -> u64 {
        let applied = Duration::from_millis(applied_ms);
        let mut elapsed = now.saturating_duration_since(self.at).min(MAX_STEP);
        if failpoint::is_armed("lease-ends-early") {
            elapsed *= 2;
        }
        if self.term < term {
            self.term = term;
            self.time = start();
        } else if has_quorum {
            self.time += elapsed;
        }
        self.time = self.time.max(applied);
        self.at = self.at.max(now);
        u64::try_from(self.time.as_millis()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_clock_advances_only_while_this_node_leads_with_a_quorum() {
        let start = Instant::now();
        let mut reading = Reading {
            term: 0,
            time: Duration::ZERO,
            at: start,
        };
        let mut read = |after_ms, term, applied_ms, has_quorum| {
            let now = start + Duration::from_millis(after_ms);
            let continued = || Duration::from_millis(applied_ms);
            reading.advance(now, term, applied_ms, has_quorum, continued)
        };
        assert_eq!(read(100, 1, 5_000, true), 5_000);
        assert_eq!(read(300, 1, 5_000, true), 5_200);
        assert_eq!(read(400, 1, 5_000, false), 5_200);
        // An entry of the last leader was applied only now.
        assert_eq!(read(500, 1, 6_000, true), 6_000);
        assert_eq!(read(900, 1, 6_000, true), 6_400);
        // The process was suspended.
        assert_eq!(read(60_000, 1, 6_000, true), 6_900);
        // Another leader in between has seen fewer entries than this one remembers.
        assert_eq!(read(60_100, 3, 6_500, true), 6_500);
    }

    #[test]
    fn a_new_leader_advances_the_clock_by_its_time_as_follower_up_to_a_limit() {
        let ms = Duration::from_millis;
        assert_eq!(continued(5_000, ms(300)), ms(5_300));
        // Both nodes were suspended.
        assert_eq!(continued(5_000, ms(60_000)), ms(5_500));
    }
}

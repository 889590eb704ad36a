//! Decides when a relay takes messages, and how many.

use std::time::Duration;

use tokio::time::Instant;

use super::outbox::ERROR_PAUSE;

/// An idle relay asks for messages this often, in case its live query has missed one.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// The pause after no message was found. It doubles, up to [`ERROR_PAUSE`], until the live query has news: the cluster's clock can
/// lag behind this one.
const EMPTY_PAUSE: Duration = Duration::from_millis(10);

/// After this many failures in a row, the receiver seems to be down, and the relay pauses between its requests.
const FAILURES_BEFORE_PAUSE: u32 = 32;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// How long the relay takes fewer messages at once after a trap. A few large messages must not slow it down for ever.
const SMALL_BATCHES: Duration = Duration::from_secs(60);

/// The timing of a relay.
#[derive(Debug)]
pub(super) struct Pace {
    /// When a message is expected to be ready.
    expected: Instant,
    /// The end of the present pause.
    paused_until: Instant,
    empty_pause: Duration,
    /// The number of requests that have failed since the last success.
    failures: u32,
    /// The most messages to take at once, and the time until which that limit holds.
    limit: (usize, Instant),
}

impl Pace {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            expected: now,
            paused_until: now,
            empty_pause: EMPTY_PAUSE,
            failures: 0,
            limit: (usize::MAX, now),
        }
    }

    /// When to take messages next.
    pub(super) fn due(&self) -> Instant {
        self.expected.max(self.paused_until)
    }

    /// How many messages to take if there is room for `room` further requests.
    pub(super) fn batch(&self, room: usize, now: Instant) -> usize {
        match self.limit {
            (limit, until) if now < until => room.min(limit),
            _ => room,
        }
    }

    /// Records the time at which the live query expects a message, if there is one.
    pub(super) fn expect(&mut self, ready: Option<Instant>, now: Instant) {
        let latest = now + IDLE_INTERVAL;
        self.expected = ready.map_or(latest, |ready| ready.min(latest));
        self.empty_pause = EMPTY_PAUSE;
    }

    /// Records for requests that have ended whether each was successful.
    pub(super) fn after_requests(&mut self, outcomes: &[bool], now: Instant) {
        for &is_delivered in outcomes {
            self.failures = if is_delivered {
                0
            } else {
                self.failures.saturating_add(1)
            };
        }
        let pause = match self.failures / FAILURES_BEFORE_PAUSE {
            0 => Duration::ZERO,
            rounds => FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(rounds - 1)),
        };
        self.paused_until = now + pause.min(MAX_PAUSE);
        // An acknowledgement lets the next message of its key follow.
        self.expect(Some(now), now);
    }

    /// Records that no message was ready. `ready` is as in [`Self::expect`].
    pub(super) fn after_nothing(&mut self, ready: Option<Instant>, now: Instant) {
        let pause = self.empty_pause;
        self.expect(ready, now);
        (self.paused_until, self.empty_pause) = (now + pause, ERROR_PAUSE.min(pause * 2));
    }

    /// Records that the service has too little fuel or memory for `batch` messages, which must be more than one.
    pub(super) fn after_trap(&mut self, batch: usize, now: Instant) {
        self.limit = (batch / 2, now + SMALL_BATCHES);
    }

    /// Records any other error of the cluster.
    pub(super) fn after_error(&mut self, now: Instant) {
        self.paused_until = now + ERROR_PAUSE;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_halved_after_a_trap_and_grows_back() {
        let now = Instant::now();
        let mut pace = Pace::new(now);
        pace.after_trap(pace.batch(32, now), now);
        assert_eq!([pace.batch(32, now), pace.batch(3, now)], [16, 3]);
        assert_eq!(pace.batch(32, now + SMALL_BATCHES), 32);
    }

    #[test]
    fn failures_in_a_row_pause_the_relay_until_a_success() {
        let now = Instant::now();
        let mut pace = Pace::new(now);
        let mut pause_ms = |outcomes: &[bool]| {
            pace.after_requests(outcomes, now);
            (pace.due() - now).as_millis()
        };
        let outcomes = [
            &[false; 31][..],
            &[false],
            &[false; 32],
            &[false; 2_000],
            &[true],
        ];
        assert_eq!(outcomes.map(&mut pause_ms), [0, 100, 200, 5_000, 0]);
    }

    #[test]
    fn an_idle_relay_backs_off_exponentially_and_polls_at_least_every_idle_interval() {
        let now = Instant::now();
        let mut pace = Pace::new(now);
        let pauses_ms = [(); 9].map(|()| {
            pace.after_nothing(Some(now), now);
            (pace.due() - now).as_millis()
        });
        assert_eq!(pauses_ms, [10, 20, 40, 80, 160, 320, 640, 1_000, 1_000]);
        for ready in [None, Some(now + 100 * IDLE_INTERVAL)] {
            pace.expect(ready, now);
            assert_eq!(pace.due(), now + IDLE_INTERVAL);
        }
    }
}

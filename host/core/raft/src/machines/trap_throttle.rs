//! Throttles clients whose commands trap.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The longest time by which a trapped command delays the answers to later ones.
const MAX_DELAY: Duration = Duration::from_secs(1);

/// The delay of an answer, as a multiple of the time that the recovery took.
const FACTOR: u32 = 9;

/// Delays the response to a command that trapped. Clients that keep sending such commands then
/// leave nine tenths of the time to other clients, unless there are so many that the delays reach
/// their timeouts.
#[derive(Debug)]
pub(super) struct TrapThrottle {
    /// When the last delayed answer is sent.
    until: Mutex<Instant>,
}

impl TrapThrottle {
    pub(super) fn new() -> Self {
        Self {
            until: Mutex::new(Instant::now()),
        }
    }

    /// How long the answer has to wait, after a recovery that `took` this long. At most `limit`.
    pub(super) fn delay(&self, now: Instant, took: Duration, limit: Duration) -> Duration {
        let mut until = self.until.lock();
        let queued = until.saturating_duration_since(now);
        let delay = (queued + (took * FACTOR).min(MAX_DELAY)).min(limit);
        *until = (now + delay).max(*until);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_throttling_delay_of_a_client_accumulates_with_each_trap_up_to_a_limit() {
        let throttle = TrapThrottle::new();
        let now = Instant::now() + Duration::from_secs(9);
        let ms = Duration::from_millis;
        let limit = ms(2_500);
        assert_eq!(throttle.delay(now, ms(10), limit), ms(90));
        assert_eq!(throttle.delay(now, ms(10), limit), ms(180));
        assert_eq!(throttle.delay(now + ms(170), ms(5), limit), ms(55));
        assert_eq!(throttle.delay(now + ms(300), ms(9_000), limit), MAX_DELAY);
    }

    #[test]
    fn throttling_delay_beyond_the_wait_limit_is_not_carried_over_to_later_commands() {
        let throttle = TrapThrottle::new();
        let (now, limit) = (Instant::now(), MAX_DELAY / 2);
        for _ in 0..100 {
            assert_eq!(throttle.delay(now, MAX_DELAY, limit), limit);
        }
        assert_eq!(
            throttle.delay(now + limit, Duration::ZERO, limit),
            Duration::ZERO
        );
    }
}

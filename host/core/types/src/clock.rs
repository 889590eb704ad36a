//! The clocks of a cluster. Only this module reads the wall clock of the node: state machines see times
//! from the log.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::failpoint;

/// How far the clock is ahead with the failpoint `clock-ahead`.
const AN_HOUR_MS: u64 = 60 * 60 * 1_000;

/// The current time in milliseconds since 1970.
#[allow(
    clippy::disallowed_methods,
    reason = "the only place that reads the clock"
)]
pub fn now_ms() -> u64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let ahead_ms = if failpoint::is_armed("clock-ahead") {
        AN_HOUR_MS
    } else {
        0
    };
    u64::try_from(since.as_millis()).map_or(u64::MAX, |now_ms| now_ms + ahead_ms)
}

/// The clocks of a cluster at a log entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Time {
    /// The leader's wall clock, in ms since 1970.
    pub wall_ms: u64,
    /// Milliseconds for which the cluster was able to apply commands.
    pub steady_ms: u64,
}

impl Time {
    /// Advances both clocks to the time of a proposal. They never go back, even if the new leader's clocks
    /// are behind.
    pub fn advance(&mut self, proposed: Self) {
        self.wall_ms = self.wall_ms.max(proposed.wall_ms);
        self.steady_ms = self.steady_ms.max(proposed.steady_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clocks_never_go_back() {
        let at = |wall_ms, steady_ms| Time { wall_ms, steady_ms };
        let mut time = at(5, 7);
        time.advance(at(3, 8));
        assert_eq!(time, at(5, 8));
        time.advance(at(6, 1));
        assert_eq!(time, at(6, 8));
    }
}

//! Delays background flushes, so that the nodes of a cluster flush one after the other.
//!
//! All nodes reach a flush point at the same moment. A flush competes with the log for the disk, and a command needs the logs
//! of a majority. The delay ends early if the map falls behind.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

pub(super) const MAX_DELAY: Duration = Duration::from_secs(2);

/// The number of nodes that flush before this node. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Turn(Arc<AtomicU32>);

impl Turn {
    /// Sets the number of nodes that flush before this node.
    pub fn set(&self, earlier_nodes: u32) {
        self.0.store(earlier_nodes, Ordering::Relaxed);
    }
}

/// The timing of the previous flush of a map.
#[derive(Debug)]
pub(super) struct Previous {
    /// When the flush thread found the flush point.
    pub(super) due: Instant,
    pub(super) took: Duration,
}

impl Previous {
    /// How long a flush that is due at `now` waits for the earlier nodes. The delay leaves time for a flush that takes twice as
    /// long as the previous one, if the next flush point comes after the same interval.
    pub(super) fn delay(&self, turn: &Turn, now: Instant) -> Duration {
        let spare = (now - self.due).saturating_sub(self.took * 2);
        let of_earlier = self.took.saturating_mul(turn.0.load(Ordering::Relaxed));
        of_earlier.min(spare).min(MAX_DELAY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flushes_are_staggered_across_nodes_unless_the_delay_would_cause_a_backlog() {
        let delay_ms = |earlier_nodes, took_ms, interval_ms| {
            let (turn, due, took) = (
                Turn::default(),
                Instant::now(),
                Duration::from_millis(took_ms),
            );
            turn.set(earlier_nodes);
            Previous { due, took }
                .delay(&turn, due + Duration::from_millis(interval_ms))
                .as_millis()
        };
        assert_eq!(
            [0, 1, 2].map(|turn| delay_ms(turn, 300, 3_000)),
            [0, 300, 600]
        );
        assert_eq!(delay_ms(2, 300, 1_000), 400);
        assert_eq!(delay_ms(2, 300, 500), 0);
        assert_eq!(delay_ms(4, 5_000, 60_000), MAX_DELAY.as_millis());
    }
}

//! Counts how often a node's results differed again after it had taken a peer's state.

use std::time::{Duration, Instant};

use rkv_types::LogIndex;

/// The delay before each repair. After the last repair, the module is blamed: a nondeterministic
/// module would cause endless repairs.
const DELAYS: [Duration; 3] = [
    Duration::ZERO,
    Duration::from_secs(2),
    Duration::from_secs(8),
];

/// After this long without a difference the count starts again.
const RESET_AFTER: Duration = Duration::from_secs(3600);

/// Counts how often this node has diverged under one activation.
#[derive(Debug, Default)]
pub(super) struct DivergenceCount {
    /// The log index of the activation.
    since: Option<LogIndex>,
    /// The checkpoint at which the first difference was found.
    first: LogIndex,
    latest: Option<Instant>,
    count: usize,
}

impl DivergenceCount {
    /// Counts a divergence at a checkpoint. Returns the delay before the repair, or `None` if there
    /// have been too many repairs.
    pub(super) fn add(
        &mut self,
        since: Option<LogIndex>,
        index: LogIndex,
        now: Instant,
    ) -> Option<Duration> {
        let is_old = |latest| now.duration_since(latest) > RESET_AFTER;
        if self.since != since || self.latest.is_none_or(is_old) {
            *self = Self {
                since,
                first: index,
                ..Self::default()
            };
        }
        self.latest = Some(now);
        let delay = DELAYS.get(self.count).copied();
        self.count += 1;
        delay
    }

    /// The checkpoint at which the first difference was found.
    pub(super) fn first(&self) -> LogIndex {
        self.first
    }

    /// Whether the node has diverged more than once.
    pub(super) fn are_repeated(&self) -> bool {
        self.count > 1
    }

    /// The log index of the activation, if its module is to blame.
    pub(super) fn blamed(&self) -> Option<LogIndex> {
        self.since.filter(|_| self.count > DELAYS.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_divergence_backs_off_repairs_and_finally_blames_the_module() {
        let (mut differences, now) = (DivergenceCount::default(), Instant::now());
        for (nth, delay) in DELAYS.into_iter().enumerate() {
            assert_eq!(differences.blamed(), None);
            assert_eq!(differences.add(Some(3), 10 + nth as u64, now), Some(delay));
        }
        assert_eq!(differences.add(Some(3), 20, now), None);
        assert_eq!((differences.blamed(), differences.first()), (Some(3), 10));
    }

    #[test]
    fn the_divergence_count_resets_after_a_module_change_or_an_hour_without_divergence() {
        let (mut differences, now) = (DivergenceCount::default(), Instant::now());
        for _ in 0..4 {
            differences.add(Some(3), 10, now);
        }
        let later = now + RESET_AFTER + Duration::from_secs(1);
        assert!(differences.add(Some(3), 11, later).is_some());
        for _ in 0..4 {
            differences.add(Some(3), 12, later);
        }
        assert!(differences.add(Some(13), 14, later).is_some());
        assert_eq!((differences.blamed(), differences.first()), (None, 14));
    }
}

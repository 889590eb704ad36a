//! The first log index of a restored or recovered cluster.
//!
//! Event ids and fencing tokens are log indexes, so the new cluster must not use an index that the
//! old one has used. The old cluster may have continued after the backup or after the survivor's
//! last entry, and nobody knows how far. So the new log starts far above the last known index.

use rkv_types::LogIndex;

/// More entries than a cluster commits in a millisecond.
const ENTRIES_PER_MS: u64 = 1_000;

/// Minimum distance, in case the clocks are wrong: a year of writes at 30,000 per second.
const MIN_DISTANCE: u64 = 1_000_000_000_000;

/// Ten years. If more time seems to have passed, a clock was not set.
const MAX_ELAPSED_MS: u64 = 10 * 365 * 24 * 3_600_000;

/// An index that a cluster cannot have reached by `now_ms` if it was at `last` at `written_ms`.
/// Both times are wall clocks in ms since 1970, possibly of different machines.
pub(super) fn first_index_after(last: LogIndex, written_ms: u64, now_ms: u64) -> LogIndex {
    let elapsed_ms = now_ms.saturating_sub(written_ms).min(MAX_ELAPSED_MS);
    last.saturating_add(MIN_DISTANCE + elapsed_ms * ENTRIES_PER_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 24 * 3_600_000;

    #[test]
    fn the_index_gap_after_a_restore_grows_with_the_time_since_the_last_entry() {
        let at = |now_ms| first_index_after(500, DAY_MS, now_ms);
        assert_eq!(at(DAY_MS), 500 + MIN_DISTANCE);
        assert_eq!(at(DAY_MS + 1), at(DAY_MS) + ENTRIES_PER_MS);
        assert_eq!(at(3 * DAY_MS) - at(DAY_MS), 2 * DAY_MS * ENTRIES_PER_MS);
    }

    #[test]
    fn the_index_gap_after_a_restore_stays_bounded_with_a_wrong_clock() {
        let behind = first_index_after(500, 3 * DAY_MS, DAY_MS);
        assert_eq!(behind, 500 + MIN_DISTANCE);
        assert_eq!(
            first_index_after(500, 0, u64::MAX),
            500 + MIN_DISTANCE + MAX_ELAPSED_MS * ENTRIES_PER_MS
        );
        assert_eq!(first_index_after(u64::MAX - 1, 0, 0), u64::MAX);
    }

    /// JSON clients read numbers as doubles, which are exact up to 2^53.
    #[test]
    fn the_log_index_stays_below_2_to_the_53_after_fifty_years_of_weekly_restores() {
        let mut index = 0;
        let mut now_ms = 1_800_000_000_000;
        for _ in 0..50 * 52 {
            now_ms += 7 * DAY_MS;
            index = first_index_after(index, now_ms - 7 * DAY_MS, now_ms);
        }
        assert!(index < 1 << 53, "{index}");
    }
}

//! The rule by which a leader hands over, and the measurements that it uses. Knows neither clocks nor connections.

use std::collections::VecDeque;
use std::time::Duration;

use rkv_types::{LogIndex, NodeId};
use tokio::time::Instant;

/// A successor must be this many times faster. Disks that are all slow, or that stall together, differ by less.
const ADVANTAGE: u32 = 4;

/// The number of samples of which a [`Peak`] is the largest.
const PEAK_SAMPLES: usize = 20;

/// How long a write would wait with a certain node as the leader. The write needs the node's `own` disk, and a majority of
/// the voters. `others` has the wait for each other voter: for its disk, and for requests in both directions.
pub(super) fn delay(own: Duration, others: impl IntoIterator<Item = Duration>) -> Duration {
    let mut others: Vec<Duration> = others.into_iter().collect();
    others.sort_unstable();
    let needed = others.len().div_ceil(2);
    others[..needed]
        .last()
        .map_or(own, |slowest| own.max(*slowest))
}

/// The voter that should lead instead of a node whose [`delay`] is `own`, if that exceeds `limit`. `others` has the recent
/// delay of each other voter, the preferred voter first.
pub(super) fn successor(
    own: Duration,
    limit: Duration,
    others: &[(NodeId, Duration)],
) -> Option<NodeId> {
    let is_much_faster =
        |(_, delay): &&(NodeId, Duration)| own > limit && *delay * ADVANTAGE <= own;
    // Delays below the limit's share count as equal, because they are mostly noise.
    let rank = |(_, delay): &&(NodeId, Duration)| (*delay).max(limit / ADVANTAGE);
    others
        .iter()
        .filter(is_much_faster)
        .min_by_key(rank)
        .map(|(id, _)| *id)
}

/// The largest of the latest samples. A slow disk is idle or has just begun a write half of the time.
#[derive(Debug, Default)]
pub(super) struct Peak(VecDeque<Duration>);

impl Peak {
    /// Adds a sample, and returns the peak.
    pub(super) fn note(&mut self, sample: Duration) -> Duration {
        self.0.truncate(PEAK_SAMPLES - 1);
        self.0.push_front(sample);
        self.0.iter().copied().max().unwrap_or_default()
    }
}

/// Measures for how long a position in the log has not moved, although it is behind its goal.
#[derive(Debug, Default)]
pub(super) struct Stall(Option<(Option<LogIndex>, Instant)>);

impl Stall {
    /// Adds a sample, and returns the duration of the stall.
    pub(super) fn note(
        &mut self,
        position: Option<LogIndex>,
        goal: Option<LogIndex>,
        now: Instant,
    ) -> Duration {
        let same = self.0.filter(|(before, _)| *before == position);
        self.0 = (position < goal).then(|| same.unwrap_or((position, now)));
        self.0.map_or(Duration::ZERO, |(_, since)| now - since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = ms(1_000);

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// The successor of node 1, given each node's disk, and the pairs of nodes that have not reached each other for 3 s.
    fn successor_of_first(disks: &[u64], cut: &[(NodeId, NodeId)]) -> Option<NodeId> {
        let ids = || 1..=disks.len() as NodeId;
        let disk = |id: NodeId| ms(disks[id as usize - 1]);
        let delay_of = |id: NodeId| {
            let wait = |other| match cut.contains(&(id, other)) || cut.contains(&(other, id)) {
                true => ms(3_000),
                false => disk(other),
            };
            delay(disk(id), ids().filter(|other| *other != id).map(wait))
        };
        let others: Vec<_> = ids().skip(1).map(|id| (id, delay_of(id))).collect();
        successor(delay_of(1), LIMIT, &others)
    }

    #[test]
    fn a_leader_hands_over_if_its_disk_stalls_or_no_majority_reaches_it() {
        assert_eq!(successor_of_first(&[3_000, 5, 2], &[]), Some(2));
        assert_eq!(successor_of_first(&[3_000, 600, 2, 2, 2], &[]), Some(3));
        assert_eq!(successor_of_first(&[0, 0, 0], &[(2, 1), (3, 1)]), Some(2));
        assert_eq!(
            successor_of_first(&[0, 0, 0, 0, 0], &[(2, 1), (3, 1), (4, 1)]),
            Some(2)
        );
    }

    #[test]
    fn a_leader_with_a_working_majority_keeps_the_leadership() {
        assert_eq!(successor_of_first(&[900, 0, 0], &[]), None);
        assert_eq!(successor_of_first(&[0, 3_000, 0], &[]), None);
        assert_eq!(successor_of_first(&[0, 0, 0], &[(2, 1)]), None);
        assert_eq!(
            successor_of_first(&[0, 0, 0, 0, 0], &[(2, 1), (3, 1)]),
            None
        );
    }

    #[test]
    fn a_leader_stays_if_no_other_voter_would_do_much_better() {
        assert_eq!(successor_of_first(&[3_000, 1_000, 1_000], &[]), None);
        assert_eq!(successor_of_first(&[0, 3_000, 3_000], &[]), None);
        // Each majority includes the slow disk.
        assert_eq!(successor_of_first(&[3_000, 0, 0], &[(2, 3)]), None);
        assert_eq!(successor_of_first(&[3_000, 0], &[]), None);
        assert_eq!(successor_of_first(&[3_000], &[]), None);
    }

    #[test]
    fn a_peak_value_expires_after_a_fixed_number_of_samples() {
        let mut peak = Peak::default();
        peak.note(ms(7));
        let later: Vec<Duration> = (0..PEAK_SAMPLES).map(|_| peak.note(ms(1))).collect();
        assert_eq!(later[PEAK_SAMPLES - 2..], [ms(7), ms(1)]);
    }

    #[test]
    fn stall_time_starts_when_work_is_pending_and_resets_on_any_progress() {
        let (mut stall, start) = (Stall::default(), Instant::now());
        for (at, position, goal, expected) in [
            (0, 5, 5, 0),
            (10, 5, 6, 0),
            (30, 5, 9, 20),
            (40, 6, 9, 0),
            (45, 6, 9, 5),
            (50, 9, 9, 0),
        ] {
            assert_eq!(
                stall.note(Some(position), Some(goal), start + ms(at)),
                ms(expected)
            );
        }
    }
}

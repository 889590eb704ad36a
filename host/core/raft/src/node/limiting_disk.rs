//! Finds the disk that limits a cluster: the fullest disk of the majority with the most room.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rkv_types::NodeId;

use super::disk::Disk;

/// How long a voter that does not answer is expected back, as after a restart.
const GRACE: Duration = Duration::from_secs(60);

/// `disks` are those of the voters that answered. `expected` other voters are assumed to have room.
pub(super) fn limiting_disk(mut disks: Vec<Disk>, voters: usize, expected: usize) -> Option<Disk> {
    disks.sort_by_key(|disk| std::cmp::Reverse(disk.room));
    disks.truncate((voters / 2 + 1).saturating_sub(expected).max(1));
    disks.pop()
}

/// Since when each voter has not reported its disk.
#[derive(Debug, Default)]
pub(super) struct Silences(BTreeMap<NodeId, Instant>);

impl Silences {
    /// Notes that exactly these voters are `silent`. Returns how many of them are expected back.
    pub(super) fn expected(&mut self, silent: &[NodeId], now: Instant) -> usize {
        let since = |id: &NodeId| (*id, self.0.get(id).copied().unwrap_or(now));
        self.0 = silent.iter().map(since).collect();
        self.0.values().filter(|at| now - **at < GRACE).count()
    }
}

#[cfg(test)]
mod tests {
    use rkv_machine::Space;

    use super::*;

    #[test]
    fn state_growth_is_limited_by_the_fullest_disk_in_the_majority_with_the_most_free_space() {
        let room = |rooms: &[i64], voters, expected| {
            let (id, space) = (1, Space::UNLIMITED);
            let disks = rooms.iter().map(|&room| Disk {
                id,
                space,
                room,
                rollback_bytes: 0,
            });
            let limiting = limiting_disk(disks.collect(), voters, expected);
            limiting.unwrap().room
        };
        assert_eq!(room(&[-9, 40, 30], 3, 0), 30);
        assert_eq!(room(&[-9, -1, 40], 3, 0), -1);
        assert_eq!(room(&[-9, 40], 3, 0), -9, "the third does not answer");
        assert_eq!(room(&[-9], 1, 0), -9);
        assert_eq!(room(&[40], 3, 0), 40, "nobody else answers");
        assert_eq!(room(&[-9, 40, 30], 4, 1), 30, "the fourth restarts");
        assert_eq!(room(&[-9, -1, 40], 4, 1), -1, "the fourth is not enough");
        assert_eq!(room(&[-9], 3, 2), -9);
    }

    #[test]
    fn an_unresponsive_voter_is_expected_to_return_only_during_the_grace_period() {
        let (mut silences, start) = (Silences::default(), Instant::now());
        assert_eq!(silences.expected(&[2], start), 1);
        assert_eq!(silences.expected(&[2, 3], start + GRACE / 2), 2);
        assert_eq!(silences.expected(&[2, 3], start + GRACE), 1);
        assert_eq!(silences.expected(&[], start + GRACE), 0);
        assert_eq!(silences.expected(&[2], start + GRACE), 1);
    }
}

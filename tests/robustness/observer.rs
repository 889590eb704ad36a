//! Checks the guarantees of Raft with the statistics that nodes report.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use reqwest::Method;
use rkv_tests::views::Stats;
use rkv_tests::{Client, Cluster};
use tokio::time::{sleep, timeout};

use crate::run::Run;

/// Interval between two checks.
const INTERVAL: Duration = Duration::from_millis(100);

/// Timeout of a request. Nodes that are paused or gone are skipped.
const STATS_TIMEOUT: Duration = Duration::from_millis(500);

/// The statistics of a node, if it answers.
pub(crate) async fn stats(node: &Client) -> Option<Stats> {
    let answer = timeout(STATS_TIMEOUT, node.try_send(Method::GET, "/stats", "")).await;
    let answer = answer.ok()?.ok()?;
    // A node that starts may not know its users yet.
    (answer.status != 503).then(|| answer.expect(200).json())
}

/// Checks all members until the run is over.
pub(crate) async fn observe(run: Arc<Run>) {
    let mut invariants = Invariants::default();
    let mut restores = run.restores();
    while !run.is_over() {
        let members = run.members();
        if restores != run.restores() {
            restores = run.restores();
            invariants = Invariants::default();
        }
        let mut all_stats = Vec::new();
        for (id, address) in members {
            let start = run.starts(id);
            let Some(stats) = stats(&run.users.root.at(address)).await else {
                continue;
            };
            // Ignore answers from before a restart.
            if run.starts(id) == start
                && run.restores() == restores
                && let Err(broken) = invariants.check(start, &stats)
            {
                run.violation(broken);
                return;
            }
            all_stats.push(stats);
        }
        run.check_repairs(&all_stats);
        sleep(INTERVAL).await;
    }
}

/// Checks for repairs once more at the end, because a repair could have made the final checks pass.
pub(crate) async fn observe_last(run: &Run, cluster: &mut Cluster) {
    let mut all_stats = Vec::new();
    for id in cluster.running() {
        all_stats.extend(stats(&cluster.client(id)).await);
    }
    run.check_repairs(&all_stats);
}

/// Number of digests to keep. Nodes that lag behind further are compared at the end of the run.
const MAX_DIGESTS: usize = 100_000;

/// The last values of each node, the leader of each term, and the digest of each machine at each entry.
#[derive(Debug, Default)]
struct Invariants {
    leaders: BTreeMap<u64, u64>,
    nodes: BTreeMap<u64, Seen>,
    digests: BTreeMap<(u64, String), String>,
}

#[derive(Debug, Clone, Copy)]
struct Seen {
    start: u64,
    term: u64,
    committed: Option<u64>,
    applied: Option<u64>,
}

impl Invariants {
    fn check(&mut self, start: u64, stats: &Stats) -> Result<(), String> {
        let (id, term) = (stats.id, stats.term);
        if stats.state == "Leader" {
            let leader = *self.leaders.entry(term).or_insert(id);
            if leader != id {
                return Err(format!("nodes {leader} and {id} both lead in term {term}"));
            }
        }
        self.check_state(stats)?;
        let now = Seen {
            start,
            term,
            committed: stats.committed_index,
            applied: stats.applied_index,
        };
        let before = match self.nodes.entry(id) {
            Entry::Vacant(entry) => *entry.insert(now),
            Entry::Occupied(mut entry) => entry.insert(now),
        };
        // A term is saved before it is used, so it never decreases. After a restart, a node may
        // have to learn the committed and applied index again.
        let restarted = before.start != start;
        let went_back = [
            ("term", Some(before.term) > Some(term)),
            (
                "committed index",
                !restarted && before.committed > now.committed,
            ),
            ("applied index", !restarted && before.applied > now.applied),
        ];
        for (what, went_back) in went_back {
            if went_back {
                return Err(format!(
                    "the {what} of node {id} went back: {before:?}, then {now:?}"
                ));
            }
        }
        Ok(())
    }

    /// Nodes that have applied the same entries must have the same digest, for each state machine.
    fn check_state(&mut self, stats: &Stats) -> Result<(), String> {
        for (name, machine) in stats.all_machines() {
            // Whether a quarantine has a cause is decided in `repairs`.
            let (Some(mark), None) = (&machine.digest, &machine.quarantine) else {
                continue;
            };
            let known = self.digests.entry((mark.index, name.to_owned()));
            let known = known.or_insert_with(|| mark.digest.clone());
            if *known != mark.digest {
                return Err(format!(
                    "at entry {} {name} has the digest {} on node {}, and {known} on another node",
                    mark.index, mark.digest, stats.id
                ));
            }
            if self.digests.len() > MAX_DIGESTS {
                self.digests.pop_first();
            }
        }
        Ok(())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use rkv_tests::views::{FsmStats, Mark};

    use super::*;

    pub(crate) fn stats(id: u64, state: &str, term: u64, index: u64) -> Stats {
        Stats {
            version: String::new(),
            log_version: 1,
            newest_log_version: 1,
            id,
            state: state.to_owned(),
            term,
            leader: None,
            last_log_index: None,
            committed_index: Some(index),
            applied_index: Some(index),
            snapshot_index: None,
            purged_index: None,
            voters: Vec::new(),
            learners: Vec::new(),
            fsm: FsmStats {
                memory_bytes: 0,
                digest: None,
                state_digest: None,
                quarantine: None,
                repairs: 0,
                traps: 0,
                snapshots: Vec::new(),
            },
            machines: BTreeMap::new(),
        }
    }

    #[test]
    fn digests_are_compared_across_nodes_per_state_machine() {
        let marked = |id, name: &str, digest: &str| {
            let mut stats = stats(id, "Follower", 1, 9);
            let mut machine = stats.fsm.clone();
            let digest = digest.to_owned();
            machine.digest = Some(Mark { index: 5, digest });
            stats.machines.insert(name.to_owned(), machine);
            stats
        };
        let mut invariants = Invariants::default();
        assert_eq!(invariants.check(1, &marked(1, "jobs", "a")), Ok(()));
        assert_eq!(invariants.check(1, &marked(2, "books", "b")), Ok(()));
        let broken = invariants.check(1, &marked(3, "jobs", "b"));
        assert!(broken.is_err_and(|broken| broken.contains("jobs")));
    }

    #[test]
    fn different_digests_at_one_entry_are_found() {
        let marked = |id, index, digest: &str| {
            let digest = digest.to_owned();
            let mut stats = stats(id, "Follower", 1, 9);
            stats.fsm.digest = Some(Mark { index, digest });
            stats
        };
        let mut invariants = Invariants::default();
        assert_eq!(invariants.check(1, &marked(1, 5, "a")), Ok(()));
        assert_eq!(invariants.check(1, &marked(2, 6, "b")), Ok(()));
        assert_eq!(invariants.check(1, &marked(3, 5, "a")), Ok(()));
        let broken = invariants.check(1, &marked(2, 5, "b"));
        assert!(broken.is_err_and(|broken| broken.contains("entry 5")));
    }

    #[test]
    fn two_leaders_in_one_term_are_found() {
        let mut invariants = Invariants::default();
        assert_eq!(invariants.check(1, &stats(1, "Leader", 5, 1)), Ok(()));
        assert_eq!(invariants.check(1, &stats(2, "Leader", 6, 1)), Ok(()));
        let broken = invariants.check(1, &stats(3, "Leader", 5, 1));
        assert_eq!(broken, Err("nodes 1 and 3 both lead in term 5".to_owned()));
    }

    #[test]
    fn a_term_must_never_decrease_and_a_commit_index_may_only_after_a_restart() {
        let mut invariants = Invariants::default();
        assert_eq!(invariants.check(1, &stats(1, "Follower", 5, 9)), Ok(()));
        assert_eq!(invariants.check(2, &stats(1, "Follower", 5, 7)), Ok(()));
        let broken = invariants.check(2, &stats(1, "Follower", 5, 6));
        assert!(broken.is_err_and(|broken| broken.contains("committed index")));
        let broken = invariants.check(3, &stats(1, "Follower", 4, 9));
        assert!(broken.is_err_and(|broken| broken.contains("term")));
    }
}

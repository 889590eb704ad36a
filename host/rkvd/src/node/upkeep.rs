//! Background tasks of a node: they follow changes of the cluster, take snapshots, and delete unused maps.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::time::timeout;

use rkv_machine::FsmHandle;
use rkv_raft::{Consensus, Leadership};
use rkv_storage::PurgeFloor;
use rkv_types::config::SnapshotPolicy;
use rkv_types::{LogIndex, NodeId};
use rkv_wire::StoredMembership;

/// Interval of the checks of the cluster and of the log.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Interval of the looks for unused maps.
const MAPS_INTERVAL: Duration = Duration::from_secs(2);

/// Snapshots only name maps, and are small. The log grows to this share of the maps all the same, so that a node that was
/// away for a while needs no copy of them.
const MAP_SHARE: u64 = 4;
const MAX_BYTES_FOR_MAPS: u64 = 256 << 20;

/// The log holds up to four times the size at which a snapshot is due, and its file never shrinks.
const DISK_SHARE: u64 = 16;

/// A map of this size is filled in a moment, and so is one that has had this many entries.
const QUICK_BYTES: u64 = 4 << 20;
const QUICK_ENTRIES: u64 = 10_000;

/// Updates the addresses of peers from the membership, and logs changes of the leader and the
/// members.
pub(super) async fn follow_cluster(consensus: Arc<Consensus>) {
    // The other metrics change with every write.
    let mut metrics = consensus.node.raft.server_metrics();
    let mut followed = None;
    let mut leader = None;
    let mut leadership = None;
    loop {
        // With a timeout, because no metric changes if the leader stops responding.
        if let Ok(Err(_)) = timeout(CHECK_INTERVAL, metrics.changed()).await {
            return;
        }
        let now = consensus.node.view().leadership();
        log_leadership(consensus.node.local.id, leadership, now);
        leadership = now;
        let (current, membership) = {
            let metrics = metrics.borrow_watched();
            (metrics.current_leader, metrics.membership_config.clone())
        };
        if current.is_some() && current != leader {
            leader = current;
            consensus.node.recorder.leader_changes.inc();
        }
        if followed.as_ref() != Some(membership.log_id()) {
            followed = Some(*membership.log_id());
            log_members(&membership);
            for (id, node) in membership.nodes() {
                consensus.node.network.set_address(*id, node);
            }
        }
    }
}

fn log_leadership(own: NodeId, before: Option<Leadership>, now: Option<Leadership>) {
    if before == now {
        return;
    }
    let leads = |leadership: Option<Leadership>| leadership.is_some_and(|it| it.leader == own);
    if let Some(Leadership { leader, term }) = before {
        if leader == own && !leads(now) {
            tracing::info!(term, "this node has stepped down");
        } else if now.is_none() {
            tracing::info!(leader, term, "the leader is lost");
        }
    }
    match now {
        Some(Leadership { term, .. }) if leads(now) => {
            tracing::info!(term, "this node has become the leader");
        }
        Some(Leadership { leader, term }) => tracing::info!(leader, term, "another node leads"),
        None => {}
    }
}

fn log_members(membership: &StoredMembership) {
    let Some(id) = membership.log_id() else {
        return;
    };
    let voters: Vec<NodeId> = membership.voter_ids().collect();
    let learners: Vec<NodeId> = membership.membership().learner_ids().collect();
    tracing::info!(
        index = id.index,
        ?voters,
        ?learners,
        "the members of the cluster"
    );
}

/// Takes snapshots. If one is due, the leader proposes a checkpoint, at which every node takes a
/// snapshot. If the log of a node grows to twice the limit all the same, the node takes one alone.
pub(super) async fn take_snapshots(consensus: Arc<Consensus>, mut policy: SnapshotPolicy) {
    if let Ok(disk) = consensus.node.machines.maps().space() {
        policy.bytes = policy.bytes.min(disk.total / DISK_SHARE);
    }
    let mut metrics = consensus.node.raft.metrics();
    let mut due = consensus.node.machines.snapshots_due();
    // The checkpoint may have been applied while the node started.
    due.mark_changed();
    let mut kept = None;
    let mut tried = None;
    // With a timeout: a machine applies an activation after the metrics have changed.
    while !matches!(timeout(CHECK_INTERVAL, metrics.changed()).await, Ok(Err(_))) {
        let (applied, snapshot) = {
            let metrics = metrics.borrow_watched();
            let index = |id: &Option<rkv_wire::LogId>| id.as_ref().map(|id| id.index);
            (index(&metrics.last_applied), index(&metrics.snapshot))
        };
        let is_newer = kept != snapshot;
        if is_newer {
            // The log is kept from the older of two snapshots, in case the newer one gets damaged.
            let floor = consensus.node.snapshots.purge_floor();
            if let Err(error) = consensus.node.log.set_purge_floor(floor) {
                tracing::warn!(%error, "cannot purge the log");
            }
            kept = snapshot;
            if let Some(upto) = excess(&consensus, policy.bytes)
                && consensus.node.raft.trigger().purge_log(upto).await.is_err()
            {
                return;
            }
        }
        let covered = snapshot.max(tried);
        let growth = Growth::of(&consensus, applied, covered);
        // With a snapshot after the activation of a module, a restart need not repeat the
        // activation.
        let machines = consensus.node.machines.all();
        let switched = machines
            .iter()
            .any(|fsm| fsm.view().last_switch() > covered);
        // An activation that has failed leaves them held. The checkpoint waits for one that is under way.
        let is_held = consensus.node.machines.holds_snapshots();
        let is_copying = consensus.node.network.copies.tidy_up();
        let is_due = |growth: Growth| growth.is_due(&policy) && !is_copying;
        // A removal is meant to free the disk, and without room no writes make a snapshot due. One snapshot at a time,
        // until both that had the machine are replaced.
        let frees_disk =
            !is_copying && snapshot >= tried && consensus.node.machines.keeps_removed();
        let is_leader = consensus.node.view().is_leader();
        if is_leader && (switched || is_held || frees_disk || is_due(growth)) {
            tried = applied;
            if let Err(error) = consensus.main.checkpoints.propose(true).await {
                tracing::debug!(%error, "cannot propose a checkpoint");
            }
        }
        // openraft ignores a request while it writes another snapshot, so it is repeated after
        // that.
        let is_missing = due.has_changed().unwrap_or(false) || is_newer;
        let is_asked = is_missing && *due.borrow_and_update() > snapshot;
        let is_slow_to_start =
            !is_copying && machines.iter().any(|fsm| growth.delays_start_of(fsm));
        // A follower that was away, or slow, takes one snapshot for both of the leader's checkpoints.
        let frees_late = frees_disk && !is_leader && growth.entries > 0;
        if is_asked || is_due(growth.half()) || is_slow_to_start || frees_late {
            if consensus.node.raft.trigger().snapshot().await.is_err() {
                return;
            }
            // One that was asked for is of its checkpoint, which may be much earlier.
            if !is_asked {
                tried = applied;
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Frees the disk of the maps of removed machines and of replaced states.
pub(super) async fn delete_unused_maps(consensus: Arc<Consensus>) {
    loop {
        tokio::time::sleep(MAPS_INTERVAL).await;
        let machines = consensus.node.machines.clone();
        // Fails only if the node stops.
        let _ = tokio::task::spawn_blocking(move || machines.delete_unused_maps()).await;
    }
}

/// The index of the older snapshot, if the log before it has more than `max_bytes`. openraft keeps a number of entries
/// for followers, however large they are.
fn excess(consensus: &Consensus, max_bytes: u64) -> Option<LogIndex> {
    let PurgeFloor::Upto(older) = consensus.node.snapshots.purge_floor() else {
        return None;
    };
    let after = |index| consensus.node.log.bytes_after(index).ok();
    (after(None)?.saturating_sub(after(Some(older.index))?) > max_bytes).then_some(older.index)
}

/// The size of the log since the newest snapshot, and the size of that snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Growth {
    entries: u64,
    bytes: u64,
    /// 0 if there is none. With maps, at least their share.
    snapshot_bytes: u64,
}

impl Growth {
    /// The log between the indexes `covered` and `applied`.
    fn of(consensus: &Consensus, applied: Option<LogIndex>, covered: Option<LogIndex>) -> Self {
        let next = |index: Option<LogIndex>| index.map_or(0, |index| index + 1);
        let entries = next(applied).saturating_sub(next(covered));
        let bytes = match consensus.node.log.bytes_after(covered) {
            Ok(bytes) if entries > 0 => bytes,
            Ok(_) => 0,
            Err(error) => {
                tracing::warn!(%error, "cannot determine the size of the log");
                0
            }
        };
        let sizes = consensus.node.snapshots.sizes();
        let machines = consensus.node.machines.all().into_iter();
        let maps = machines.filter_map(|fsm| Some(fsm.view().usage.map?.used_bytes));
        let for_maps = (maps.sum::<u64>() / MAP_SHARE).min(MAX_BYTES_FOR_MAPS);
        Self {
            entries,
            bytes,
            snapshot_bytes: sizes.last().copied().unwrap_or_default().max(for_maps),
        }
    }

    /// Whether a machine has a map that a start would have to fill anew, and that would take a while.
    fn delays_start_of(self, fsm: &FsmHandle) -> bool {
        let is_large = fsm.view().room().0 >= QUICK_BYTES || self.entries >= QUICK_ENTRIES;
        self.entries > 0 && is_large && fsm.awaits_snapshot()
    }

    fn is_due(self, policy: &SnapshotPolicy) -> bool {
        let enough = policy.bytes.max(self.snapshot_bytes);
        self.entries >= policy.entries || self.bytes >= enough
    }

    /// Half the growth, which is due when the log has twice the size.
    fn half(self) -> Self {
        Self {
            entries: self.entries / 2,
            bytes: self.bytes / 2,
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const POLICY: SnapshotPolicy = SnapshotPolicy {
        entries: 1_000_000,
        bytes: 64 * MIB,
        keep_entries: 0,
    };

    fn growth(entries: u64, mebibytes: u64, snapshot_mebibytes: u64) -> Growth {
        Growth {
            entries,
            bytes: mebibytes * MIB,
            snapshot_bytes: snapshot_mebibytes * MIB,
        }
    }

    #[test]
    fn a_snapshot_is_due_when_the_log_has_outgrown_the_last_one() {
        assert!(!growth(500_000, 699, 700).is_due(&POLICY));
        assert!(growth(500_000, 700, 700).is_due(&POLICY));
    }

    #[test]
    fn for_a_small_state_the_minimum_size_counts() {
        assert!(!growth(63, 63, 1).is_due(&POLICY));
        assert!(growth(64, 64, 1).is_due(&POLICY));
        assert!(growth(64, 64, 0).is_due(&POLICY), "without any snapshot");
    }

    #[test]
    fn for_a_large_state_the_number_of_entries_counts() {
        assert!(!growth(999_999, 100, 4_000).is_due(&POLICY));
        assert!(growth(1_000_000, 100, 4_000).is_due(&POLICY));
    }

    #[test]
    fn nothing_is_due_without_a_new_entry() {
        assert!(!growth(0, 0, 0).is_due(&POLICY));
    }

    #[test]
    fn half_the_growth_is_due_at_twice_the_size() {
        assert!(!growth(1, 1_399, 700).half().is_due(&POLICY));
        assert!(growth(1, 1_400, 700).half().is_due(&POLICY));
        assert!(!growth(1_999_999, 100, 700).half().is_due(&POLICY));
        assert!(growth(2_000_000, 100, 700).half().is_due(&POLICY));
    }
}

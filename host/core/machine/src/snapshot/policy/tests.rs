use super::*;

const MIB: u64 = 1 << 20;

const NOTHING: Actions = Actions {
    purge: None,
    checkpoint: false,
    snapshot: false,
};

const CHECKPOINT: Actions = Actions {
    checkpoint: true,
    ..NOTHING
};

const SNAPSHOT: Actions = Actions {
    snapshot: true,
    ..NOTHING
};

/// The default settings.
fn policy() -> Policy {
    let settings = SnapshotPolicy {
        entries: 1_000_000,
        bytes: 64 * MIB,
        keep_entries: 0,
    };
    Policy::new(&settings)
}

/// A leader with two snapshots, and a log that has grown since the newer one.
fn leader(entries: u64, new_mib: u64, snapshot_mib: u64) -> Observed {
    Observed {
        is_leader: true,
        applied: Some(20 + entries),
        snapshot: Some(20),
        older: Some(10),
        log_bytes: new_mib * MIB,
        bytes_after_older: new_mib * MIB,
        new_bytes: new_mib * MIB,
        log_room: u64::MAX,
        interval: 256 * MIB,
        snapshot_bytes: snapshot_mib * MIB,
        ..Observed::default()
    }
}

fn follower(entries: u64, new_mib: u64, snapshot_mib: u64) -> Observed {
    Observed {
        is_leader: false,
        ..leader(entries, new_mib, snapshot_mib)
    }
}

fn changed(mut node: Observed, change: fn(&mut Observed)) -> Observed {
    change(&mut node);
    node
}

#[test]
fn the_policy_chooses_the_expected_checkpoint_snapshot_or_purge_for_each_node_state() {
    let (idle, busy) = (leader(0, 0, 1), leader(9, 64, 1));
    let purge = Actions {
        purge: Some(10),
        ..NOTHING
    };
    #[rustfmt::skip]
    let table = [
        ("no entry", changed(idle, |node| node.new_bytes = u64::MAX), NOTHING),
        ("below the minimum", leader(9, 63, 1), NOTHING),
        ("the minimum", busy, CHECKPOINT),
        ("below a large snapshot", leader(9, 699, 700), NOTHING),
        ("a large snapshot", leader(9, 700, 700), CHECKPOINT),
        ("too few entries", leader(999_999, 100, 4_000), NOTHING),
        ("enough entries", leader(1_000_000, 100, 4_000), CHECKPOINT),
        ("below the share of the maps", changed(busy, |node| node.map_bytes = 260 * MIB), NOTHING),
        ("a peer needs the log", changed(busy, |node| node.is_sending = true), NOTHING),
        ("a switch", changed(leader(1, 0, 1), |node| node.last_switch = Some(21)), CHECKPOINT),
        ("a covered switch", changed(idle, |node| node.last_switch = Some(20)), NOTHING),
        ("a hold", changed(idle, |node| node.is_pinned = true), CHECKPOINT),
        ("a removed machine", changed(idle, |node| node.keeps_removed = true), CHECKPOINT),
        ("a follower waits", follower(9, 1_399, 700), NOTHING),
        ("a follower at twice the size", follower(9, 1_400, 700), SNAPSHOT),
        ("a follower at twice the entries", follower(2_000_000, 1, 700), SNAPSHOT),
        ("a checkpoint", changed(follower(1, 0, 1), |node| node.requested = Some(21)), SNAPSHOT),
        ("a missed removal", changed(follower(1, 0, 1), |node| node.keeps_removed = true), SNAPSHOT),
        ("a small new map", changed(follower(1, 0, 1), |node| node.refill_bytes = Some(MIB)), NOTHING),
        ("a large new map", changed(follower(1, 0, 1), |node| node.refill_bytes = Some(4 * MIB)), SNAPSHOT),
        ("few entries for followers", changed(idle, |node| node.log_bytes = 64 * MIB), NOTHING),
        ("large entries for followers", changed(idle, |node| node.log_bytes = 65 * MIB), purge),
    ];
    for (reason, node, expected) in table {
        assert_eq!(policy().decide(&node).0, expected, "{reason}");
    }
}

#[test]
fn a_small_disk_lowers_the_log_size_that_triggers_a_checkpoint() {
    let small = |new_mib| changed(leader(9, new_mib, 1), |node| node.interval = 8 * MIB);
    assert_eq!(policy().decide(&small(7)).0, NOTHING);
    assert_eq!(policy().decide(&small(8)).0, CHECKPOINT);
}

#[test]
fn a_requested_snapshot_is_retried_only_after_another_snapshot_has_finished() {
    let node = changed(follower(9, 0, 1), |node| node.requested = Some(25));
    let (first, policy) = policy().decide(&node);
    let (second, policy) = policy.decide(&node);
    let (third, _) = policy.decide(&changed(node, |node| node.snapshot = Some(22)));
    assert_eq!([first, second, third], [SNAPSHOT, NOTHING, SNAPSHOT]);
}

/// Nothing is written while the log is full, so nothing else would ever free it.
#[test]
fn a_full_log_triggers_checkpoint_retries_and_a_purge_without_new_entries() {
    let full = Observed {
        log_bytes: 32 * MIB,
        bytes_after_older: 32 * MIB,
        log_room: 0,
        interval: 8 * MIB,
        ..leader(1, 0, 1)
    };
    let mut policy = policy();
    let mut checkpoints = Vec::new();
    for round in 0..=2 * RETRY_ROUNDS {
        let actions;
        (actions, policy) = policy.decide(&full);
        checkpoints.extend(actions.checkpoint.then_some(round));
    }
    assert_eq!(checkpoints, [0, RETRY_ROUNDS + 1]);

    let freed = changed(full, |node| node.bytes_after_older = 31 * MIB);
    assert_eq!(policy.decide(&freed).0.purge, Some(10));
}

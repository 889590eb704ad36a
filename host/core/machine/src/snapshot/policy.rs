//! Decides when a node takes a snapshot and purges its log. The daemon and the simulation observe the node, call
//! [`Policy::decide`], and carry out the actions.
//!
//! Usually the leader decides: it proposes a checkpoint, at which every node takes a snapshot. A node takes a snapshot
//! on its own only if the leader's checkpoints are not enough for it.

use rkv_types::LogIndex;
use rkv_types::config::SnapshotPolicy;

/// Snapshots only refer to maps, so they are small. The log may still grow to the size of the maps divided by this
/// number, so that a node that was briefly down can catch up without copying the maps.
const MAP_SHARE: u64 = 4;

/// A restart refills a map quickly if the map is below this size, and the log has fewer than this many new entries.
const QUICK_BYTES: u64 = 4 << 20;
const QUICK_ENTRIES: u64 = 10_000;

/// The number of decisions after which a snapshot that has not appeared is requested again, if the log is short of room.
const RETRY_ROUNDS: u32 = 25;

/// The policy's input: measurements of a node. Sizes are in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Observed {
    /// Whether the node is the leader.
    pub is_leader: bool,
    /// Whether a peer is getting a snapshot, and will need the log after it.
    pub is_sending: bool,
    /// Whether snapshots are pinned for an activation with `from=snapshot`. A failed activation leaves them pinned.
    pub is_pinned: bool,
    /// Whether a snapshot keeps a removed machine or module on the disk.
    pub keeps_removed: bool,
    /// The last entry that was applied.
    pub applied: Option<LogIndex>,
    /// The last entry of the newest snapshot.
    pub snapshot: Option<LogIndex>,
    /// The last entry of the snapshot before that one. The log is kept from there, in case the newest gets damaged.
    pub older: Option<LogIndex>,
    /// The last checkpoint that asked for a snapshot.
    pub requested: Option<LogIndex>,
    /// The last activation that replaced a module.
    pub last_switch: Option<LogIndex>,
    /// The size of the whole log.
    pub log_bytes: u64,
    /// The size of the log after [`Self::older`].
    pub bytes_after_older: u64,
    /// The size of the log after [`Policy::covered`].
    pub new_bytes: u64,
    /// How much more the log may grow.
    pub log_room: u64,
    /// The growth of the log after which the smallest disk needs a snapshot.
    pub interval: u64,
    /// The size of the newest snapshot.
    pub snapshot_bytes: u64,
    /// The data in all maps.
    pub map_bytes: u64,
    /// The size of the largest map that a restart would have to refill, or of which a snapshot still has a copy.
    pub refill_bytes: Option<u64>,
}

impl Observed {
    /// Whether the log will soon have no room, so that commands would have to wait.
    pub fn is_log_short(&self) -> bool {
        self.log_room < self.interval
    }
}

/// What the node has to do, in this order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Actions {
    /// Purge the log up to this entry, including the entries that are usually kept for slow followers.
    pub purge: Option<LogIndex>,
    /// Propose a checkpoint that asks every node for a snapshot.
    pub checkpoint: bool,
    /// Take a snapshot on this node.
    pub snapshot: bool,
}

/// The settings of the policy, and its state from earlier decisions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    max_entries: u64,
    min_bytes: u64,
    /// [`Observed::snapshot`] and [`Observed::requested`] at the last decision.
    seen: (Option<LogIndex>, Option<LogIndex>),
    /// The last entry at which a snapshot was asked for. The attempt may still be running, or may have failed.
    tried: Option<LogIndex>,
    /// The number of decisions since then.
    rounds: u32,
}

impl Policy {
    /// The policy of a node with these settings.
    pub fn new(settings: &SnapshotPolicy) -> Self {
        Self {
            max_entries: settings.entries,
            min_bytes: settings.bytes,
            seen: (None, None),
            tried: None,
            rounds: 0,
        }
    }

    /// The entry from which the growth of the log is counted.
    pub fn covered(&self, snapshot: Option<LogIndex>) -> Option<LogIndex> {
        snapshot.max(self.tried)
    }

    /// The next actions, and the policy for the next decision.
    #[must_use]
    pub fn decide(self, node: &Observed) -> (Actions, Self) {
        let next_of = |index: Option<LogIndex>| index.map_or(0, |index| index + 1);
        let covered = self.covered(node.snapshot);
        let entries = next_of(node.applied).saturating_sub(next_of(covered));
        let is_settled = node.snapshot >= self.tried;

        // The cost of snapshots stays in proportion to the writes, whatever the size of the state.
        let for_maps = (node.map_bytes / MAP_SHARE).min(node.interval);
        let min_bytes = self.min_bytes.min(node.interval);
        let enough = min_bytes.max(node.snapshot_bytes).max(for_maps);
        let has_grown = |times: u64| {
            entries / times >= self.max_entries || entries > 0 && node.new_bytes / times >= enough
        };
        // Commands wait when the log has no room, so its growth cannot be relied on to make a snapshot due.
        let is_short = node.is_log_short();
        let frees_log = is_short
            && node.bytes_after_older >= 2 * node.interval
            && (is_settled || self.rounds >= RETRY_ROUNDS);
        // Take one snapshot at a time, until both snapshots that contain the removed machine or module are replaced.
        let frees_disk = node.keeps_removed && is_settled;
        // With a snapshot after an activation, a restart need not repeat the activation.
        let has_switched = node.last_switch > covered;
        let is_due = !node.is_sending && (has_grown(1) || frees_log || frees_disk);
        let checkpoint = node.is_leader && (is_due || has_switched || node.is_pinned);

        // openraft ignores a request while it writes another snapshot, so the request is repeated after that one.
        let has_news = self.seen != (node.snapshot, node.requested);
        let is_requested = has_news && node.requested > node.snapshot;
        let is_slow_to_start = node
            .refill_bytes
            .is_some_and(|bytes| bytes >= QUICK_BYTES || entries >= QUICK_ENTRIES);
        // A follower may have missed one of the leader's checkpoints, or have a smaller disk than the leader.
        let is_left_behind = !node.is_leader && (frees_disk || frees_log && node.log_room == 0);
        let is_own =
            !node.is_sending && entries > 0 && (has_grown(2) || is_slow_to_start || is_left_behind);

        // openraft keeps a number of entries for slow followers, however large they are.
        let before_older = node.log_bytes.saturating_sub(node.bytes_after_older);
        let has_excess = before_older > min_bytes || is_short && before_older > 0;

        // A requested snapshot is taken at its checkpoint, which may be much earlier than the last applied entry.
        let is_attempt = checkpoint || is_own && !is_requested;
        let actions = Actions {
            purge: node.older.filter(|_| has_excess),
            checkpoint,
            snapshot: is_requested || is_own,
        };
        let next = Self {
            seen: (node.snapshot, node.requested),
            tried: if is_attempt { node.applied } else { self.tried },
            rounds: if is_attempt {
                0
            } else {
                self.rounds.saturating_add(1)
            },
            ..self
        };
        (actions, next)
    }
}

#[cfg(test)]
mod tests;

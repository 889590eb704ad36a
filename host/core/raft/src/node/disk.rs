//! The disk of one member, and the warnings about it.

use rkv_machine::{Operation, Space};
use rkv_types::NodeId;

use super::RaftNode;
use crate::base::NodeStatus;

/// Earlier releases gave a new stored machine a quota of the smallest disk's size divided by this
/// number.
pub const EARLIER_DISK_SHARE: u64 = 4;

/// The disk of one member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Disk {
    pub(super) id: NodeId,
    pub(super) space: Space,
    /// [`Space::room_to_grow`].
    pub(crate) room: i64,
    /// The size of the rollback states in the member's maps, in bytes.
    pub(super) rollback_bytes: u64,
}

impl Disk {
    /// The disk in a node's status. A node that has no state yet reports only its free space.
    pub(crate) fn of(status: &NodeStatus) -> Option<Self> {
        let space = status.disk()?;
        let machines = status.machines.values().chain([&status.fsm]);
        let rollback_states = machines.filter_map(|machine| machine.map.as_ref()?.previous_bytes);
        Some(Self {
            id: status.id,
            space,
            room: (status.disk_room_bytes).unwrap_or_else(|| space.room_to_grow([])),
            rollback_bytes: rollback_states.sum(),
        })
    }

    /// This disk once its member has applied the same commands as the leader. A follower applies commands later, and a
    /// single command can add many megabytes to a rollback state.
    pub(super) fn caught_up_with(self, leader: Self) -> Self {
        let pending = leader.rollback_bytes.saturating_sub(self.rollback_bytes);
        Self {
            room: self.room.saturating_sub_unsigned(pending),
            ..self
        }
    }

    /// Why the disk has no room for more state, if it has none.
    pub(crate) fn shortage(self) -> Option<String> {
        (self.room < 0).then(|| {
            format!(
                "the disk of node {} has {} MiB free, less than its reserve of {} MiB once all writes are flushed: free \
                 some space, or delete data and run `rkv compact`",
                self.id,
                self.space.free >> 20,
                self.space.reserve() >> 20
            )
        })
    }
}

impl RaftNode {
    /// The size of the rollback states in this node's maps, in bytes. `None` if no map has a rollback state.
    pub(super) fn rollback_bytes(&self) -> Option<u64> {
        let machines = self.machines.all().into_iter();
        let sizes = machines.filter_map(|machine| machine.view().usage.map?.rollback_bytes);
        sizes.reduce(u64::saturating_add)
    }

    /// The voter that should lead instead, because this leader's disk is full while a majority has room. A leader without
    /// snapshots cannot purge its log, and would soon refuse all commands.
    pub fn successor_with_room(&self) -> Option<NodeId> {
        self.disks.successor.lock().take()
    }

    /// Whether this node cannot flush, or write its log, for lack of space.
    pub(super) fn is_out_of_space(&self) -> bool {
        let disk = self.own_disk();
        disk.free < disk.floor() || self.machines.maps().is_node_waiting()
    }

    /// The other voter with the most room.
    pub(super) fn roomiest_voter(&self, others: &[Disk]) -> Option<NodeId> {
        let voters = self.view().voters();
        let disks = others.iter().filter(|disk| voters.contains(&disk.id));
        disks.max_by_key(|disk| disk.room).map(|disk| disk.id)
    }

    /// The warnings about the disk of this node, one line each.
    pub fn disk_warnings(&self) -> impl Iterator<Item = String> {
        let of_disk = |disk: Disk| {
            // A leader also refuses commands if only the disks of the other voters are short.
            let shortage = disk
                .shortage()
                .or_else(|| Some(self.disks.shortage()?.reason));
            let room = shortage.or_else(|| self.no_room_for_copy(disk));
            room.into_iter().chain(self.oversized_quota(disk))
        };
        let warnings = self.disk().map(of_disk).into_iter().flatten();
        let warnings = warnings.chain(self.network.copies.refusal());
        let waiting = self.machines.maps().is_node_waiting().then(|| {
            format!(
                "node {} cannot write to its full disk: free some space, and the node continues by itself",
                self.local.id
            )
        });
        let kept: u64 = self.kept.list().iter().map(|kept| kept.bytes).sum();
        let kept = (kept > 0 && self.disk().and_then(Disk::shortage).is_some()).then(|| {
            format!(
                "node {} has {} MiB of backups in the folder `kept` of its data directory, which you may move or delete",
                self.local.id,
                kept.div_ceil(1 << 20)
            )
        });
        let states = self.advice_of_kept().filter(|_| self.is_short_of_room());
        let warnings = warnings.chain(waiting).chain(kept).chain(states);
        warnings.map(|warning| format!("disk: {warning}"))
    }

    /// Whether this disk could not take a copy of the kept states that are in maps, to which size they can grow.
    fn is_short_of_room(&self) -> bool {
        let views = self
            .machines
            .all()
            .into_iter()
            .map(|machine| machine.view());
        let growth = views.map(|view| {
            view.room().0
                * view
                    .kept()
                    .filter(|kept| kept.is_protected() && kept.is_in_map())
                    .count() as u64
        });
        self.measure_disk().room < i64::try_from(growth.sum::<u64>()).unwrap_or(i64::MAX)
    }

    /// Names the kept states as a way to free disk space, if there are any that stay on a full disk.
    pub(super) fn advice_of_kept(&self) -> Option<String> {
        let machines = self.machines.all().into_iter();
        let count: usize = machines
            .map(|machine| {
                machine
                    .view()
                    .kept()
                    .filter(|kept| kept.is_protected())
                    .count()
            })
            .sum();
        (count > 0).then(|| format!("{count} kept states take disk space, and can grow with each write: `rkv kept rm` deletes them"))
    }

    /// Adds [`Self::advice_of_kept`] to the reason for a refusal.
    pub(super) fn with_advice_of_kept(&self, reason: String) -> String {
        self.advice_of_kept()
            .map(|advice| format!("{reason}. {advice}"))
            .unwrap_or(reason)
    }

    fn no_room_for_copy(&self, Disk { id, space, .. }: Disk) -> Option<String> {
        let size = self.machines.copy_bytes();
        let shortage = space.check(Operation::Send { size }).err()?;
        Some(format!(
            "node {id} could neither write a backup nor help another node to catch up, because {shortage}"
        ))
    }

    /// Warns of a quota that is too large for the disk. The default quota of earlier releases is
    /// tolerated, so that upgrading a healthy cluster causes no warning.
    fn oversized_quota(&self, Disk { id, space, .. }: Disk) -> Option<String> {
        self.machines.all().iter().find_map(|handle| {
            let quota = handle.active()?.limits.quota_bytes;
            (handle.view().is_stored() && quota > space.total / EARLIER_DISK_SHARE).then(|| {
                format!(
                    "the machine {} has a quota of {} MiB, but the disk of node {id} is sized for {} MiB of data and \
                     will be full first: enlarge the disk, or activate the module again with a lower quota_mb",
                    handle.name(),
                    quota >> 20,
                    space.default_quota() >> 20
                )
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use rkv_machine::MapStatus;
    use rkv_metrics::Resources;

    use super::*;

    fn disk(room: i64, previous_bytes: Option<u64>) -> Disk {
        let mut status = NodeStatus {
            resources: Some(Resources {
                disk_bytes: 1_000,
                ..Resources::default()
            }),
            disk_room_bytes: Some(room),
            ..NodeStatus::default()
        };
        status.fsm.map = Some(MapStatus {
            previous_bytes,
            ..MapStatus::default()
        });
        Disk::of(&status).unwrap()
    }

    #[test]
    fn the_free_space_of_a_follower_is_reduced_by_rollback_data_still_to_be_replicated() {
        let room = |follower, leader| disk(50, follower).caught_up_with(disk(7, leader)).room;
        assert_eq!(room(Some(10), Some(30)), 30);
        assert_eq!(room(None, Some(60)), -10);
        assert_eq!(room(Some(30), Some(30)), 50);
        assert_eq!(room(Some(30), None), 50);
    }
}

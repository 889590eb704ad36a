//! The disk of one member, and the warnings about it.

use rkv_machine::{Operation, Space};
use rkv_types::NodeId;

use super::RaftNode;
use crate::base::NodeStatus;

/// Earlier releases gave a new stored machine a quota of the smallest disk's size divided by this
/// number.
pub(crate) const EARLIER_DISK_SHARE: u64 = 4;

/// The disk of one member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Disk {
    pub(super) id: NodeId,
    pub(super) space: Space,
    /// [`Space::room_to_grow`].
    pub(crate) room: i64,
}

impl Disk {
    /// The disk in a node's status. For older builds, the room is derived from the free space
    /// alone.
    pub(crate) fn of(status: &NodeStatus) -> Option<Self> {
        let space = status.disk()?;
        Some(Self {
            id: status.id,
            space,
            room: (status.disk_room_bytes).unwrap_or_else(|| space.room_to_grow([])),
        })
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
    /// The warnings about the disk of this node, one line each.
    pub(crate) fn disk_warnings(&self) -> impl Iterator<Item = String> {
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
        warnings.map(|warning| format!("disk: {warning}"))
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

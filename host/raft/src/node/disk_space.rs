//! Tracks the free space on the members' disks. All disks fill up together, and a node stops if its
//! log finds no room. So the leader lets stored machines grow only while a majority of the voters
//! still have their reserve free. One full disk does not stop the other nodes.
//!
//! Near the reserve, commands first wait while all nodes flush their maps. If that leaves no room, the leader declares a
//! [`Shortage`]: it refuses commands that grow the state. While the disks are nearly full, each command also tells the
//! machine how much room there is for copies of deleted data ([`rkv_wire::Command::disk_room`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use parking_lot::Mutex;
use rkv_machine::{Operation, Space};
use rkv_types::NodeId;

use super::RaftNode;
use super::allowance::Allowance;
use super::checkpoints::Checkpoints;
use crate::base::{NodeStatus, ProposeError};

/// The pause between two measurements, and the pause while a disk is about to be full.
const INTERVAL: Duration = Duration::from_secs(1);
const CLOSE_INTERVAL: Duration = Duration::from_millis(100);

/// The free space below which a disk is about to be full, in bytes: some seconds of writes.
const CLOSE_BYTES: u64 = 1 << 30;

/// How long commands wait for flushes before a shortage is declared.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The overhead of a log entry in addition to its command, in bytes.
const ENTRY_BYTES: usize = 64;

/// Earlier releases gave a new stored machine a quota of the smallest disk's size divided by this
/// number.
pub(crate) const EARLIER_DISK_SHARE: u64 = 4;

/// The disk of one member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Disk {
    id: NodeId,
    space: Space,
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

/// A shortage: no majority of the voters has room for more state.
#[derive(Debug, Clone)]
pub(crate) struct Shortage {
    pub(crate) reason: String,
    /// Whether the log still has room to try commands whose effect on the size of the state is unknown.
    pub(crate) allows_trials: bool,
}

/// What a leader knows about the disks of the members.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    log_room: Allowance,
    map_room: Allowance,
    shortage: Mutex<Option<Shortage>>,
    /// While the disks are nearly full: the limiting disk, and the room of the leader's own disk at the same time.
    close: Mutex<Option<(Disk, i64)>>,
    /// The last report of each other member. A member that is down still has to store the log when it returns.
    others: Mutex<BTreeMap<NodeId, Space>>,
}

impl Disks {
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        self.shortage.lock().clone()
    }

    /// Sets the room for commands, and declares or ends a shortage. Both happen under one lock, so
    /// that a command never finds unlimited room without also finding the shortage.
    fn follow(&self, room: i64, shortage: Option<Shortage>) {
        let mut declared = self.shortage.lock();
        match (&*declared, &shortage) {
            (None, Some(Shortage { reason, .. })) => {
                tracing::error!(reason, "commands that can grow the state are refused");
            }
            (Some(_), None) => {
                tracing::info!("commands that can grow the state are no longer refused");
            }
            _ => {}
        }
        // During a shortage commands are refused at once, and must not wait.
        let room = if shortage.is_some() { i64::MAX } else { room };
        self.map_room.set(room);
        *declared = shortage;
    }
}

/// Takes the majority of voters with the most room, and returns the fullest of their disks. Only
/// voters that answered count.
fn limiting_disk(mut disks: Vec<Disk>, voters: usize) -> Option<Disk> {
    disks.sort_by_key(|disk| std::cmp::Reverse(disk.room));
    disks.truncate(voters / 2 + 1);
    disks.pop()
}

impl RaftNode {
    /// The disk of this node, if any state machine has its state there.
    pub(crate) fn disk(&self) -> Option<Disk> {
        let has_maps = self
            .machines
            .all()
            .iter()
            .any(|handle| handle.view().is_stored());
        has_maps.then(|| self.measure_disk())
    }

    fn measure_disk(&self) -> Disk {
        let space = self.machines.budget().disk();
        Disk {
            id: self.local.id,
            space,
            room: space.room_to_grow(self.machines.maps().sizes()),
        }
    }

    /// On a leader, the smallest disk of all members. On other nodes, their own disk.
    pub fn smallest_disk(&self) -> Space {
        let smaller =
            |one: Space, other: &Space| if other.total < one.total { *other } else { one };
        let own = self.machines.budget().disk();
        self.disks.others.lock().values().fold(own, smaller)
    }

    /// Sets how many bytes of commands the log may take until the next call.
    pub fn set_log_room(&self, bytes: u64) {
        (self.disks.log_room).set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }

    /// What is wrong with the disk of this node, in one line each.
    pub(crate) fn disk_warnings(&self) -> impl Iterator<Item = String> {
        let of_disk = |disk: Disk| {
            let room = disk.shortage().or_else(|| self.no_room_for_copy(disk));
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
            (quota > space.total / EARLIER_DISK_SHARE).then(|| {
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

    /// Waits until the log and the maps have room for a command of so many bytes. On a small disk, this slows clients
    /// down to the pace of snapshots and flushes.
    pub(crate) async fn wait_for_disk_room(
        &self,
        bytes: usize,
        is_stored: bool,
        timeout: Duration,
    ) -> Result<(), ProposeError> {
        let bytes = bytes + ENTRY_BYTES;
        let reason = if is_stored && !self.disks.map_room.take(bytes, timeout / 2).await {
            "the disks are nearly full, and earlier writes are not flushed yet: try again"
        } else if !self.disks.log_room.take(bytes, timeout / 2).await {
            "the log has filled its share of the smallest disk, and is freed by the next snapshots: try again. If this \
             lasts, `rkv status` tells why there are no snapshots"
        } else {
            return Ok(());
        };
        Err(ProposeError::NoRoom(reason.to_owned()))
    }

    /// While the disks are nearly full, the bytes of optional data that the next command may write.
    pub(crate) fn room_for_copies(&self) -> Option<u64> {
        if self.is_disk_short() {
            return Some(0);
        }
        let (limiting, own_before) = (*self.disks.close.lock())?;
        // All nodes apply the same commands, so the limiting disk has lost as much room as the leader's.
        let room = limiting.room + (self.measure_disk().room - own_before);
        Some(limiting.space.room_for_copies(room))
    }

    /// The error of a command that was undone because it would grow a map by more than `room` bytes.
    pub(crate) fn no_room_for_growth(&self, room: u64) -> ProposeError {
        let too_large = || {
            format!(
                "the disks have room for {room} more bytes of state, and the command adds more: free some space, or \
                 delete data and run `rkv compact`"
            )
        };
        ProposeError::NoRoom(self.disks.shortage().map_or_else(too_large, |it| it.reason))
    }

    /// Whether this leader refuses commands that can grow a stored machine.
    pub fn is_disk_short(&self) -> bool {
        self.disks.shortage().is_some()
    }

    /// Measures the disks for as long as this node runs.
    pub(crate) async fn watch_disks(self: Arc<Self>) {
        let (mut seen, mut short_since, mut answers) = (None, None, Vec::new());
        loop {
            let applied = self.machines.dispatched();
            let is_idle = std::mem::replace(&mut seen, applied) == applied;
            let own = self.measure_disk();
            let decides = self.expect_leader().is_ok() && self.disk().is_some();
            if !decides {
                answers.clear();
                self.disks.others.lock().clear();
            } else if !is_idle || short_since.is_some() || answers.is_empty() {
                answers = self.ask_for_disks().await;
            }
            // Other nodes follow their own disk, so that a new leader has a limit from its first command on.
            let voters = self.view().voters();
            let mut disks = [&answers[..], &[own]].concat();
            disks.retain(|disk| voters.contains(&disk.id));
            let limiting = limiting_disk(disks, voters.len()).unwrap_or(own);
            let is_close = |disk: Disk| disk.space.free < CLOSE_BYTES;
            *self.disks.close.lock() = is_close(limiting).then_some((limiting, own.room));

            let shortage = limiting
                .shortage()
                .filter(|_| decides)
                .map(|reason| Shortage {
                    reason,
                    allows_trials: limiting.space.free >= limiting.space.reserve() / 3,
                });
            let begins = shortage.is_some() && short_since.is_none();
            short_since = shortage
                .as_ref()
                .map(|_| short_since.unwrap_or_else(Instant::now));
            let has_lasted = short_since.is_some_and(|since| since.elapsed() >= FLUSH_TIMEOUT);
            let room = limiting.room.saturating_add(1);
            self.disks.follow(room, shortage.filter(|_| has_lasted));
            if begins {
                self.ask_for_flushes().await;
            }
            let is_any_close = is_close(limiting) || is_close(own);
            tokio::time::sleep(if is_any_close {
                CLOSE_INTERVAL
            } else {
                INTERVAL
            })
            .await;
        }
    }

    /// Requests a snapshot, which flushes all maps. If the request fails, the shortage is declared
    /// without a flush.
    async fn ask_for_flushes(self: &Arc<Self>) {
        let checkpoints = Checkpoints {
            node: Arc::clone(self),
            handle: self.machines.main().clone(),
        };
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, checkpoints.propose(true)).await;
    }

    /// The disks of the other members that answer.
    async fn ask_for_disks(&self) -> Vec<Disk> {
        let view = self.view();
        let others = view.membership().nodes();
        let others = others.filter(|(id, _)| **id != self.local.id);
        let others =
            others.map(async |(id, node)| Disk::of(&self.peer_status(*id, node).await.ok()?));
        let disks: Vec<Disk> = join_all(others).await.into_iter().flatten().collect();

        let mut known = self.disks.others.lock();
        known.retain(|id, _| view.membership().get_node(id).is_some());
        known.extend(disks.iter().map(|disk| (disk.id, disk.space)));
        disks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_is_limited_by_the_majority_with_the_most_room() {
        let room = |rooms: &[i64], voters| {
            let (id, space) = (1, Space::UNLIMITED);
            let disks = rooms.iter().map(|&room| Disk { id, space, room });
            limiting_disk(disks.collect(), voters).unwrap().room
        };
        assert_eq!(room(&[-9, 40, 30], 3), 30);
        assert_eq!(room(&[-9, -1, 40], 3), -1);
        assert_eq!(room(&[-9, 40], 3), -9, "the third does not answer");
        assert_eq!(room(&[-9], 1), -9);
        assert_eq!(room(&[40], 3), 40, "nobody else answers");
    }
}

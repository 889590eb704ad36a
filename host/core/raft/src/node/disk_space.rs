//! Tracks the free space on the members' disks. All disks fill up together, and a node stalls if its
//! log finds no room. So the leader lets machines grow only while a majority of the voters
//! still have their reserve free. One full disk does not stop the other nodes.
//!
//! Near the reserve, commands first wait while all nodes flush their maps. If that leaves no room, the leader declares a
//! [`Shortage`]: it refuses commands that grow the state. While the disks are nearly full, each command also tells the
//! machine how much room there is for copies of deleted data ([`rkv_wire::Command::disk_room`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use rkv_machine::{Operation, Space, blocking};
use rkv_types::{LogIndex, NodeId};
use tokio::sync::watch;

use super::RaftNode;
use super::allowance::{Allowance, TransferPace};
use super::checkpoints::Checkpoints;
use super::disk::Disk;
use super::flush_room::FlushRoom;
use super::limiting_disk::{Silences, limiting_disk};
use crate::base::ProposeError;

/// The pause between two measurements, and the pause while a disk is about to be full.
const INTERVAL: Duration = Duration::from_secs(1);
const CLOSE_INTERVAL: Duration = Duration::from_millis(100);

/// How often an idle leader asks the other members for their disks, which other programs may fill.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// The free space below which a disk is about to be full, in bytes: some seconds of writes.
const CLOSE_BYTES: u64 = 1 << 30;

/// The pause between the snapshots that may end a shortage of memory machines.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(2);

/// How long commands wait for flushes before a shortage is declared.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The overhead of a log entry in addition to its command, in bytes.
const ENTRY_BYTES: usize = 64;

/// The reason for refusing a command that has waited for flushes in vain.
pub(super) const NOT_FLUSHED: &str =
    "the disks are nearly full, and earlier writes are not flushed yet: try again";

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
    transfer_pace: TransferPace,
    pub(super) flush_room: FlushRoom,
    /// [`Machines::snapshot_growth`](rkv_machine::Machines::snapshot_growth) at the last measurement.
    snapshot_growth: AtomicU64,
    /// The last term in which this node has measured the disks of the members as their leader.
    measured_term: watch::Sender<Option<u64>>,
    shortage: Mutex<Option<Shortage>>,
    /// While the disks are nearly full: the limiting disk, and the room of the leader's own disk at the same time.
    close: Mutex<Option<(Disk, i64)>>,
    /// While a disk only limits because a voter is briefly away: the disk that limits once the voter is back. Growth may be
    /// refused meanwhile, but no history or rollback state is given up, because that cannot be undone.
    expected: Mutex<Option<Disk>>,
    /// See [`RaftNode::successor_with_room`].
    pub(super) successor: Mutex<Option<NodeId>>,
    /// The last report of each other member. A member that is down still has to store the log when it returns.
    others: Mutex<BTreeMap<NodeId, Space>>,
}

impl Disks {
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        self.shortage.lock().clone()
    }

    /// Whether the disks are nearly full.
    pub(super) fn are_close(&self) -> bool {
        self.close.lock().is_some()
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

/// Decides on snapshots during a shortage. The state of a memory machine frees its disk space only when both of the node's
/// snapshots are replaced.
#[derive(Debug, Default)]
struct Shrinking {
    commands: u64,
    /// The log index at which `commands` was first seen.
    changed_at: Option<LogIndex>,
    last_request: Option<Instant>,
}

impl Shrinking {
    /// `commands` is the number of commands that all memory machines have applied up to the entry `applied`. `older` is
    /// the index of the older snapshot.
    fn needs_snapshot(
        &mut self,
        commands: u64,
        applied: Option<LogIndex>,
        older: Option<LogIndex>,
        now: Instant,
    ) -> bool {
        if std::mem::replace(&mut self.commands, commands) != commands {
            self.changed_at = applied;
        }
        let is_recent = (self.last_request).is_some_and(|at| now - at < SNAPSHOT_INTERVAL);
        let is_needed = older < self.changed_at && !is_recent;
        if is_needed {
            self.last_request = Some(now);
        }
        is_needed
    }
}

impl RaftNode {
    /// The disk of this node, if any state machine has a state.
    pub(crate) fn disk(&self) -> Option<Disk> {
        let has_state = self.machines.all().iter().any(|it| it.active().is_some());
        has_state.then(|| self.measure_disk())
    }

    pub(super) fn measure_disk(&self) -> Disk {
        let (space, maps) =
            blocking(|| (self.machines.budget().disk(), self.machines.maps().sizes()));
        let room = self.beside_snapshots(space);
        Disk {
            id: self.local.id,
            space,
            room: room.room_to_grow(maps),
            rollback_bytes: self.rollback_bytes().unwrap_or_default(),
        }
    }

    /// A member's disk without the space that its next snapshots will take. All members take the same snapshots.
    fn beside_snapshots(&self, disk: Space) -> Space {
        let growth = self.disks.snapshot_growth.load(Ordering::Relaxed);
        let free = disk.free.saturating_sub(growth);
        Space { free, ..disk }
    }

    fn estimate_snapshots(&self) {
        let snapshot = self.raft.metrics().borrow_watched().snapshot;
        let growth = self.machines.snapshot_growth(snapshot.map(|id| id.index));
        self.disks.snapshot_growth.store(growth, Ordering::Relaxed);
    }

    /// Fails unless this leader and a majority of the voters have room for an operation that all nodes will carry out.
    pub async fn expect_room(&self, operation: Operation) -> Result<(), ProposeError> {
        self.estimate_snapshots();
        let own = self.measure_disk();
        let limiting = self.limiting_disk(own, &self.ask_for_disks().await, 0);
        [own, limiting].into_iter().try_for_each(|disk| {
            let fits = self.beside_snapshots(disk.space).check(operation);
            fits.map_err(|shortage| {
                ProposeError::NoRoom(format!("on node {}, {shortage}", disk.id))
            })
        })
    }

    fn limiting_disk(&self, own: Disk, others: &[Disk], expected: usize) -> Disk {
        let voters = self.view().voters();
        let disks = others.iter().chain([&own]).map(|it| it.caught_up_with(own));
        let disks = disks.filter(|disk| voters.contains(&disk.id));
        limiting_disk(disks.collect(), voters.len(), expected).unwrap_or(own)
    }

    /// The other voters whose disks are not among `answers`.
    fn silent_voters(&self, answers: &[Disk]) -> Vec<NodeId> {
        let mut voters = self.view().voters();
        voters.retain(|id| *id != self.local.id && answers.iter().all(|disk| disk.id != *id));
        voters
    }

    /// The total and free space of this node's disk.
    pub fn own_disk(&self) -> Space {
        self.machines.budget().disk()
    }

    /// On a leader, the disk of the member with the smallest share. On other nodes, their own disk.
    pub fn smallest_disk(&self) -> Space {
        let own = self.machines.budget().disk();
        own.smallest_with(self.disks.others.lock().values().copied())
    }

    /// Sets how many bytes of commands the log may take until the next call.
    pub fn set_log_room(&self, bytes: u64) {
        (self.disks.log_room).set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }

    /// On a new leader whose disk is nearly full, waits until the other members were asked for their disks. Otherwise this
    /// disk alone would make all nodes discard optional data.
    pub(crate) async fn wait_for_measured_disks(&self, timeout: impl FnOnce() -> Duration) {
        if !self.disks.are_close() {
            return;
        }
        let (term, mut measured) = (Some(self.term()), self.disks.measured_term.subscribe());
        let wait = async { drop(measured.wait_for(|measured| *measured >= term).await) };
        // Boxed, so that this large future does not enlarge the future of every write.
        let _ = Box::pin(tokio::time::timeout(timeout(), wait)).await;
    }

    /// Waits until the state has room to grow by so many bytes. On a small disk, this slows clients down to the pace of
    /// flushes.
    pub(crate) async fn wait_for_state_room(
        &self,
        bytes: usize,
        timeout: impl FnOnce() -> Duration,
    ) -> Result<(), ProposeError> {
        match self.disks.map_room.take(bytes + ENTRY_BYTES, timeout).await {
            true => Ok(()),
            false => Err(ProposeError::NoRoom(NOT_FLUSHED.to_owned())),
        }
    }

    /// Waits until the log has room for so many bytes. On a small disk, this slows clients down to the pace of snapshots.
    pub async fn wait_for_log_room(
        &self,
        bytes: usize,
        timeout: impl FnOnce() -> Duration,
    ) -> Result<(), ProposeError> {
        let reason = "the log has filled its share of the smallest disk, and is freed by the next snapshots: try again. If \
                      this lasts, `rkv status` tells why there are no snapshots";
        self.disks.transfer_pace.pause(bytes + ENTRY_BYTES).await;
        match self.disks.log_room.take(bytes + ENTRY_BYTES, timeout).await {
            true => Ok(()),
            false => Err(ProposeError::NoRoom(reason.to_owned())),
        }
    }

    /// While the disks are nearly full, the bytes of optional data that the next command may write. For a command whose
    /// growth `is_unknown`, this number also limits the growth, so it cannot count on a voter that is away.
    pub(crate) fn room_for_copies(&self, is_unknown: bool) -> Option<u64> {
        let expected = *self.disks.expected.lock();
        if let Some(disk) = expected.filter(|_| !is_unknown) {
            return Some(disk.space.room_for_copies(disk.room));
        }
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
        let shortage = self.disks.shortage().map(|shortage| shortage.reason);
        ProposeError::NoRoom(shortage.unwrap_or_else(|| self.with_advice_of_kept(too_large())))
    }

    /// Whether this leader refuses commands that can grow a machine.
    pub fn is_disk_short(&self) -> bool {
        self.disks.shortage().is_some()
    }

    /// Measures the disks for as long as this node runs.
    pub(crate) async fn watch_disks(self: Arc<Self>) {
        let (mut seen, mut short_since, mut answers) = (None, None, Vec::new());
        let (mut asked, mut shrinking) = (Instant::now(), Shrinking::default());
        let mut silences = Silences::default();
        loop {
            let applied = self.machines.dispatched();
            let is_idle = std::mem::replace(&mut seen, applied) == applied;
            let (term, leads) = (self.term(), self.expect_leader().is_ok());
            let decides = leads && self.disk().is_some();
            let is_stuck = decides && self.is_out_of_space();
            if !decides {
                answers.clear();
                self.disks.others.lock().clear();
            } else if !is_idle
                || is_stuck
                || short_since.is_some()
                || answers.is_empty()
                || asked.elapsed() >= IDLE_INTERVAL
            {
                (answers, asked) = (self.ask_for_disks().await, Instant::now());
            }
            self.estimate_snapshots();
            self.pace_transfer();
            // Other nodes follow their own disk, so that a new leader has a limit from its first command on.
            let own = self.measure_disk();
            let limiting = self.limiting_disk(own, &answers, 0);
            let mut silent = self.silent_voters(&answers);
            silent.retain(|_| decides);
            let expected = silences.expected(&silent, Instant::now());
            let expected = Some(self.limiting_disk(own, &answers, expected));
            let expected = expected.filter(|disk| disk.id != limiting.id && disk.room >= 0);
            *self.disks.expected.lock() = expected;
            let successor = (is_stuck && limiting.room >= 0).then(|| self.roomiest_voter(&answers));
            *self.disks.successor.lock() = successor.flatten();
            let maps = self.machines.maps().sizes().into_iter();
            let most_copied: u64 = maps.map(|map| map.most_copied_bytes()).sum();
            let for_pages = limiting.space.room_for_pages();
            *self.disks.flush_room.bytes.lock() = (for_pages < most_copied).then_some(for_pages);
            let is_close = |disk: Disk| disk.space.free < CLOSE_BYTES;
            *self.disks.close.lock() = is_close(limiting).then_some((limiting, own.room));

            let shortage = limiting
                .shortage()
                .filter(|_| decides)
                .map(|reason| Shortage {
                    reason: self.with_advice_of_kept(reason),
                    allows_trials: expected.is_none()
                        && self.beside_snapshots(limiting.space).free
                            >= limiting.space.reserve() / 3,
                });
            let begins = shortage.is_some() && short_since.is_none();
            short_since = shortage
                .as_ref()
                .map(|_| short_since.unwrap_or_else(Instant::now));
            let has_lasted = short_since.is_some_and(|since| since.elapsed() >= FLUSH_TIMEOUT);
            let room = limiting.room.saturating_add(1);
            self.disks.follow(room, shortage.filter(|_| has_lasted));
            if leads {
                self.disks.measured_term.send_replace(Some(term));
            }
            if begins || has_lasted && self.may_shrink(&mut shrinking) {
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

    fn pace_transfer(&self) {
        let sent = self.network.copies.index_in_transfer();
        let growth = sent.and_then(|index| self.log.bytes_after(Some(index)).ok());
        self.disks.transfer_pace.follow(growth);
    }

    /// Whether another snapshot may free disk space.
    fn may_shrink(&self, shrinking: &mut Shrinking) -> bool {
        let machines = &self.machines;
        let views = machines.all().into_iter().map(|machine| machine.view());
        let commands = views
            .filter(|view| !view.is_stored())
            .map(|view| view.commands);
        let (commands, applied) = (commands.sum(), machines.dispatched());
        shrinking.needs_snapshot(commands, applied, machines.older_snapshot(), Instant::now())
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
    fn snapshots_are_requested_until_both_kept_snapshots_cover_the_last_command() {
        let (mut shrinking, start) = (Shrinking::default(), Instant::now());
        let mut needs = |commands, older, intervals: u32| {
            let now = start + SNAPSHOT_INTERVAL * intervals;
            shrinking.needs_snapshot(commands, Some(20 + u64::from(intervals)), Some(older), now)
        };
        assert!(!needs(0, 5, 0), "no memory machine has changed");
        assert!(needs(7, 5, 0));
        assert!(!needs(7, 5, 0), "too soon");
        assert!((1..9).all(|at| needs(7, 19, at)), "the snapshots are slow");
        assert!(!needs(7, 20, 9));
        assert!(needs(8, 20, 10));
    }
}

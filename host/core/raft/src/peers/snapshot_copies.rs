//! Complete snapshots ("copies") for other nodes. A node's own snapshots only refer to its maps, so
//! the node writes a complete snapshot when a peer needs one. The file is sent while it is written,
//! but the writer never waits for the peer, so a slow peer cannot keep the views of the maps open.
//!
//! The copy is newer than the snapshot that openraft offers, but openraft assumes that the peer got
//! the offered snapshot. openraft then sends entries that the peer already has, or offers a later
//! snapshot, which the peer accepts at once if its state already covers that snapshot.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rkv_machine::{MachineError, Machines, Operation, Reservation, Shortage, Space, maps_of};
use rkv_storage::{OutgoingSnapshot, SnapshotFeed, SnapshotFile};
use rkv_types::{LogIndex, NodeId};

/// How long a copy is kept after an interrupted transfer, which can be resumed only with the same
/// file.
const KEPT_AFTER_FAILURE: Duration = Duration::from_secs(60);

/// How long a copy and the log are kept after a transfer, so that the peer can begin to receive the
/// entries after the snapshot. From then on, openraft keeps the entries that the peer still needs.
const KEPT_AFTER_SUCCESS: Duration = Duration::from_secs(5);

/// After an interrupted transfer, the log is kept only for a copy above this size. A smaller copy is
/// quick to write again.
const LARGE_BYTES: u64 = 16 << 20;

/// How long a transfer may keep a log that is short of room. Commands wait for that room, and a peer
/// whose disk hangs never ends its installation.
const KEPT_WHILE_SHORT: Duration = Duration::from_secs(30);

/// How long the status shows a refused transfer. A sender retries within this time.
const REFUSAL_SHOWN: Duration = Duration::from_secs(10);

/// Writes complete snapshots, and keeps the last one for a while. Clones share that snapshot.
#[derive(Debug, Clone)]
pub struct SnapshotCopies {
    machines: Machines,
    last: Arc<Mutex<Option<Arc<Copy>>>>,
    transfers: Arc<Mutex<Transfers>>,
    /// The last transfer from or to this node that a disk had no room for.
    refusal: Arc<Mutex<Option<(Instant, String)>>>,
}

#[derive(Debug)]
struct Copy {
    file: OutgoingSnapshot,
    /// The file covers at least this entry.
    covered: Option<LogIndex>,
    /// The estimated size of the state when the file was begun, in bytes.
    state_bytes: u64,
    kept_until: Mutex<Instant>,
}

/// The transfers from this node, of copies and of its own snapshots.
#[derive(Debug, Default)]
struct Transfers {
    running: usize,
    last_arrival: Option<Instant>,
    /// When the log first became short of room during the newest transfer.
    short_since: Option<Instant>,
}

impl Transfers {
    /// Whether the log must be kept for a peer. `is_resumable`: a large copy waits for a peer to resume its transfer.
    fn keep_log(&mut self, now: Instant, is_resumable: bool, is_short: bool) -> bool {
        let is_recent = |arrival: Instant| now - arrival < KEPT_AFTER_SUCCESS;
        let is_needed = self.running > 0
            || is_resumable
            || !is_short && self.last_arrival.is_some_and(is_recent);
        if is_needed && is_short {
            self.short_since.get_or_insert(now);
        }
        is_needed
            && self
                .short_since
                .is_none_or(|since| now - since < KEPT_WHILE_SHORT)
    }
}

/// A file that is being sent.
#[derive(Debug)]
pub(crate) struct Sending {
    copy: Arc<Copy>,
    transfers: Arc<Mutex<Transfers>>,
    pub(crate) has_arrived: bool,
}

impl Sending {
    pub(crate) fn file(&self) -> &OutgoingSnapshot {
        &self.copy.file
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        let kept = if self.has_arrived {
            KEPT_AFTER_SUCCESS
        } else {
            KEPT_AFTER_FAILURE
        };
        *self.copy.kept_until.lock() = Instant::now() + kept;
        let mut transfers = self.transfers.lock();
        transfers.running -= 1;
        if self.has_arrived {
            transfers.last_arrival = Some(Instant::now());
        }
    }
}

impl SnapshotCopies {
    pub(crate) fn new(machines: Machines) -> Self {
        Self {
            machines,
            last: Arc::default(),
            transfers: Arc::default(),
            refusal: Arc::default(),
        }
    }

    /// Why a node that needs a snapshot does not get one, if a disk is the reason.
    pub(crate) fn refusal(&self) -> Option<String> {
        let refusal = self.refusal.lock().clone();
        refusal.and_then(|(at, reason)| (at.elapsed() < REFUSAL_SHOWN).then_some(reason))
    }

    fn refuse(&self, reason: String) -> io::Error {
        if self.refusal().is_none() {
            tracing::error!(reason, "a snapshot cannot be transferred");
        }
        *self.refusal.lock() = Some((Instant::now(), reason.clone()));
        io::Error::new(io::ErrorKind::StorageFull, reason)
    }

    fn refuse_receiver(&self, id: NodeId, shortage: Shortage) -> io::Error {
        self.refuse(format!("node {id} cannot catch up, because {shortage}"))
    }

    /// Fails if the peer `id` would refuse a complete snapshot, so that none is written in vain. `replaced` is the space
    /// that the peer gains by deleting its old state. In case of doubt, the peer decides when it is offered the file.
    pub(crate) fn expect_room_on(&self, id: NodeId, disk: Space, replaced: u64) -> io::Result<()> {
        let receive = Operation::Receive {
            size: self.machines.copy_bytes(),
            arrived: 0,
            replaced: 0,
        };
        let free = disk.free.saturating_add(replaced);
        let disk = Space { free, ..disk };
        let checked = disk.check(receive);
        checked.map_err(|shortage| self.refuse_receiver(id, shortage))
    }

    /// Reserves the space for a snapshot that this node, `id`, is offered.
    pub(crate) fn make_room(&self, id: NodeId, size: u64, arrived: u64) -> io::Result<Reservation> {
        let reserved = self.machines.budget().reserve(Operation::Receive {
            size,
            arrived,
            replaced: self.machines.replaceable_bytes(),
        });
        reserved.map_err(|shortage| self.refuse_receiver(id, shortage))
    }

    /// Whether a peer needs a complete copy instead of `own`, because `own` refers to maps.
    pub(crate) async fn is_needed_for(own: &SnapshotFile) -> io::Result<bool> {
        let own = own.clone();
        let maps = tokio::task::spawn_blocking(move || maps_of(&own)).await??;
        Ok(!maps.is_empty())
    }

    /// A self-contained snapshot that covers at least as much as `own`. It may have yet to be written.
    pub(crate) async fn complete(&self, own: &SnapshotFile) -> io::Result<Sending> {
        let needs_copy = Self::is_needed_for(own).await?;
        let needed = own.meta().last_log_id.map(|id| id.index);
        let state_bytes = self.machines.copy_bytes();
        let new = |file, covered| {
            let kept_until = Mutex::new(Instant::now());
            Arc::new(Copy {
                file,
                covered,
                state_bytes,
                kept_until,
            })
        };
        let copy = if needs_copy {
            // A peer that had no room for the last copy may have room after data was deleted.
            let has_shrunk = |copy: &Copy| state_bytes < copy.state_bytes / 4 * 3;
            let mut last = self.last.lock();
            last.take_if(|copy| {
                copy.covered < needed || has_shrunk(copy) || copy.file.has_failed()
            });
            Arc::clone(last.get_or_insert_with(|| {
                let (file, feed) = OutgoingSnapshot::with_feed();
                let copy = new(file, self.machines.dispatched());
                #[allow(
                    clippy::disallowed_methods,
                    reason = "it ends with the copy or the machines"
                )]
                tokio::spawn(self.clone().write(feed));
                copy
            }))
        } else {
            new(OutgoingSnapshot::of(own.clone()), needed)
        };
        let mut transfers = self.transfers.lock();
        transfers.running += 1;
        transfers.short_since = None;
        Ok(Sending {
            copy,
            transfers: Arc::clone(&self.transfers),
            has_arrived: false,
        })
    }

    async fn write(self, feed: SnapshotFeed) {
        let started = Instant::now();
        match self.machines.write_for_peer(&feed).await {
            Ok(file) => {
                tracing::info!(snapshot = %file.id(), elapsed = ?started.elapsed(), "wrote a snapshot for another node");
            }
            Err(MachineError::NoRoom(shortage)) => {
                self.refuse(format!(
                    "another node cannot catch up from this one, because {shortage}"
                ));
            }
            Err(error) => tracing::warn!(%error, "cannot write a snapshot for another node"),
        }
    }

    /// Whether a copy takes disk space, or is being written.
    pub fn has_copy(&self) -> bool {
        let last = self.last.lock();
        last.as_ref().is_some_and(|copy| !copy.file.has_failed())
    }

    /// The last entry that a copy is known to cover, while that copy is being sent.
    pub(crate) fn index_in_transfer(&self) -> Option<LogIndex> {
        let last = self.last.lock();
        let sent = last.as_ref().filter(|copy| Arc::strong_count(copy) > 1);
        sent?.covered
    }

    /// Deletes the last copy if it is no longer needed. Returns whether the log must not be purged,
    /// because a peer that gets a snapshot needs the entries after it. If the log `is_short` of room,
    /// the copy and the log are kept only during a transfer.
    pub fn tidy_up(&self, is_short: bool) -> bool {
        let is_over = |copy: &mut Arc<Copy>| {
            let has_expired = *copy.kept_until.lock() <= Instant::now();
            Arc::strong_count(copy) == 1 && (is_short || has_expired || copy.file.has_failed())
        };
        let mut last = self.last.lock();
        if let Some(over) = last.take_if(is_over) {
            // The system takes a while to free a large file.
            tokio::task::spawn_blocking(|| drop(over));
        }
        let is_resumable = last
            .as_ref()
            .is_some_and(|copy| copy.state_bytes > LARGE_BYTES);
        let mut transfers = self.transfers.lock();
        transfers.keep_log(Instant::now(), is_resumable, is_short)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_kept_during_a_transfer_and_briefly_afterwards() {
        let (start, mut transfers) = (Instant::now(), Transfers::default());
        assert!(!transfers.keep_log(start, false, false));
        transfers.running = 1;
        assert!(transfers.keep_log(start, false, false));
        let end = start + Duration::from_secs(3_600);
        assert!(transfers.keep_log(end, false, false));
        (transfers.running, transfers.last_arrival) = (0, Some(end));
        assert!(transfers.keep_log(end, false, false));
        assert!(!transfers.keep_log(end, false, true));
        assert!(!transfers.keep_log(end + KEPT_AFTER_SUCCESS, false, false));
    }

    #[test]
    fn a_stuck_transfer_stops_retaining_the_log_after_a_timeout_when_space_is_low() {
        let mut transfers = Transfers {
            running: 1,
            ..Transfers::default()
        };
        let start = Instant::now();
        assert!(transfers.keep_log(start, true, true));
        assert!(transfers.keep_log(start + KEPT_WHILE_SHORT / 2, true, true));
        assert!(!transfers.keep_log(start + KEPT_WHILE_SHORT, true, true));
        assert!(!transfers.keep_log(start + 2 * KEPT_WHILE_SHORT, true, false));
    }
}

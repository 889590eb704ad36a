//! Complete snapshots ("copies") for other nodes. A node's own snapshots only refer to its maps, so
//! the node writes a complete snapshot when a peer needs one.
//!
//! The copy is newer than the snapshot that openraft offers, but openraft assumes that the peer got
//! the offered snapshot. openraft then sends entries that the peer already has, or offers a later
//! snapshot, which the peer accepts at once if its state already covers that snapshot.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rkv_machine::{
    MachineError, Machines, Operation, Purpose, Reservation, Shortage, Space, maps_of,
};
use rkv_storage::SnapshotFile;
use rkv_types::NodeId;

/// How long a copy is kept after an interrupted transfer, which can be resumed only with the same
/// file.
const KEPT_AFTER_FAILURE: Duration = Duration::from_secs(60);

/// How long a copy is kept after a transfer, so that the peer can begin to receive the entries
/// after it.
const KEPT_AFTER_SUCCESS: Duration = Duration::from_secs(5);

/// Only copies above this size stop log purging. A smaller copy is transferred before the log can
/// be purged beyond it.
const LARGE_BYTES: u64 = 16 << 20;

/// How long the status shows a refused transfer. A sender retries within this time.
const REFUSAL_SHOWN: Duration = Duration::from_secs(10);

/// Writes complete snapshots, and keeps the last one for a while. Clones share that snapshot.
#[derive(Debug, Clone)]
pub struct SnapshotCopies {
    machines: Machines,
    /// Locked while a copy is written.
    writing: Arc<tokio::sync::Mutex<()>>,
    last: Arc<Mutex<Option<Arc<Copy>>>>,
    /// The last transfer from or to this node that a disk had no room for.
    refusal: Arc<Mutex<Option<(Instant, String)>>>,
}

#[derive(Debug)]
struct Copy {
    file: SnapshotFile,
    /// The estimated size of the state when the file was written, in bytes.
    state_bytes: u64,
    kept_until: Mutex<Instant>,
}

/// A file that is being sent.
#[derive(Debug)]
pub(crate) struct Sending {
    copy: Arc<Copy>,
    pub(crate) has_arrived: bool,
}

impl Sending {
    pub(crate) fn file(&self) -> &SnapshotFile {
        &self.copy.file
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        let kept = match self.has_arrived {
            true => KEPT_AFTER_SUCCESS,
            false => KEPT_AFTER_FAILURE,
        };
        *self.copy.kept_until.lock() = Instant::now() + kept;
    }
}

impl SnapshotCopies {
    pub(crate) fn new(machines: Machines) -> Self {
        Self {
            machines,
            writing: Arc::default(),
            last: Arc::default(),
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

    /// A self-contained snapshot that covers at least as much as `own`.
    pub(crate) async fn complete(&self, own: &SnapshotFile) -> io::Result<Sending> {
        let state_bytes = self.machines.copy_bytes();
        let new = |file| {
            let kept_until = Mutex::new(Instant::now());
            Arc::new(Copy {
                file,
                state_bytes,
                kept_until,
            })
        };
        let sending = |copy| Sending {
            copy,
            has_arrived: false,
        };
        if !Self::is_needed_for(own).await? {
            return Ok(sending(new(own.clone())));
        }
        let _turn = self.writing.lock().await;
        let covers = |copy: &Arc<Copy>| copy.file.meta().last_log_id >= own.meta().last_log_id;
        // A peer that had no room for the last copy may have room after data was deleted.
        let has_shrunk = |copy: &Arc<Copy>| state_bytes < copy.state_bytes / 4 * 3;
        let last = self.last.lock().take();
        let last = last.filter(|copy| covers(copy) && !has_shrunk(copy));
        let copy = match last {
            Some(copy) => copy,
            None => {
                let started = Instant::now();
                let file = self.machines.write_snapshot(Purpose::Transfer).await;
                let file = file.map_err(|error| match error {
                    MachineError::NoRoom(shortage) => self.refuse(format!(
                        "another node cannot catch up from this one, because {shortage}"
                    )),
                    error => {
                        tracing::warn!(%error, "cannot write a snapshot for another node");
                        io::Error::other(error)
                    }
                })?;
                tracing::info!(snapshot = %file.id(), elapsed = ?started.elapsed(), "wrote a snapshot for another node");
                new(file)
            }
        };
        *self.last.lock() = Some(Arc::clone(&copy));
        Ok(sending(copy))
    }

    /// Deletes the last copy if it is no longer needed. Returns whether the log must not be purged,
    /// because a peer that gets a copy needs the entries after it. If the log `is_short` of room, a
    /// copy is kept only while it is being sent.
    pub fn tidy_up(&self, is_short: bool) -> bool {
        let Ok(_turn) = self.writing.try_lock() else {
            return true;
        };
        let is_over = |copy: &mut Arc<Copy>| {
            Arc::strong_count(copy) == 1 && (is_short || *copy.kept_until.lock() <= Instant::now())
        };
        let mut last = self.last.lock();
        if let Some(over) = last.take_if(is_over) {
            // The system takes a while to free a large file.
            tokio::task::spawn_blocking(|| drop(over));
        }
        last.as_ref().is_some_and(|it| it.file.size() > LARGE_BYTES)
    }
}

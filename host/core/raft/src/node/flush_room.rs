//! Keeps flushes small on a disk that has no room for a copy of the data.
//!
//! A flush copies every page that it changes, so a few bytes of scattered deletes can need as much space as the whole map.
//! The leader therefore adds a flush point, and lets commands wait for its flush, before the changed pages outgrow the room.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::RaftNode;
use super::checkpoints::Checkpoints;
use super::disk_space::NOT_FLUSHED;
use crate::base::ProposeError;

/// The bytes of pages that a command is assumed to change until it is applied: one page for each operation of a transaction.
const COMMAND_BYTES: u64 = 128 * 4096;

/// How often the first waiting command checks for room.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The leader's limit on the size of a flush, and the commands that count against it.
#[derive(Debug, Default)]
pub(super) struct FlushRoom {
    /// The bytes of pages that a flush may copy. `None` if there is room for any flush.
    pub(super) bytes: Mutex<Option<u64>>,
    /// Locked by the first command of the queue, so that commands proceed in order.
    turn: tokio::sync::Mutex<()>,
    /// Locked by the command that gets the next room. The first of the queue and those that skip the queue get this lock
    /// in the order of their arrival, so that neither can starve the other.
    front: tokio::sync::Mutex<()>,
    in_flight: AtomicU64,
}

/// How a command queues for room in a flush, and what happens if its time ends there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Queueing {
    /// It skips all of the queue but its first command, and proceeds.
    Ahead,
    OrProceed,
    /// It is refused if it has queued behind others. If a whole queue proceeded, its flush would fill the disk.
    OrRefuse,
}

/// Counts a command as proposed and not yet applied, until it is dropped.
#[derive(Debug)]
pub(crate) struct InFlight<'a>(&'a AtomicU64);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl FlushRoom {
    /// Waits for the command's turn, and then until `has_room`.
    async fn enter<F: Future<Output = bool>>(
        &self,
        timeout: Duration,
        queueing: Queueing,
        has_room: impl Fn() -> F,
    ) -> Result<InFlight<'_>, ProposeError> {
        let first = (queueing != Queueing::Ahead).then(|| self.turn.try_lock().ok());
        let has_queued = matches!(first, Some(None));
        let wait = async {
            let turn = match has_queued {
                true => Some(self.turn.lock().await),
                false => first.flatten(),
            };
            let front = self.front.lock().await;
            while !has_room().await {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            (front, turn)
        };
        // Boxed, so that this large future does not enlarge the future of every write.
        let locks = Box::pin(tokio::time::timeout(timeout, wait)).await;
        if locks.is_err() && has_queued && queueing == Queueing::OrRefuse {
            return Err(ProposeError::NoRoom(NOT_FLUSHED.to_owned()));
        }
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        Ok(InFlight(&self.in_flight))
    }
}

impl RaftNode {
    /// Waits until the next flush has room for another command, but no longer than `timeout`: deletes
    /// must work even if flushes do not. Keep the result until the command is applied.
    pub(crate) async fn wait_for_flush_room(
        self: &Arc<Self>,
        timeout: impl FnOnce() -> Duration,
        queueing: Queueing,
    ) -> Result<Option<InFlight<'_>>, ProposeError> {
        let room = &self.disks.flush_room;
        if room.bytes.lock().is_none() {
            return Ok(None);
        }
        let has_room = || self.make_flush_room();
        room.enter(timeout(), queueing, has_room).await.map(Some)
    }

    /// Each voter's share of the pages that a flush may copy, in bytes. `None` if there is room for any flush. A follower knows only
    /// its own disk.
    pub fn flush_room_of_each_node(&self) -> Option<u64> {
        let bytes = (*self.disks.flush_room.bytes.lock())?;
        Some(bytes / self.view().voters().len().max(1) as u64)
    }

    /// Whether another command may be proposed. Adds flush points if the applied commands have used up the room.
    async fn make_flush_room(self: &Arc<Self>) -> bool {
        let room = &self.disks.flush_room;
        let Some(bytes) = *room.bytes.lock() else {
            return true;
        };
        let in_flight = room.in_flight.load(Ordering::Relaxed);
        // Each command may add all of the room for copies to a rollback state, so they run one at a time.
        if in_flight > 0 && self.disks.are_close() && self.rollback_bytes().is_some() {
            return false;
        }
        let machines = self.machines.all().into_iter();
        let maps: Vec<_> = machines
            .filter_map(|handle| Some((handle.view().file.clone()?, handle)))
            .collect();
        let copied: u64 = maps.iter().map(|(file, _)| file.copied_bytes()).sum();
        if copied <= bytes {
            return copied + in_flight * COMMAND_BYTES <= bytes;
        }
        for (file, handle) in maps {
            // Waiting does not help a flush that has no room, or that has failed.
            if file.usage().waits_for_room || file.check().is_err() {
                return true;
            }
            let node = Arc::clone(self);
            let checkpoints = Checkpoints { node, handle };
            if file.has_unfrozen_writes() && checkpoints.propose(false).await.is_err() {
                return true;
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};
    use std::future::ready;

    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn lease_renewals_and_queued_deletes_are_admitted_alternately() {
        let (room, free) = (FlushRoom::default(), Cell::new(0_u32));
        let order = RefCell::new(String::new());
        let has_room = || ready(free.replace(free.get().saturating_sub(1)) > 0);
        let send = async |name: char, queueing: Queueing| {
            let entered = room.enter(Duration::from_secs(60), queueing, has_room);
            drop(entered.await.unwrap());
            order.borrow_mut().push(name);
        };
        let deletes = join_all(['a', 'b', 'c', 'd'].map(|name| send(name, Queueing::OrRefuse)));
        let renewals = async {
            tokio::time::sleep(POLL_INTERVAL / 2).await;
            send('1', Queueing::Ahead).await;
            send('2', Queueing::Ahead).await;
        };
        let flush = async {
            for _ in 0..6 {
                tokio::time::sleep(POLL_INTERVAL * 10).await;
                free.set(1);
            }
        };
        tokio::join!(deletes, renewals, flush);
        assert_eq!(*order.borrow(), "a1b2cd");
    }
}

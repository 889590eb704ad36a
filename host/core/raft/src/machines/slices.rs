//! Limits how much work the batches for one machine put into the log ahead of other callers.
//!
//! A machine applies its commands in the order of the log, so a call waits for all that was proposed before it. The leader
//! therefore proposes a batch in slices, which it sizes by the fuel that recent commands have burnt.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::base::Locks;

/// A batch with at most this many commands is no different from as many single calls, and waits for no turn.
pub(super) const FEW_COMMANDS: usize = 16;

/// The most commands in a slice. The fuel estimate comes from earlier commands, and is too low when costly commands follow cheap
/// ones. This limit bounds the delay for other callers, and the memory for responses.
const MAX_COMMANDS: usize = 128;

/// The fuel of one slice: about 50 ms.
const SLICE_FUEL: u64 = 50_000_000;

/// A command counts with at least this much fuel, for the work of the host.
const FUEL_PER_PERMIT: u64 = 50_000;

const SLICE_PERMITS: usize = (SLICE_FUEL / FUEL_PER_PERMIT) as usize;

/// One slice is replicated while another is applied.
const PERMITS: usize = 2 * SLICE_PERMITS;

#[derive(Debug)]
pub(super) struct Slices {
    /// The expected fuel of one command.
    cost: AtomicU64,
    room: Semaphore,
    /// Only one batch of each caller queues for room, so that callers take turns.
    turns: Locks<Option<String>>,
}

impl Default for Slices {
    fn default() -> Self {
        Self {
            cost: AtomicU64::new(SLICE_FUEL / FEW_COMMANDS as u64),
            room: Semaphore::new(PERMITS),
            turns: Locks::default(),
        }
    }
}

impl Slices {
    /// Waits for room, and returns how many of `wanted` commands may be proposed. Keep the permit until they are applied.
    pub(super) async fn enter(
        &self,
        caller: &Option<String>,
        wanted: usize,
    ) -> (usize, Option<SemaphorePermit<'_>>) {
        let _turn = self.turns.of(caller).lock_owned().await;
        let each = self.cost.load(Ordering::Relaxed).div_ceil(FUEL_PER_PERMIT) as usize;
        let each = each.clamp(1, SLICE_PERMITS);
        let count = wanted.min(SLICE_PERMITS / each).min(MAX_COMMANDS);
        let permit = self.room.acquire_many((count * each) as u32).await;
        (count, permit.ok())
    }

    /// Records the work of the machine during a slice. The expected cost falls slowly, because cheap and costly batches may
    /// alternate.
    pub(super) fn record(&self, fuel: u64, commands: u64) {
        let earlier = self.cost.load(Ordering::Relaxed);
        let cost = (fuel / commands.max(1)).max(earlier / 2);
        self.cost.store(cost.min(SLICE_FUEL), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use futures::future::join_all;

    use super::*;

    #[tokio::test]
    async fn more_commands_of_a_batch_are_proposed_at_once_if_cheap_and_fewer_if_costly() {
        let slices = Slices::default();
        let mut counts = Vec::new();
        for fuel in [[1_000; 7].as_slice(), &[5_000_000, u64::MAX, 0]].concat() {
            counts.push(slices.enter(&None, 1_000).await.0);
            slices.record(fuel, 1);
        }
        assert_eq!(counts, [15, 31, 62, 125, 128, 128, 128, 128, 10, 1]);
    }

    #[tokio::test]
    async fn a_caller_with_many_queued_batches_does_not_starve_another_caller() {
        let (slices, order) = (Slices::default(), RefCell::new(String::new()));
        let send = async |caller: char| {
            let _room = slices.enter(&Some(caller.into()), 1_000).await;
            order.borrow_mut().push(caller);
            tokio::task::yield_now().await;
        };
        join_all("aaaaaaaab".chars().map(send)).await;
        assert_eq!(*order.borrow(), "aaabaaaaa");
    }
}

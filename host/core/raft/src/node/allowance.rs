//! Slows commands down to the pace at which a disk can take them.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

/// How often a waiting command checks for room.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The bytes of commands that a leader may propose before it measures the disk again. Unlimited at first.
#[derive(Debug)]
pub(crate) struct Allowance(AtomicI64);

impl Default for Allowance {
    fn default() -> Self {
        Self(AtomicI64::new(i64::MAX))
    }
}

impl Allowance {
    pub(crate) fn set(&self, bytes: i64) {
        self.0.store(bytes, Ordering::Relaxed);
    }

    /// Takes room for a command, unless none is left. The last command may be larger than the room.
    fn try_take(&self, bytes: usize) -> bool {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let take = |room: i64| (room > 0).then(|| room - bytes);
        let relaxed = Ordering::Relaxed;
        self.0.fetch_update(relaxed, relaxed, take).is_ok()
    }

    /// Waits for room for a command. Returns false after the timeout.
    pub(crate) async fn take(&self, bytes: usize, timeout: impl FnOnce() -> Duration) -> bool {
        if self.try_take(bytes) {
            return true;
        }
        let wait = async {
            while !self.try_take(bytes) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        // Boxed, so that this large future does not enlarge the future of every write.
        Box::pin(tokio::time::timeout(timeout(), wait))
            .await
            .is_ok()
    }
}

/// The growth of the log during a transfer that is paced. With the entries of two snapshots, the logs of the sender and of the
/// receiver then stay within their budget of 1 GiB.
const PACED_GROWTH: std::ops::Range<u64> = 64 << 20..448 << 20;

/// Writers get the remaining growth in this many seconds, but at least [`MIN_SPEED`] bytes a second.
const PACED_SECONDS: u64 = 60;
const MIN_SPEED: u64 = 256 << 10;

/// The pauses of a command. A shorter one is left out.
const MIN_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// Slows down writers while a peer gets a snapshot, because no log can be purged meanwhile. Refuses nothing, and gives up once
/// the budget is exceeded anyway, so that a peer that hangs does not slow the cluster down for long.
#[derive(Debug, Default)]
pub(crate) struct TransferPace {
    /// In bytes a second. 0 means unlimited.
    speed: AtomicU64,
    /// Each command that pauses holds a clone.
    pausing: Arc<()>,
}

impl TransferPace {
    /// Notes the bytes that the log has gained since the state that is being sent.
    pub(crate) fn follow(&self, growth: Option<u64>) {
        let growth = growth.filter(|growth| PACED_GROWTH.contains(growth));
        let speed = |growth: u64| ((PACED_GROWTH.end - growth) / PACED_SECONDS).max(MIN_SPEED);
        self.speed.store(growth.map_or(0, speed), Ordering::Relaxed);
    }

    /// The pause of a command is in proportion to its size, so that small commands do not wait for large ones.
    pub(crate) async fn pause(&self, bytes: usize) {
        let micros = (bytes * Arc::strong_count(&self.pausing)) as u64 * 1_000_000;
        let micros = micros.checked_div(self.speed.load(Ordering::Relaxed));
        let pause = Duration::from_micros(micros.unwrap_or(0)).min(MAX_PAUSE);
        if pause >= MIN_PAUSE {
            let _pausing = Arc::clone(&self.pausing);
            Box::pin(tokio::time::sleep(pause)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::future::join_all;
    use tokio::time::Instant;

    use super::*;

    /// The growth of the log in MiB, if writers of 16 MB/s each go on during a transfer of so many seconds.
    async fn growth_mib(writers: usize, bytes: usize, seconds: u64) -> u64 {
        let (pace, growth, start) = (TransferPace::default(), Cell::new(0_u64), Instant::now());
        let write = async |_: usize| {
            while start.elapsed().as_secs() < seconds {
                pace.pause(bytes).await;
                tokio::time::sleep(Duration::from_micros(bytes as u64 / 16)).await;
                growth.set(growth.get() + bytes as u64);
                pace.follow(Some(growth.get()));
            }
        };
        join_all((0..writers).map(write)).await;
        growth.get() >> 20
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_transfer_throttles_writers_only_temporarily() {
        for (writers, bytes) in [(1, 100 << 10), (4, 100 << 10), (16, 16 << 10)] {
            assert!((300..448).contains(&growth_mib(writers, bytes, 120).await));
        }
        assert!(growth_mib(1, 100 << 10, 360).await > 1_024);
    }

    #[test]
    fn a_command_may_exceed_the_write_budget_and_later_ones_are_refused_until_a_refill() {
        let room = Allowance::default();
        room.set(10);
        let taken = [9, 99, 1].map(|bytes| room.try_take(bytes));
        assert_eq!(taken, [true, true, false]);
        room.set(1);
        assert!(room.try_take(1));
    }
}

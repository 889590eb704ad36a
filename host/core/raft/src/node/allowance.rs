//! Slows commands down to the pace at which a disk can take them.

use std::sync::atomic::{AtomicI64, Ordering};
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_larger_than_the_room_is_the_last_one() {
        let room = Allowance::default();
        room.set(10);
        let taken = [9, 99, 1].map(|bytes| room.try_take(bytes));
        assert_eq!(taken, [true, true, false]);
        room.set(1);
        assert!(room.try_take(1));
    }
}

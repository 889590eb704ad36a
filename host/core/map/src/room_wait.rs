//! Lets writes wait on a full disk, where a failure would stop the node.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

/// The pause before a full disk is tried again.
pub(crate) const FULL_PAUSE: Duration = Duration::from_millis(200);

/// Whether the disk, or the user's quota on the disk, had no room for a write.
pub fn is_out_of_space(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded)
}

/// Repeats writes while the disk is full. Disabled at first, so that tools fail instead. Clones share the state.
#[derive(Debug, Clone, Default)]
pub struct RoomWait {
    is_enabled: Arc<AtomicBool>,
    waiting: Arc<AtomicUsize>,
}

impl RoomWait {
    /// Disabling also ends the current waits.
    pub fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, Ordering::Relaxed);
    }

    /// Whether a write is waiting.
    pub fn is_waiting(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }

    /// Repeats `attempt` for as long as its error `is_full`, and blocks meanwhile. `target` is for the log.
    ///
    /// An attempt must write all its data again. After a failed sync the OS may have dropped the data, and another sync
    /// alone would report success.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub fn retry<T, E>(
        &self,
        target: &str,
        is_full: impl Fn(&E) -> bool,
        attempt: impl Fn() -> Result<T, E>,
    ) -> Result<T, E> {
        let waits = |result: &Result<T, E>| {
            result.as_ref().is_err_and(&is_full) && self.is_enabled.load(Ordering::Relaxed)
        };
        let mut result = attempt();
        if waits(&result) {
            tracing::error!(file = target, "the disk is full: a write waits for room");
            self.waiting.fetch_add(1, Ordering::Relaxed);
            while waits(&result) {
                std::thread::sleep(FULL_PAUSE);
                result = attempt();
            }
            self.waiting.fetch_sub(1, Ordering::Relaxed);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::io::ErrorKind::{Other, QuotaExceeded, StorageFull};

    use super::*;

    #[test]
    fn only_out_of_space_errors_are_retried_and_only_while_waiting_is_enabled() {
        for (kind, is_enabled, is_repeated) in [
            (StorageFull, true, true),
            (QuotaExceeded, true, true),
            (Other, true, false),
            (StorageFull, false, false),
        ] {
            let (wait, has_failed) = (RoomWait::default(), Cell::new(false));
            wait.set_enabled(is_enabled);
            let result = wait.retry("file", is_out_of_space, || {
                if has_failed.replace(true) {
                    Ok(wait.is_waiting())
                } else {
                    Err(io::Error::from(kind))
                }
            });
            assert_eq!(result.ok(), is_repeated.then_some(true), "{kind}");
            assert!(!wait.is_waiting());
        }
    }

    #[test]
    fn disabling_the_wait_for_disk_space_makes_a_waiting_operation_fail() {
        let wait = RoomWait::default();
        wait.set_enabled(true);
        let result: io::Result<()> = wait.retry("file", is_out_of_space, || {
            wait.set_enabled(!wait.is_waiting());
            Err(StorageFull.into())
        });
        assert!(result.is_err());
    }
}

//! Runs the work of a stored machine that is due.

use rkv_wasm::{Cause, Context, Event};

use super::{Done, Stored};
use crate::{Failed, StateError};

/// The number of consecutive traps of `wake` after which the clock is paused.
const WAKE_ATTEMPTS: u32 = 3;

impl Stored {
    /// One call of `wake`, which may exceed the quota by a tenth.
    pub(super) fn attempt_wake(&mut self, now: Context, traps: u32) -> Done<Vec<Event>> {
        let quota_bytes = self.setup.limits.quota_bytes;
        let quota_bytes = quota_bytes.saturating_add(quota_bytes / 10);
        self.attempt(quota_bytes, |instance, map| {
            instance.wake(map, now, traps).map(Ok)
        })
    }

    /// Calls the module's `wake` to run the work that is due. After `WAKE_ATTEMPTS` failures, pauses the clock at
    /// `now`.
    pub(super) fn wake(&mut self, now: Context) -> Result<Vec<Event>, StateError> {
        self.access().map.wake_at(None);
        for traps in 0..WAKE_ATTEMPTS {
            let wake = |this: &mut Self| this.transaction(|this| this.attempt_wake(now, traps));
            match self.recorded(None, now, None, &[], wake)? {
                Ok(events) => {
                    // After the transaction, so that no rule can undo an expiry.
                    let _cannot_refuse = self.judge(now, Cause::Expiry, None)?;
                    self.settle_rules(true)?;
                    return Ok(events);
                }
                Err(failed) => {
                    let (machine, index) = (self.setup.machine.as_deref(), now.index);
                    tracing::warn!(machine, index, traps, ?failed, "a timer failed");
                    if let Failed::Trapped(kind) = failed {
                        self.timer_trap = Some(kind);
                    }
                }
            }
        }
        let map = &mut self.access().map;
        // Keep the work due, so that the next module runs it.
        map.wake_at(Some(now.time.steady_ms));
        map.pause_clock(Some(now.time.steady_ms));
        Ok(Vec::new())
    }
}

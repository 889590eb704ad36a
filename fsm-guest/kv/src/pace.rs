//! Spreads the work that no client has asked for over the log: the expiry of leases, and the removal of deleted data.
//!
//! While such work is due, `wake` runs before every entry, so a step for each `wake` would make a writer wait for the steps
//! of all writers before it. A command therefore only pays for about as much work as it has caused. Whole steps are left to
//! ticks. The leader proposes one tick at a time, so they come as fast as its disk and its processor allow.

/// The work of one step. It takes a few milliseconds, or a few hundred reads of a disk. A command can wait for two steps.
pub(crate) const STEP: u64 = 512;

/// Work that cannot be divided may exceed a step by far, and must not hold up later work for long.
pub(crate) const MAX_DEBT: u64 = 2 * STEP;

/// The least work that an entry without a command pays for.
const TICK_WORK: u64 = STEP / 16;

/// The shortest time between two whole steps. A refused command leaves no trace, so it looks like a tick.
const MIN_INTERVAL_MS: u64 = 4;

/// After this time, a step does not wait for a tick.
const MAX_INTERVAL_MS: u64 = 250;

/// An account of work.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pace {
    /// The work that was done, and that no entry has paid for yet.
    pub(crate) debt: u64,
    /// The steady time at which all debt was last forgiven.
    pub(crate) settled_ms: u64,
    /// Whether no command has followed the last `wake`.
    pub(crate) was_tick: bool,
}

impl Pace {
    pub(crate) fn begin_wake(&mut self, now_ms: u64) {
        let mut interval_ms = MAX_INTERVAL_MS;
        if std::mem::replace(&mut self.was_tick, true) {
            self.debt = self.debt.saturating_sub(TICK_WORK);
            interval_ms = MIN_INTERVAL_MS;
        }
        if now_ms.abs_diff(self.settled_ms) >= interval_ms {
            (self.debt, self.settled_ms) = (0, now_ms);
        }
    }

    /// Notes a command that pays for `work`.
    pub(crate) fn pay(&mut self, work: u64) {
        self.debt = self.debt.saturating_sub(work);
        self.was_tick = false;
    }

    pub(crate) fn spend(&mut self, work: u64) {
        self.debt = self.debt.saturating_add(work).min(MAX_DEBT);
    }
}

//! Slows down a timer that keeps setting itself to a time in the past, without getting closer to the present.

use super::armed::{Armed, Late};
use super::due::{Due, Timer};
use super::retries;
use crate::key::entry;
use crate::tx::DueTime;
use crate::{Timestamp, Tx};

/// This many runs without progress are followed by no pause.
const FREE_STALLS: u32 = 2;

/// Looks at the time that a successful run has given its own timer. `before` is from the run before it.
pub(super) fn check(tx: &mut Tx<'_>, (due, timer): (&Due, Timer), round: u64, before: Late) {
    let (table, key) = (timer.table, due.key());
    let values = tx.entries_of(table, key, tx.stored(table, key).as_deref());
    let Some(Some(time)) = values.get(timer.position) else {
        return;
    };
    let next = entry(due.id, time, key);
    let by_ms = match DueTime::of(&next) {
        DueTime::Steady(time) => tx.now.steady_ms.saturating_sub(time.0),
        DueTime::Wall(time) => {
            let now_ms = Timestamp::of_clock(tx.now.time_ms).unix_ms();
            (now_ms - time.unix_ms()).max(0).unsigned_abs()
        }
    };
    // A timer that works through a batch sets itself to the present.
    if by_ms == 0 {
        return;
    }
    // The entries differ only in their times. A constant distance means that the time is counted back from the present.
    let has_stalled = next <= due.entry || by_ms == before.by_ms;
    // Progress does not reset the count: a time that is derived from the present advances during each pause.
    let stalls = before.stalls.saturating_add(has_stalled.into());
    let slot = (table, timer.index(), key);
    let mut armed = Armed::of(tx, slot, time);
    armed.late = Some(Late { by_ms, stalls });
    armed.save(tx, slot);
    if let Some(earlier) = stalls.checked_sub(FREE_STALLS + 1).filter(|_| has_stalled) {
        retries::hold_back(tx, (due, timer), round, &next, earlier);
    }
}

//! Timers. A timer is an index on a time field, and its function is called for each row whose time has come.
//!
//! A row keeps its field and its entry until the function has succeeded. Each timer has a cursor that moves over its
//! entries. An entry that stays behind the cursor waits for a [retry](retries), or is set aside after a trap.

mod armed;
mod due;
mod retries;
mod stalls;
mod wall_clock;

use rkv_fsm::log;
use rkv_fsm::stored::Span;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::definition::Row;
use crate::failure::MALFORMED;
use crate::key::{entry, shown};
use crate::layout::{self, NEXT_TIMER, PASSED, Pace, TIMERS, json, own_key};
use crate::tx::DueTime;
use crate::{Cursor, Db, Failure, Result, Tx, refuse, row, schedules};
use armed::{Armed, Late, Slot};
pub(crate) use due::Due;
pub(crate) use retries::cancel as cancel_retry;
#[cfg(not(target_arch = "wasm32"))]
pub(crate) use retries::exceptions;

/// A timer is stopped after it has trapped on this many rows. Each trap costs several log entries, and every wake reads
/// the list of these rows.
const MAX_ASIDE: usize = 100;

/// The pause of all timers if the quota has no room for their records.
pub(crate) const FULL_PAUSE_MS: u64 = 5_000;

/// The host allows a wake a tenth more than the quota. Functions may use a twentieth of the quota in addition, and retries a
/// twelfth. The rest is for the rows that are set aside.
const WAKE_SHARE: u64 = 10;
const FUNCTION_SHARE: u64 = 20;
const RETRY_SHARE: u64 = 12;

/// The state of all timers. The host reads `aside`, `retries`, `full_until` and `wall_clock`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Timers {
    pace: Pace,
    aside: Vec<Aside>,
    /// Retries of an earlier round are due at once.
    round: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    retries: Option<retries::Summary>,
    /// The steady time until which no timer runs, because the quota is full.
    #[serde(skip_serializing_if = "Option::is_none")]
    full_until: Option<u64>,
    /// The steady timers that are set to a time of the wall clock.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    wall_clock: Vec<String>,
}

/// A row on which a timer has trapped. The timer skips it until [`Timers::restart`].
#[derive(Debug, Serialize, Deserialize)]
struct Aside {
    table: String,
    timer: String,
    key: Box<RawValue>,
    entry: Cursor,
    /// Whether the whole timer is stopped, because too many of its rows have trapped.
    stopped: bool,
}

/// Schedules the new `entry` of the timer with this id.
pub(crate) fn arm(tx: &mut Tx<'_>, id: u32, entry: &[u8]) {
    let time = DueTime::of(entry);
    // A cursor never passes the present time.
    if time.has_come(tx.now) {
        rewind(tx, id, entry);
        tx.has_armed_overdue = true;
    }
    let due_ms = time.wake_ms(tx.now);
    let next_ms: Option<u64> = layout::read(tx.map(), NEXT_TIMER);
    if next_ms.is_none_or(|next_ms| due_ms < next_ms) && tx.catalog.import.is_none() {
        tx.write(NEXT_TIMER.to_vec(), Some(&json(&due_ms)));
        tx.catalog.wake(tx.map_mut(), Some(due_ms));
    }
}

/// Called after a write has moved the entry of a timer. `times` are the packed times before and after the write.
pub(crate) fn note_move(tx: &mut Tx<'_>, slot: Slot<'_>, times: [Option<&[u8]>; 2]) {
    armed::update(tx, slot, times);
    if times.into_iter().flatten().any(wall_clock::is_mistaken) {
        let mut timers = Timers::read(tx);
        let found = wall_clock::find(tx, &timers.wall_clock);
        if found != timers.wall_clock {
            timers.wall_clock = found;
            tx.write(TIMERS.to_vec(), Some(&json(&timers)));
        }
    }
}

/// Runs a step of the timers. Returns false, and undoes the step, if the host would refuse it for its size. The host would
/// otherwise pause the clock of the whole service.
pub(crate) fn within_quota(tx: &mut Tx<'_>, step: impl FnOnce(&mut Tx<'_>)) -> bool {
    let before = tx.usage();
    if before.used_bytes <= before.quota_bytes {
        // The shares suffice, so no undo log is needed.
        step(tx);
        return true;
    }
    let allowed = before
        .quota_bytes
        .saturating_add(before.quota_bytes / WAKE_SHARE);
    let done = tx.attempt(|tx| {
        step(tx);
        match tx.usage().used_bytes > allowed.max(before.used_bytes) {
            true => refuse(0, "the quota is full"),
            false => Ok(()),
        }
    });
    done.is_ok()
}

/// Moves the cursor of a timer back to `entry`, if it has passed that entry.
fn rewind(tx: &mut Tx<'_>, id: u32, entry: &[u8]) {
    let key = own_key(PASSED, id);
    if tx.map().get(&key).is_some_and(|cursor| *cursor > *entry) {
        tx.write(key, Some(entry));
    }
}

/// Moves the cursors past these entries.
fn pass(tx: &mut Tx<'_>, all: &[Due]) {
    let mut moved = Vec::new();
    for due in all.iter().rev().filter(|it| it.retry.is_none()) {
        if !moved.contains(&due.id) {
            moved.push(due.id);
            tx.write(
                own_key(PASSED, due.id),
                Some(&[&due.entry[..], &[0]].concat()),
            );
        }
    }
}

impl Timers {
    pub(crate) fn read(db: &Db<'_>) -> Self {
        layout::read(db.map(), TIMERS)
    }

    /// Makes all timers that have failed or trapped due again.
    pub(crate) fn restart(tx: &mut Tx<'_>) {
        schedules::restart(tx);
        let cursors: Vec<_> = tx.map().scan(Span::prefix(PASSED)).collect();
        for (key, _) in cursors {
            tx.write(key, None);
        }
        armed::ensure_salt(tx);
        let round = retries::next_round(tx);
        Self {
            round,
            ..Self::default()
        }
        .save(tx);
    }

    /// Runs the functions for the entries `all`.
    pub(crate) fn run(&mut self, tx: &mut Tx<'_>, all: &[Due]) {
        // Before the functions, which may move a cursor back.
        pass(tx, all);
        for due in all {
            if !self.run_one(tx, due) {
                // The later entries still run, because their functions may free space.
                rewind(tx, due.id, &due.entry);
                self.full_until = Some(tx.now.steady_ms + FULL_PAUSE_MS);
            }
        }
        self.pace.raise();
    }

    /// Returns false if the function has failed and there is no room to schedule a retry.
    fn run_one(&mut self, tx: &mut Tx<'_>, due: &Due) -> bool {
        // The function for an earlier row may have changed or deleted this one.
        let is_ready = retries::is_ready(tx, due);
        let (Some(timer), true) = (self.runnable(due), is_ready) else {
            retries::release(tx, due);
            return true;
        };
        let before = tx.usage();
        let allowed = |share: u64| {
            before
                .quota_bytes
                .saturating_add(before.quota_bytes / share)
        };
        let done = tx.attempt(|tx| {
            tx.has_armed_overdue = false;
            if let Some(late) = fire(tx, due, timer)?
                && tx.has_armed_overdue
            {
                stalls::check(tx, (due, timer), self.round, late);
            }
            match tx.usage().used_bytes > allowed(FUNCTION_SHARE).max(before.used_bytes) {
                true => refuse(0, "the quota or the disks are full"),
                false => Ok(()),
            }
        });
        let Err(failure) = done else { return true };
        let has_room = due.retry.is_some() || before.used_bytes < allowed(RETRY_SHARE);
        if has_room {
            retries::schedule(tx, (due, timer), self.round, &failure);
        }
        has_room
    }

    /// The timer of an entry, unless the module lacks the timer, or the entry is set aside.
    fn runnable(&self, due: &Due) -> Option<due::Timer> {
        let is_aside = self.aside.iter().any(|it| it.entry.0 == due.entry);
        due.timer
            .filter(|timer| !is_aside && !self.is_stopped(*timer))
    }

    fn aside_of(&self, timer: due::Timer) -> impl Iterator<Item = &Aside> {
        let all = self.aside.iter();
        all.filter(move |it| (&*it.table, &*it.timer) == timer.names())
    }

    fn is_stopped(&self, timer: due::Timer) -> bool {
        self.aside_of(timer).any(|it| it.stopped)
    }

    /// After a trap in a step of `all` rows, retries the first `part` of them. If that succeeds, one of the remaining
    /// rows has caused the trap, so the next step takes only those.
    pub(crate) fn run_part(&mut self, tx: &mut Tx<'_>, part: &[Due], all: usize) {
        self.run(tx, part);
        if part.len() < all {
            self.pace.set(all - part.len());
        }
    }

    /// Halves the step size after a trap in one of the rows `all`. If there is only one row, sets it aside.
    pub(crate) fn slow_down(&mut self, tx: &mut Tx<'_>, all: &[Due]) {
        self.pace.set(all.len() / 2);
        let [due] = all else { return };
        let Some(timer) = self.runnable(due) else {
            return;
        };
        let ((table, name), earlier) = (timer.names(), self.aside_of(timer).count());
        let until = "until the next activation or `rkv machine retry`";
        log::error(&format!(
            "the timer {table}.{name} has trapped on the row {}, which is set aside {until}",
            shown(due.key())
        ));
        // Return to full steps only after the timer's first bad row. After a second one, the next row will probably
        // trap, too.
        if earlier == 0 {
            self.pace = Pace::default();
        }
        let stopped = earlier + 1 >= MAX_ASIDE;
        if stopped {
            log::error(&format!("the timer {table}.{name} runs for no row {until}"));
        }
        pass(tx, all);
        retries::release(tx, due);
        self.aside.push(Aside {
            stopped,
            table: table.to_owned(),
            timer: name.to_owned(),
            key: due.key_as_json(),
            entry: Cursor(due.entry.clone()),
        });
    }

    /// Saves the state, and schedules the next wake.
    pub(crate) fn save(mut self, tx: &mut Tx<'_>) {
        self.aside
            .retain(|it| it.stopped || tx.map().get(&it.entry.0).is_some());
        self.retries = retries::summary(tx);
        self.wall_clock = wall_clock::find(tx, &self.wall_clock);
        // The pause lasts only while it holds a timer back.
        let full_until = self.full_until.take().filter(|ms| *ms > tx.now.steady_ms);
        let due_ms = self.next_ms(tx, DueTime::wake_ms);
        self.full_until = full_until.filter(|_| due_ms.is_some_and(|ms| ms <= tx.now.steady_ms));
        let next_ms = due_ms.max(self.full_until);
        tx.write(NEXT_TIMER.to_vec(), Some(&json(&next_ms)));
        tx.write(TIMERS.to_vec(), Some(&json(&self)));
        tx.catalog.wake(tx.map_mut(), next_ms);
    }
}

/// Clears the field of a timer, and calls its function. Returns how late the run before has left the timer, or `None` if the
/// function was not called.
fn fire(tx: &mut Tx<'_>, due: &Due, timer: due::Timer) -> Result<Option<Late>> {
    let (table, index, key) = (timer.table, timer.index(), due.key());
    let unreadable = |reason: String| Failure {
        code: MALFORMED,
        message: row::unreadable(table.layout, key, &reason),
    };
    let Some(stored) = tx.stored(table, key) else {
        return Err(unreadable(
            "it is missing: run `rkv machine verify --repair`".to_owned(),
        ));
    };
    let read = row::current(table, tx.catalog, stored).and_then(|it| table.rows.read(&it));
    let row = read
        .and_then(|read| row::with_key(read, key))
        .map_err(unreadable)?;
    // A conversion may have changed the time. Storing the converted row moves its entry.
    let own = row.values[timer.position]
        .as_ref()
        .map(|it| entry(due.id, it, key));
    if own.as_ref() != Some(&due.entry) {
        tx.store(table, &row, true)?;
        return match tx.map().get(&due.entry) {
            Some(_) => Err(unreadable(
                "it has another time: run `rkv machine verify --repair`".to_owned(),
            )),
            None => Ok(None),
        };
    }
    let cleared = || -> Result<Row, String> {
        let mut fields = row::object(&row.json)?;
        fields.insert(index.fields[0].into(), RawValue::NULL);
        table.rows.read(&json(&fields))
    };
    let cleared = cleared().map_err(unreadable)?;
    let armed = Armed::of(tx, (table, index, key), due.time());
    tx.run_as(armed.id, |tx| {
        tx.store(table, &cleared, true)?;
        tx.due = Some(DueTime::of(&due.entry));
        table.rows.fire(tx, timer.position, &cleared.json)
    })?;
    Ok(Some(armed.late.unwrap_or_default()))
}

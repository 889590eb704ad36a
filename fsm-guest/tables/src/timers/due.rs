//! Finds the timers that are due, and the time of the next one.

use rkv_fsm::Context;
use rkv_tuple::{Element, numbered, skip};
use serde_json::value::RawValue;

use super::Timers;
use super::retries::{self, Retry};
use crate::definition::{IndexInfo, TableInfo};
use crate::key::span_of;
use crate::layout::{PASSED, own_key};
use crate::tx::DueTime;
use crate::{Db, Steady, Timestamp};

/// The host wakes a machine by the steady clock, which stands still during an outage. So a machine that waits for the
/// wall clock wakes at least this often.
const WALL_CHECK_MS: u64 = 30_000;

impl DueTime {
    /// The time of an entry. It follows the id of the index.
    pub(crate) fn of(entry: &[u8]) -> Self {
        let time = match Element::take(&mut skip(entry, 1)) {
            Some(Element::Text(text)) => text.parse().ok().map(Self::Wall),
            other => other
                .and_then(|other| other.as_u64())
                .map(Steady)
                .map(Self::Steady),
        };
        time.expect("the entry of a timer begins with a time")
    }

    pub(super) fn has_come(self, now: &Context) -> bool {
        self.steady_ms(now) <= now.steady_ms
    }

    /// The steady time of this moment, if neither clock jumps or stands still.
    pub(crate) fn steady_ms(self, now: &Context) -> u64 {
        match self {
            Self::Steady(time) => time.0,
            Self::Wall(time) => {
                let ahead_ms = time.unix_ms() - Timestamp::of_clock(now.time_ms).unix_ms();
                now.steady_ms.saturating_add_signed(ahead_ms)
            }
        }
    }

    /// The steady time at which to look at this timer.
    pub(super) fn wake_ms(self, now: &Context) -> u64 {
        match self {
            Self::Steady(time) => time.0,
            Self::Wall(_) => self.steady_ms(now).min(now.steady_ms + WALL_CHECK_MS),
        }
    }
}

/// A timer of the active module.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timer {
    pub(super) table: &'static TableInfo,
    /// The position of the timer among the table's indexes.
    pub(super) position: usize,
    pub(super) id: u32,
}

impl Timer {
    pub(super) fn all(db: &Db<'_>) -> Vec<Self> {
        let of_table = |table: &'static TableInfo| {
            let indexes = table.layout.indexes.iter().enumerate();
            indexes
                .filter(|(_, it)| it.timer)
                .map(move |(position, index)| Self {
                    table,
                    position,
                    id: db.index_id(table, index),
                })
        };
        db.definition.tables.iter().flat_map(of_table).collect()
    }

    pub(super) fn index(self) -> &'static IndexInfo {
        &self.table.layout.indexes[self.position]
    }

    /// The names of the table and of the timer.
    pub(super) fn names(self) -> (&'static str, &'static str) {
        (self.table.layout.name, self.index().name)
    }

    /// The entries from the cursor on.
    fn entries(self, db: &Db<'_>) -> impl Iterator<Item = Vec<u8>> {
        let cursor = db.map().get(&own_key(PASSED, self.id)).unwrap_or_default();
        let span = span_of(&numbered(self.id)).starting_at(cursor);
        db.map().scan(span).expecting(1).map(|(entry, _)| entry)
    }
}

/// An entry of a timer whose time has come.
#[derive(Debug)]
pub(crate) struct Due {
    pub(super) entry: Vec<u8>,
    /// The id of the timer's index.
    pub(super) id: u32,
    /// `None` for a retry of a timer that the active module does not have.
    pub(super) timer: Option<Timer>,
    pub(super) retry: Option<Retry>,
}

impl Due {
    /// `timers` are all timers of the active module.
    fn new(entry: Vec<u8>, timers: &[Timer], retry: Option<Retry>) -> Self {
        let id = Element::take(&mut &entry[..]).and_then(|it| it.as_u64());
        let id = id.unwrap_or_default() as u32;
        let timer = timers.iter().find(|timer| timer.id == id).copied();
        Self {
            entry,
            id,
            timer,
            retry,
        }
    }

    /// The key of the row. It follows the index's id and the time in the entry.
    pub(super) fn key(&self) -> &[u8] {
        skip(&self.entry, 2)
    }

    /// The packed time in the entry.
    pub(super) fn time(&self) -> &[u8] {
        let rest = skip(&self.entry, 1);
        &rest[..rest.len() - self.key().len()]
    }

    pub(super) fn key_as_json(&self) -> Box<RawValue> {
        RawValue::from_string(rkv_tuple::to_json(self.key())).expect("a tuple is JSON")
    }
}

impl Timers {
    /// The entries for the next step, the earliest first.
    pub(crate) fn due(&self, db: &Db<'_>) -> Vec<Due> {
        let (now, most, timers) = (db.now, self.pace.rows(), Timer::all(db));
        if db.catalog.import.is_some() || self.full_until > Some(now.steady_ms) {
            return Vec::new();
        }
        let mut all = Vec::new();
        for &timer in timers.iter().filter(|timer| !self.is_stopped(**timer)) {
            let entries = timer.entries(db).take(most);
            let entries = entries.map(|entry| (DueTime::of(&entry).steady_ms(now), entry));
            for (ms, entry) in entries.take_while(|it| it.0 <= now.steady_ms) {
                all.push((ms, Due::new(entry, &timers, None)));
            }
        }
        let queued = retries::queued(db, self.round).take(most);
        for (ms, entry, retry) in queued.take_while(|it| it.0 <= now.steady_ms) {
            all.push((ms, Due::new(entry, &timers, Some(retry))));
        }
        // The sort is stable, so the entries of each timer stay in the order in which its cursor passes them.
        all.sort_by_key(|it| it.0);
        all.into_iter().take(most).map(|it| it.1).collect()
    }

    /// The steady time at which the next timer or retry is due. `convert` gives the steady time of an entry.
    pub(crate) fn next_ms(
        &self,
        db: &Db<'_>,
        convert: fn(DueTime, &Context) -> u64,
    ) -> Option<u64> {
        let timers = Timer::all(db)
            .into_iter()
            .filter(|it| !self.is_stopped(*it));
        let firsts = timers.filter_map(|timer| timer.entries(db).next());
        let firsts = firsts.map(|entry| convert(DueTime::of(&entry), db.now));
        let retry = retries::queued(db, self.round).next().map(|it| it.0);
        let next_ms = firsts
            .chain(retry)
            .min()
            .filter(|_| db.catalog.import.is_none());
        next_ms.map(|ms| ms.max(self.full_until.unwrap_or_default()))
    }
}

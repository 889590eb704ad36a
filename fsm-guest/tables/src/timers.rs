//! Timers. A timer is an index on a time field, and its function is called for each row whose time has come.

use rkv_fsm::log;
use rkv_fsm::stored::Map;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::definition::{Definition, TableInfo};
use crate::jobs::Pace;
use crate::key::{numbered, shown, skip, span_of, take, to_json};
use crate::layout::{self, Catalog, NEXT_TIMER, TIMERS, json};
use crate::{Cursor, KeyPart, Table, Tx};

/// A timer is stopped after it has trapped on this many rows. Each trap costs several log entries, and every wake reads
/// the list of these rows.
const MAX_ASIDE: usize = 100;

/// The step size of timers, and the rows that have trapped since the last activation.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Timers {
    pace: Pace,
    aside: Vec<Aside>,
}

/// A row on which a timer has trapped. The timer skips it until the next activation.
#[derive(Debug, Serialize, Deserialize)]
struct Aside {
    table: String,
    timer: String,
    key: Value,
    entry: Cursor,
    /// Whether the whole timer is stopped, because too many of its rows have trapped.
    stopped: bool,
}

/// An entry of a timer's index.
#[derive(Debug)]
pub(crate) struct Due {
    ms: u64,
    entry: Vec<u8>,
    table: &'static TableInfo,
    index: usize,
}

impl Due {
    /// The key of the row. It follows the index's id and the time in the entry.
    fn key(&self) -> &[u8] {
        skip(&self.entry, 2)
    }
}

impl Timers {
    pub(crate) fn read(map: &Map) -> Self {
        layout::read(map, TIMERS)
    }

    /// Forgets all traps at an activation, so that the new module runs every timer again.
    pub(crate) fn restart(map: &mut Map, definition: &Definition, catalog: &Catalog) {
        map.set(NEXT_TIMER, b"0");
        Self::default().save(map, definition, catalog);
    }

    /// The rows for the next step, the earliest first.
    pub(crate) fn due(
        &self,
        map: &Map,
        definition: &Definition,
        catalog: &Catalog,
        now_ms: u64,
    ) -> Vec<Due> {
        self.earliest(map, definition, catalog, now_ms, self.pace.rows())
    }

    fn earliest(
        &self,
        map: &Map,
        definition: &Definition,
        catalog: &Catalog,
        until_ms: u64,
        most: usize,
    ) -> Vec<Due> {
        // Start at the earliest due time, so that the scan does not have to skip recently deleted entries.
        let Some(first_ms) = layout::read::<Option<u64>>(map, NEXT_TIMER) else {
            return Vec::new();
        };
        let mut all = Vec::new();
        for table in definition.tables {
            let layout = table.layout;
            for (index, timer) in layout.indexes.iter().enumerate() {
                let aside = || self.aside_of(layout.name, timer.name);
                if !timer.timer || aside().any(|it| it.stopped) {
                    continue;
                }
                let mut start = numbered(catalog.tables[layout.name].indexes[timer.name]);
                let span = span_of(&start);
                first_ms.pack(&mut start);
                let entries = map.scan(span.starting_at(start)).map(|(entry, _)| Due {
                    ms: take(&mut skip(&entry, 1)).as_u64().unwrap_or_default(),
                    entry,
                    table,
                    index,
                });
                let due = entries.take_while(|it| it.ms <= until_ms);
                let live = due.filter(|due| aside().all(|it| it.entry.0 != due.entry));
                all.extend(live.take(most));
            }
        }
        all.sort_by_key(|due| due.ms);
        all.truncate(most);
        all
    }

    fn aside_of(&self, table: &str, timer: &str) -> impl Iterator<Item = &Aside> {
        let all = self.aside.iter();
        all.filter(move |it| it.table == table && it.timer == timer)
    }

    pub(crate) fn run(&mut self, tx: &mut Tx<'_>, due: &[Due]) {
        // The function for an earlier row may have changed or deleted this one.
        for due in due {
            if tx.map().get(&due.entry).is_some() {
                let mut key = numbered(tx.catalog.tables[due.table.layout.name].id);
                key.extend(due.key());
                let row = tx.map().get(&key).expect("an entry has its row");
                (due.table.fire)(tx, due.index, &row);
            }
        }
        self.pace.raise();
    }

    /// After a trap in a step of `all` rows, retries the first `part` of them. If that succeeds, one of the remaining
    /// rows has caused the trap, so the next step takes only those.
    pub(crate) fn run_part(&mut self, tx: &mut Tx<'_>, part: &[Due], all: usize) {
        self.run(tx, part);
        if part.len() < all {
            self.pace.set(all - part.len());
        }
    }

    /// Halves the step size after a trap in one of the rows `due`. If there is only one row, sets it aside.
    pub(crate) fn slow_down(&mut self, due: &[Due]) {
        self.pace.set(due.len() / 2);
        if let [due] = due {
            let layout = due.table.layout;
            let (table, timer) = (layout.name, layout.indexes[due.index].name);
            log::error(&format!(
                "the timer {table}.{timer} has trapped on the row {}, which is set aside until the next activation",
                shown(due.key())
            ));
            let earlier = self.aside_of(table, timer).count();
            // Return to full steps only after the timer's first bad row. After a second one, the next row will probably
            // trap, too.
            if earlier == 0 {
                self.pace = Pace::default();
            }
            let stopped = earlier + 1 == MAX_ASIDE;
            if stopped {
                log::error(&format!(
                    "the timer {table}.{timer} runs for no row until the next activation"
                ));
            }
            self.aside.push(Aside {
                stopped,
                table: table.to_owned(),
                timer: timer.to_owned(),
                key: to_json(due.key()),
                entry: Cursor(due.entry.clone()),
            });
        }
    }

    /// Saves the state at the end of a wake, and schedules the next wake.
    pub(crate) fn save(&self, map: &mut Map, definition: &Definition, catalog: &Catalog) {
        let next = self.earliest(map, definition, catalog, u64::MAX, 1);
        let next_ms = next.first().map(|due| due.ms);
        map.set(NEXT_TIMER, &json(&next_ms));
        map.set(TIMERS, &json(self));
        catalog.wake(map, next_ms);
    }
}

/// Clears the field of a timer, and calls its function.
pub(crate) fn fire<T: Table>(tx: &mut Tx<'_>, index: usize, stored: &[u8]) {
    let mut row: T = tx.decode(stored);
    let function = row.disarm(index).expect("the index is a timer");
    tx.put(&row).expect("no entry is added");
    if let Err(failure) = tx.attempt(|tx| function(tx, row)) {
        let (table, timer) = (T::LAYOUT.name, T::LAYOUT.indexes[index].name);
        log::warn(&format!(
            "the timer {table}.{timer} has failed, and its writes are undone: {} (code {})",
            failure.message, failure.code
        ));
    }
}

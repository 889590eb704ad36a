//! The pairs of the map.

use rkv_fsm::stored::json::decode;
use rkv_fsm::stored::{Map, Span};
use rkv_rows::rules::{Tally, row_key, row_value};
use serde::{Deserialize, Serialize};

const STATE: &[u8] = b"state";
const TIMERS: &str = "timers/";

/// All but the rows and the timers.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) tally: Tally,
    /// The rows have the numbers just below `next_row`.
    pub(crate) rows: u64,
    pub(crate) next_row: u64,
    pub(crate) is_unwritable: bool,
    pub(crate) is_unreadable: bool,
    pub(crate) refuses_adopt: bool,
}

impl State {
    pub(crate) fn load(map: &Map) -> Self {
        map.get_json(STATE).unwrap_or_default()
    }

    pub(crate) fn save(&self, map: &mut Map) {
        map.set_json(STATE, self);
    }

    pub(crate) fn add(&mut self, map: &mut Map, rows: u32, bytes: Option<usize>) {
        let value = row_value(bytes);
        for _ in 0..rows {
            map.set(row_key(self.next_row).as_bytes(), value.as_bytes());
            self.next_row += 1;
            self.rows += 1;
        }
    }

    pub(crate) fn remove(&mut self, map: &mut Map, rows: u32) {
        for _ in 0..self.rows.min(rows.into()) {
            map.delete(row_key(self.next_row - self.rows).as_bytes());
            self.rows -= 1;
        }
    }

    pub(crate) fn all_rows(&self) -> Span {
        Span::between(row_key(self.next_row - self.rows), row_key(self.next_row))
    }
}

pub(crate) fn timer_key(due: u64) -> Vec<u8> {
    format!("{TIMERS}{due:020}").into_bytes()
}

/// When each timer is due, and how often it traps.
pub(crate) fn timers(map: &Map) -> impl Iterator<Item = (u64, u32)> {
    map.scan(Span::prefix(TIMERS)).map(|(key, traps)| {
        let due = String::from_utf8_lossy(&key[TIMERS.len()..]).parse();
        (due.expect("a timer has a time"), decode(&key, &traps))
    })
}

/// Timers of the same time are one, which traps as often as the worst of them.
pub(crate) fn add_timer(map: &mut Map, due: u64, traps: u32) {
    let key = timer_key(due);
    let traps = traps.max(map.get_json(&key).unwrap_or_default());
    map.set_json(&key, &traps);
}

pub(crate) fn wake_for_first_timer(map: &mut Map) {
    let first = timers(map).next();
    map.wake_at(first.map(|(due, _)| due));
}

//! Finds out from the writes of a call which timers it has run or set. The host runs all due timers in one call.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use rkv_map::{Changes, View};
use rkv_tuple::{end_of, skip};
use rkv_types::clock::Time;
use serde::Deserialize;
use serde_json::Value;

use super::{Versions, id_of};
use crate::rows::Rows;
use crate::timers::{ahead_ms, timer_warning, timers_of};
use crate::{Pairs, TIMERS_KEY};

/// The tuples `(0, "passed")` and `(0, "retry")`.
const PASSED: &[u8] = b"\x14\x02passed\0";
pub(super) const RETRY: &[u8] = b"\x14\x02retry\0";

/// The first entries of a timer that are tried before they are due.
const MAX_WAITING: usize = 200;

/// A timer whose function has returned an error or thrown an exception.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct FailedTimer {
    table: String,
    timer: String,
    key: Value,
    /// 0 in a module of release 0.2.0.
    pub code: u32,
    /// The text of the error.
    pub message: String,
}

impl FailedTimer {
    /// The name of the timer.
    pub fn name(&self) -> String {
        format!("{}.{}", self.table, self.timer)
    }

    /// The table and the key of the row.
    pub fn row(&self) -> String {
        format!("{} {}", self.table, self.key)
    }
}

/// The timers of these tables: the id of the index, and the names of the table and the field.
pub(super) fn of(tables: &[Rows<'_>]) -> std::vec::IntoIter<(u32, (String, String))> {
    let mut timers = Vec::new();
    for rows in tables {
        for (_, name, id) in timers_of(rows.table, rows.place) {
            timers.push((id, (rows.name.to_owned(), name.to_owned())));
        }
    }
    timers.into_iter()
}

fn failures(changes: &Changes) -> impl Iterator<Item = FailedTimer> {
    let retries = changes.iter().filter(|(key, _)| key.starts_with(RETRY));
    retries.filter_map(|(_, change)| serde_json::from_slice(change.new.as_deref()?).ok())
}

/// The pairs that record which timers have run or failed. An activation resets them, so that failed timers run again.
///
/// # Errors
/// If the pairs cannot be read.
pub fn timer_progress(view: &View) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut pairs = Vec::new();
    for start in [PASSED, TIMERS_KEY] {
        Pairs::scan(view, start, &end_of(start), &mut |key, value| {
            pairs.push((key.to_vec(), value.to_vec()));
            true
        })?;
    }
    Ok(pairs)
}

impl Versions {
    /// The number of rows for which a call at the time `now` has run each timer, by the name of the timer.
    pub fn timers_run(&self, changes: &Changes, now: Time) -> BTreeMap<String, u64> {
        let mut runs = BTreeMap::new();
        for (entry, _) in changes.iter().filter(|(_, change)| change.old.is_some()) {
            if let Some((table, field)) = self.timers.get(&id_of(entry))
                && ahead_ms(skip(entry, 1), now) == Some(0)
            {
                *runs.entry(format!("{table}.{field}")).or_default() += 1;
            }
        }
        runs
    }

    /// A timer that has failed only in the new version.
    pub fn newly_failed(&self, old: &Changes, new: &Changes) -> Option<FailedTimer> {
        let earlier: Vec<FailedTimer> = failures(old).collect();
        failures(new).find(|new| {
            let is_same = |old: &FailedTimer| {
                old.key == new.key && self.declared.is_same_name(&old.table, &new.table)
            };
            !earlier.iter().any(is_same)
        })
    }

    /// Warnings about the times for which a call has set timers.
    pub fn timer_warnings(&self, changes: &Changes) -> impl Iterator<Item = String> {
        let added = changes.iter().filter(|(_, change)| change.old.is_none());
        added.filter_map(|(entry, _)| {
            let (table, field) = self.timers.get(&id_of(entry))?;
            timer_warning(table, field, entry)
        })
    }

    /// For each timer of the active version, the time from `now` until its first waiting rows are all due, in ms.
    ///
    /// # Errors
    /// If the entries cannot be read.
    pub fn next_timers(&self, now: Time) -> io::Result<BTreeSet<u64>> {
        let mut times = BTreeSet::new();
        for id in self.timers.keys() {
            let (mut last, mut left) = (None, MAX_WAITING);
            self.old.scan_all(*id, &mut |entry, _| {
                (last, left) = (ahead_ms(skip(entry, 1), now), left - 1);
                left > 0
            })?;
            times.extend(last.filter(|ms| *ms > 0));
        }
        Ok(times)
    }
}

//! The schedules of a service. The schema has their expressions, and a table of the library has their runs.

use std::collections::BTreeMap;
use std::io;

use rkv_api::services::Schedule;
use rkv_tuple::numbered;
use rkv_types::clock::Time;
use serde::Deserialize;

use crate::status::Place;
use crate::{Catalog, Pairs, Schema, Service, Timers};

/// The table with a row for each schedule.
pub(crate) const TABLE: &str = "_schedules";

/// The most schedules whose runs are read.
pub const MAX_SCHEDULES: usize = 1_000;

/// A schedule as the module declares it.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct Cron {
    cron: String,
}

/// A row of [`TABLE`]. The times are in RFC 3339.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Runs {
    name: String,
    last: Option<String>,
    next: Option<String>,
}

pub(crate) fn is_due(schedule: &Schedule, now: Time) -> bool {
    let next = schedule.next.as_deref().and_then(rkv_tuple::time::parse);
    next.is_some_and(|ms| ms <= now.wall_ms.cast_signed())
}

impl Catalog {
    /// An older module may have a table of its own with that name.
    pub(crate) fn schedules(&self) -> Option<&Place> {
        let place = self.tables.get(TABLE);
        place.filter(|place| place.indexes.contains_key("next"))
    }

    /// The prefix of the pairs whose values [`Schema::schedules`] takes.
    pub fn schedules_prefix(&self) -> Option<Vec<u8>> {
        self.schedules().map(|place| numbered(place.id))
    }
}

impl Schema {
    /// The declared schedules with their stored `rows`. `timers` must have the keys of rows.
    pub fn schedules<'a>(
        &self,
        rows: impl Iterator<Item = &'a [u8]>,
        timers: &Timers,
    ) -> BTreeMap<String, Schedule> {
        let rows = rows.filter_map(|row| serde_json::from_slice::<Runs>(row).ok());
        let mut rows: BTreeMap<_, _> = rows.map(|runs| (runs.name.clone(), runs)).collect();
        let failing: Vec<[String; 1]> = (timers.failed_rows(TABLE))
            .filter_map(|key| serde_json::from_str(key).ok())
            .collect();
        let schedule = |(name, declared): (&String, &Cron)| {
            let Runs { last, next, .. } = rows.remove(name).unwrap_or_default();
            let schedule = Schedule {
                cron: declared.cron.clone(),
                failing: failing.iter().any(|key| key[0] == *name),
                last,
                next,
            };
            (name.clone(), schedule)
        };
        self.schedules.iter().map(schedule).collect()
    }

    /// The schedules that are new, changed or removed in `new`: the name of each, and a line for a plan.
    pub(crate) fn rescheduled<'a>(&'a self, new: &'a Self) -> BTreeMap<&'a str, String> {
        let names = self.schedules.keys().chain(new.schedules.keys());
        let change = |name: &'a String| {
            let line = match [self, new]
                .map(|schema| schema.schedules.get(name).map(|schedule| &schedule.cron))
            {
                [None, Some(new)] => format!("new schedule {name}: `{new}`, in UTC"),
                [Some(_), None] => format!("the schedule {name} is removed"),
                [Some(old), Some(new)] if old != new => {
                    format!("the schedule {name} changes from `{old}` to `{new}`")
                }
                _ => return None,
            };
            Some((name.as_str(), line))
        };
        names.filter_map(change).collect()
    }

    /// Whether the table with this stored name has the schedules of this version or of `other`.
    pub(crate) fn is_schedules(&self, other: &Self, stored: &str) -> bool {
        stored == TABLE && !(self.schedules.is_empty() && other.schedules.is_empty())
    }
}

impl<P: Pairs> Service<P> {
    /// The schedules with their times. None of them is marked as failing.
    pub(crate) fn schedules(&self) -> io::Result<BTreeMap<String, Schedule>> {
        let mut rows = Vec::new();
        if let Some(place) = self.catalog.schedules() {
            self.scan_all(place.id, &mut |_, row| {
                rows.push(row.to_vec());
                rows.len() < MAX_SCHEDULES
            })?;
        }
        let rows = rows.iter().map(Vec::as_slice);
        Ok(self.schema.schedules(rows, &Timers::default()))
    }
}

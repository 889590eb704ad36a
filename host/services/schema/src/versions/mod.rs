//! Compares the results of one call in two versions of a service, for a dry run.

mod conversion;
mod declared;
mod queries;
mod schedules;
mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use rkv_map::{Changes, Data, View};
use rkv_tuple::{Element, skip};
use serde_json::Value;

use crate::rows::Rows;
use crate::setback::can_change_ids;
use crate::{Error, Kind, OUTBOX_VERBS, Service};
use conversion::Conversion;
use declared::Declared;
pub use schedules::Rescheduled;
pub use timers::{FailedTimer, timer_progress};

/// Where two results differ, and the value of each there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mismatch {
    /// Such as `accounts ["ann"].balance`. Empty for the whole result.
    pub place: String,
    /// The value of the active version.
    pub old: String,
    /// The value of the new version.
    pub new: String,
}

impl Mismatch {
    /// A difference of the whole result.
    pub fn of(old: String, new: String) -> Self {
        let place = String::new();
        Self { place, old, new }
    }

    /// The same difference, seen from the enclosing value.
    #[must_use]
    pub fn within(mut self, outer: impl fmt::Display) -> Self {
        self.place = format!("{outer}{}", self.place);
        self
    }
}

/// A table that both versions have.
#[derive(Debug)]
struct Shared {
    old_name: String,
    name: String,
    conversion: Option<Conversion>,
}

/// A service with the active module, and after a new module has taken over its rows.
#[derive(Debug)]
pub struct Versions {
    old: Service<View>,
    new: Service<View>,
    declared: Declared,
    /// By their ids.
    tables: BTreeMap<u32, Shared>,
    /// The ids of the tables that are converted or get an index, and of all their indexes.
    reshaped: BTreeSet<u32>,
    /// The table and the field of each timer of either version, by the id of its index. The new names take precedence.
    timers: BTreeMap<u32, (String, String)>,
    rescheduled: Rescheduled,
}

/// The id of the table or index to which a key belongs. 0 for the library's own keys.
fn id_of(mut key: &[u8]) -> u32 {
    let id = Element::take(&mut key).and_then(|element| element.as_u64());
    id.and_then(|id| id.try_into().ok()).unwrap_or_default()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

impl Versions {
    /// Reads both schemas.
    ///
    /// # Errors
    /// If one is missing or malformed.
    pub fn new(old: View, new: View) -> Result<Self, Error> {
        let (old, new) = (Service::open(old)?, Service::open(new)?);
        let (mut tables, mut reshaped) = (BTreeMap::new(), BTreeSet::new());
        let before = old.all_tables()?;
        for after in new.all_tables()? {
            let Some(before) = before.iter().find(|table| table.place.id == after.place.id) else {
                continue;
            };
            let is_converted = before.table.version != after.table.version;
            let [old_ids, new_ids] = [before, &after]
                .map(|table| BTreeSet::from_iter(table.place.indexes.values().copied()));
            if is_converted || old_ids != new_ids {
                reshaped.extend(old_ids.union(&new_ids).chain([&after.place.id]));
            }
            let shared = Shared {
                old_name: before.name.to_owned(),
                name: after.name.to_owned(),
                conversion: (is_converted.then(|| Conversion::of((&old, before), (&new, &after))))
                    .transpose()?,
            };
            tables.insert(after.place.id, shared);
        }
        let timers = timers::of(&before).chain(timers::of(&new.all_tables()?));
        Ok(Self {
            declared: Declared::between(&old.schema, &new.schema),
            timers: timers.collect(),
            rescheduled: Rescheduled::between(&old, &new),
            tables,
            reshaped,
            old,
            new,
        })
    }

    /// The functions of the new version that run code of the author. A timer has no kind.
    pub fn functions(&self) -> Vec<(Option<Kind>, String)> {
        let of_kind = |kind| {
            let names = self.new.schema.names(kind);
            let names = names.filter(|name| !self.is_generated(name));
            names.map(move |name| (Some(kind), name.to_owned()))
        };
        let timers = timers::of(&self.new.all_tables().unwrap_or_default());
        let timers = timers.map(|(_, (table, field))| (None, format!("{table}.{field}")));
        let all = of_kind(Kind::Command).chain(of_kind(Kind::Query));
        all.chain(timers).collect()
    }

    fn is_generated(&self, function: &str) -> bool {
        let (outbox, verb) = function.rsplit_once('_').unwrap_or_default();
        let runs_own_code = |outbox: &Value| match verb {
            "ack" => outbox["replies"] == true,
            "fail" => outbox["failed"] == true,
            _ => false,
        };
        (self.new.schema.outboxes.get(outbox))
            .is_some_and(|described| OUTBOX_VERBS.contains(&verb) && !runs_own_code(described))
    }

    /// Says which fields are not compared, because the new version converts them.
    pub fn warnings(&self) -> impl Iterator<Item = &String> {
        let conversions = self.tables.values().flat_map(|table| &table.conversion);
        conversions.flat_map(|conversion| &conversion.warnings)
    }

    /// The schedules that do not run at the same times in both versions.
    pub fn rescheduled(&self) -> &Rescheduled {
        &self.rescheduled
    }

    /// Whether the activation of the new version runs `init`.
    pub fn runs_init(&self) -> bool {
        self.new
            .schema
            .changes
            .iter()
            .any(|line| line == "`init` runs")
    }

    /// Whether the versions store this row or entry differently, so that a write of one is not valid for the other.
    pub fn is_reshaped(&self, key: &[u8]) -> bool {
        !self.reshaped.is_empty() && self.reshaped.contains(&id_of(key))
    }

    /// Compares two answers, or the data of two events.
    pub fn compare_json(&self, old: &[u8], new: &[u8]) -> Option<Mismatch> {
        if old == new {
            return None;
        }
        match [old, new].map(serde_json::from_slice::<Value>) {
            [Ok(old), Ok(new)] => self.declared.compare(&old, &new),
            _ => Some(Mismatch::of(text(old), text(new))),
        }
    }

    /// Whether two events have the same key. The key of an event about a row begins with the name of its table.
    pub fn is_same_event(&self, old: &[u8], new: &[u8]) -> bool {
        let (old, new) = (text(old), text(new));
        match old.split_once('/').zip(new.split_once('/')) {
            Some((old, new)) => old.1 == new.1 && self.declared.is_same_name(old.0, new.0),
            None => old == new,
        }
    }

    /// Compares the rows that two calls on the same state have written. Also returns whether the row that differs is a message.
    /// `with_ids` includes the ids of messages, if both modules derive them.
    pub fn compare_rows(
        &self,
        old: &Changes,
        new: &Changes,
        with_ids: bool,
    ) -> Option<(Mismatch, bool)> {
        let keys: BTreeSet<&[u8]> = old.iter().chain(new.iter()).map(|(key, _)| key).collect();
        keys.into_iter().find_map(|key| {
            let table = self.tables.get(&id_of(key))?;
            let after = |own: &Changes, other: &Changes| match own.get(key) {
                Some(change) => change.new.clone(),
                None => other.get(key)?.old.clone(),
            };
            let is_outbox = self.new.schema.outboxes.contains_key(&table.name);
            let skips_id = is_outbox && (!with_ids || can_change_ids([&self.old, &self.new]));
            let key = skip(key, 1);
            let found = match (after(old, new), after(new, old)) {
                (old, new) if old == new => return None,
                (Some(old), Some(new)) => {
                    self.compare_fields(table, key, [&old, &new], skips_id)?
                }
                (old, new) => {
                    let shown = |row: Option<Data>| match row {
                        Some(row) => text(row.trim_ascii_end()),
                        None => "no row".to_owned(),
                    };
                    Mismatch::of(shown(old), shown(new))
                }
            };
            let row = format!("{} {}", table.name, rkv_tuple::to_json(key));
            Some((found.within(row), is_outbox))
        })
    }

    /// Compares the fields that both versions know.
    fn compare_fields(
        &self,
        table: &Shared,
        key: &[u8],
        stored: [&[u8]; 2],
        skips_id: bool,
    ) -> Option<Mismatch> {
        let before = self.old.table(&table.old_name).ok()?;
        let rows = self.new.table(&table.name).ok()?;
        if let Some(conversion) = &table.conversion {
            let (old, new) = (before.present(key, stored[0]), rows.present(key, stored[1]));
            return conversion.kept.iter().find_map(|name| {
                let (old, new) = (before.field(&old, name), rows.field(&new, name));
                Some(
                    self.compare_json(old.as_bytes(), new.as_bytes())?
                        .within(format_args!(".{name}")),
                )
            });
        }
        let [old, new] = stored.map(|row| rows.present(key, row));
        let is_known = |name: &&str| {
            let mut known = before.columns.iter();
            known.any(|column| {
                before.table.stored_field(column.name) == rows.table.stored_field(name)
            })
        };
        let names = rows
            .columns
            .iter()
            .map(|column| column.name)
            .filter(is_known);
        let mut names = names.filter(|name| !skips_id || *name != "id");
        names.find_map(|name| {
            let [old, new] = [&old, &new].map(|row| rows.field(row, name).as_bytes());
            Some(self.compare_json(old, new)?.within(format_args!(".{name}")))
        })
    }
}

impl Service<View> {
    fn all_tables(&self) -> Result<Vec<Rows<'_>>, Error> {
        let names = self.schema.table_names();
        names.map(|name| self.table(name)).collect()
    }
}

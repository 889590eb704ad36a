//! Background jobs, which visit all rows of a table or all entries of an index in small steps between commands.

use rkv_fsm::stored::{Map, Span};
use rkv_fsm::{Context, log};
use rkv_tuple::{numbered, skip};

use crate::definition::{Definition, IndexInfo, Layout, TableInfo};
use crate::failure::DUPLICATE;
use crate::key::{entry, shown, span_of};
use crate::layout::{ARMED, Catalog, Job, Kind, State, own_key};
use crate::row::{self, Object};
use crate::{Cursor, Tx};

const WAITS: &str = "and waits for the next activation or `rkv machine retry`";

/// The maximum number of bytes that one step reads.
const STEP_BYTES: u32 = 1 << 20;

/// The pause between two steps, and the pause before a full quota is checked again.
const PAUSE_MS: u64 = 50;
const FULL_PAUSE_MS: u64 = 5_000;

impl Job {
    /// The span of keys that the job has not read yet.
    pub(crate) fn rest(&self, catalog: &Catalog) -> Span {
        let all = span_of(&numbered(match self.kind {
            Kind::Build => catalog.tables[&self.table].id,
            Kind::Convert | Kind::Delete => self.id,
        }));
        match &self.after {
            Some(last) => all.after(&last.0),
            None => all,
        }
    }

    /// Runs one step.
    fn step(&mut self, tx: &mut Tx<'_>) -> Result<Progress, Stop> {
        self.trapped_on = None;
        let rest = self.rest(tx.catalog);
        let page = tx.map().page(&rest, false, self.pace.0, STEP_BYTES);
        for (key, value) in page.pairs {
            self.visit(tx, &key, &value)?;
            self.rows += 1;
            self.after = Some(Cursor(key));
        }
        self.pace.raise();
        let more = page.more || (self.kind == Kind::Delete && self.delete_armed(tx));
        Ok(if more { Progress::More } else { Progress::Done })
    }

    /// Deletes some records of the timers of a deleted table. Returns whether more are left.
    fn delete_armed(&self, tx: &mut Tx<'_>) -> bool {
        let records = span_of(&own_key(ARMED, self.id));
        let page = tx.map().page(&records, false, self.pace.0, STEP_BYTES);
        for (key, _) in page.pairs {
            tx.write(key, None);
        }
        page.more
    }

    fn visit(&self, tx: &mut Tx<'_>, map_key: &[u8], stored: &[u8]) -> Result<(), Stop> {
        let table = tx.definition.table(&self.table);
        let Some(table) = table.filter(|_| self.kind != Kind::Delete) else {
            tx.write(map_key.to_vec(), None);
            return Ok(());
        };
        let (layout, key) = (table.layout, skip(map_key, 1));
        let mut indexes = layout.indexes.iter();
        if let Some(at) = indexes.position(|index| Some(index.stored) == self.index.as_deref()) {
            return self
                .add_entry(tx, (table, at), key, stored)
                .map_err(Stop::Failed);
        }
        if self.is_check() {
            let read = table.rows.read(stored);
            let checked = read.and_then(|read| row::expect_unchanged(stored, &read.json, self));
            return checked.map_err(|reason| Stop::Failed(row::unreadable(layout, key, &reason)));
        }
        if !row::is_current(layout, stored) {
            let converted = row::convert_unchanged(table, stored, self);
            let converted =
                converted.map_err(|error| Stop::Failed(row::unreadable(layout, key, &error)))?;
            if !converted.changed.is_empty() {
                return Err(Stop::Changed(layout, converted.changed));
            }
            let stored = row::to_stored(layout, &converted.row.json, &Object::new());
            tx.write(map_key.to_vec(), Some(&stored));
        }
        Ok(())
    }

    fn add_entry(
        &self,
        tx: &mut Tx<'_>,
        (table, at): (&TableInfo, usize),
        key: &[u8],
        stored: &[u8],
    ) -> Result<(), String> {
        let (layout, index) = (table.layout, &table.layout.indexes[at]);
        // One damaged row must not keep the index from the others. `rkv machine verify` lists such rows.
        let row = table.rows.read(stored);
        let row = row.inspect_err(|reason| log::error(&row::unreadable(layout, key, reason)));
        let values = row.ok().and_then(|mut it| it.values.swap_remove(at));
        for values in table.tuples(at, values.as_deref()) {
            let checked = tx.check_entry((layout, index, self.id), values, key);
            checked.map_err(|failure| match failure.code {
                DUPLICATE => not_unique(layout, index, values),
                _ => format!("{}, in the row {}", failure.message, shown(key)),
            })?;
            // A write may have added the entry already, and the entry of a timer may have the mark of a retry by now.
            if !index.timer || tx.map().get(&entry(self.id, values, key)).is_none() {
                tx.add_entry(index, self.id, values, key);
            }
        }
        Ok(())
    }
}

/// Whether a job has rows left.
#[derive(Debug, PartialEq, Eq)]
enum Progress {
    More,
    Done,
}

/// Why a step ended at a row.
enum Stop {
    /// The conversion changes these indexed fields of the row.
    Changed(&'static Layout, Vec<String>),
    Failed(String),
}

pub(crate) fn not_unique(layout: &Layout, index: &IndexInfo, values: &[u8]) -> String {
    let (table, index, values) = (layout.name, index.name, shown(values));
    format!("{table}.{index} cannot be unique: several rows have {values}")
}

/// Rebuilds the indexes on fields whose values the table's conversion changes. Returns the names of these indexes.
pub(crate) fn rebuild_changed(
    catalog: &mut Catalog,
    layout: &Layout,
    fields: &[String],
) -> Vec<&'static str> {
    let jobs = catalog.jobs.iter_mut();
    for job in jobs.filter(|job| job.table == layout.stored) {
        job.carried.retain(|name, _| !fields.contains(name));
    }
    let is_changed = |index: &&IndexInfo| {
        layout
            .stored_names(index.fields)
            .iter()
            .any(|name| fields.contains(name))
    };
    let indexes = layout.indexes.iter().filter(is_changed);
    indexes
        .map(|index| {
            catalog.rebuild(layout.stored, index.stored);
            index.name
        })
        .collect()
}

/// Updates the state of each job, and schedules the next step.
pub(crate) fn plan(map: &Map, now: &Context, definition: &Definition, catalog: &mut Catalog) {
    let space = map.usage();
    let is_full = space.used_bytes > space.quota_bytes / 10 * 9;
    let mut pause_ms = None;
    for at in 0..catalog.jobs.len() {
        let job = &catalog.jobs[at];
        let grows = job.kind != Kind::Delete;
        // Build an index only after the conversion of its table. Otherwise its entries would depend on the author's
        // conversion function, which the next module may change.
        let is_early = job.kind == Kind::Build && catalog.conversion(&job.table).is_some();
        catalog.jobs[at].state = if job.state == State::Failed {
            State::Failed
        } else if grows && definition.table(&job.table).is_none() {
            State::Unused
        } else if is_early || pause_ms == Some(PAUSE_MS) {
            State::Queued
        } else if grows && is_full {
            pause_ms = Some(FULL_PAUSE_MS);
            State::Full
        } else {
            pause_ms = Some(PAUSE_MS);
            State::Running
        };
    }
    catalog.jobs_ms = pause_ms.map(|ms| now.steady_ms + ms);
}

fn running(catalog: &Catalog) -> Option<usize> {
    let mut jobs = catalog.jobs.iter();
    jobs.position(|job| job.state == State::Running)
}

/// Runs one step of the job that writes the table or index with this id.
fn advance(
    map: &mut Map,
    now: &Context,
    definition: &'static Definition,
    catalog: &mut Catalog,
    id: u32,
) -> Result<Progress, String> {
    let Some(at) = catalog.jobs.iter().position(|job| job.id == id) else {
        return Ok(Progress::Done);
    };
    let mut job = catalog.jobs[at].clone();
    let progress = job.step(&mut Tx::new(map, now, definition, catalog));
    catalog.jobs[at] = job;
    match progress {
        Ok(Progress::More) => {}
        Ok(Progress::Done) => {
            catalog.jobs.remove(at);
            return Ok(Progress::Done);
        }
        Err(Stop::Changed(layout, fields)) => drop(rebuild_changed(catalog, layout, &fields)),
        Err(Stop::Failed(reason)) => {
            catalog.jobs[at].state = State::Failed;
            return Err(reason);
        }
    }
    Ok(Progress::More)
}

/// Runs one step of the running job.
pub(crate) fn step(
    map: &mut Map,
    now: &Context,
    definition: &'static Definition,
    catalog: &mut Catalog,
) {
    if let Some(id) = running(catalog).map(|at| catalog.jobs[at].id)
        && let Err(reason) = advance(map, now, definition, catalog, id)
    {
        log::error(&format!("a job has failed, {WAITS}: {reason}"));
    }
}

/// Completes the job that writes the table or index with this id, if there is one. Unless the job deletes, the active
/// module must declare its table.
pub(crate) fn finish(
    map: &mut Map,
    now: &Context,
    definition: &'static Definition,
    catalog: &mut Catalog,
    id: u32,
) -> Result<(), String> {
    while advance(map, now, definition, catalog, id)? == Progress::More {}
    Ok(())
}

/// Halves the step size after a trap. If the step had only one row, marks the job as failed.
pub(crate) fn slow_down(map: &Map, catalog: &mut Catalog) {
    let Some(at) = running(catalog) else {
        return;
    };
    let (rest, job) = (catalog.jobs[at].rest(catalog), &mut catalog.jobs[at]);
    if job.pace.rows() == 1 {
        let key = map
            .page(&rest, false, 1, 1)
            .pairs
            .pop()
            .unwrap_or_default()
            .0;
        log::error(&format!(
            "a job has trapped on the row {} of {}, {WAITS}",
            shown(skip(&key, 1)),
            job.table
        ));
        (job.state, job.trapped_on) = (State::Failed, Some(Cursor(key)));
    }
    job.pace.set(job.pace.rows() / 2);
}

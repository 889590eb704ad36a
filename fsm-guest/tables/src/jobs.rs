//! Background jobs, which visit all rows of a table or all entries of an index in small steps between commands.

use rkv_fsm::stored::{Map, Span};
use rkv_fsm::{Context, log};
use serde::{Deserialize, Serialize};

use crate::definition::Definition;
use crate::key::{numbered, shown, skip, span_of};
use crate::layout::Catalog;
use crate::row::{self, Carried};
use crate::{Cursor, Tx};

/// The maximum number of rows, and of bytes, that one step reads.
const STEP_ROWS: u32 = 1_000;
const STEP_BYTES: u32 = 1 << 20;

/// The pause between two steps, and the pause before a full quota is checked again.
const PAUSE_MS: u64 = 50;
const FULL_PAUSE_MS: u64 = 5_000;

/// The number of rows in the next step. It drops after a trap, and doubles after a success.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Pace(u32);

impl Default for Pace {
    fn default() -> Self {
        Self(STEP_ROWS)
    }
}

impl Pace {
    pub(crate) fn rows(self) -> usize {
        self.0 as usize
    }

    pub(crate) fn raise(&mut self) {
        self.0 = STEP_ROWS.min(self.0 * 2);
    }

    pub(crate) fn set(&mut self, rows: usize) {
        self.0 = (rows as u32).max(1);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    /// Adds the entries of an index.
    Build,
    /// Rewrites the rows of the table's previous version.
    Convert,
    /// Deletes a table or an index.
    Delete,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum State {
    /// The job runs the next step.
    Running,
    /// Another job comes first.
    Queued,
    /// The job is paused, because 90 % of the quota is used.
    Full,
    /// The active module does not declare the job's table.
    Unused,
    /// The job has trapped on a single row, and waits for the next activation.
    Failed,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) kind: Kind,
    pub(crate) table: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) index: Option<String>,
    /// The id of the table or index that the job writes.
    pub(crate) id: u32,
    pub(crate) state: State,
    /// The number of rows or entries visited so far, and the key of the last one.
    rows: u64,
    pub(crate) after: Option<Cursor>,
    pace: Pace,
    #[serde(default, skip_serializing_if = "Carried::is_empty")]
    pub(crate) carried: Carried,
}

impl Job {
    pub(crate) fn new(kind: Kind, table: &str, index: Option<&str>, id: u32) -> Self {
        Self {
            kind,
            table: table.to_owned(),
            index: index.map(str::to_owned),
            id,
            state: State::Queued,
            rows: 0,
            after: None,
            pace: Pace::default(),
            carried: Carried::new(),
        }
    }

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

    /// Runs one step. Returns whether more rows are left.
    fn step(&mut self, tx: &mut Tx<'_>) -> bool {
        let rest = self.rest(tx.catalog);
        let page = tx.map().page(&rest, false, self.pace.0, STEP_BYTES);
        for (key, value) in page.pairs {
            self.visit(tx, &key, &value);
            self.rows += 1;
            self.after = Some(Cursor(key));
        }
        self.pace.raise();
        page.more
    }

    fn visit(&self, tx: &mut Tx<'_>, key: &[u8], stored: &[u8]) {
        let table = tx.definition.table(&self.table);
        let Some(table) = table.filter(|_| self.kind != Kind::Delete) else {
            return tx.write(key.to_vec(), None);
        };
        let mut indexes = table.layout.indexes.iter();
        match indexes.position(|index| Some(index.name) == self.index.as_deref()) {
            Some(at) => {
                if let Some(values) = &(table.values)(tx, stored)[at] {
                    tx.add_entry(&table.layout.indexes[at], self.id, values, skip(key, 1));
                }
            }
            None if row::is_current(table.layout, stored) => {}
            None => {
                let converted = (table.convert)(stored, &self.carried);
                tx.write(key.to_vec(), Some(&converted.row));
            }
        }
    }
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

/// Runs one step of the running job.
pub(crate) fn step(
    map: &mut Map,
    now: &Context,
    definition: &'static Definition,
    catalog: &mut Catalog,
) {
    if let Some(at) = running(catalog) {
        let mut job = catalog.jobs[at].clone();
        match job.step(&mut Tx::new(map, now, definition, catalog)) {
            true => catalog.jobs[at] = job,
            false => drop(catalog.jobs.remove(at)),
        }
    }
}

/// Runs a job to completion. Unless the job deletes, the active module must declare its table.
pub(crate) fn finish(
    map: &mut Map,
    now: &Context,
    definition: &'static Definition,
    catalog: &mut Catalog,
    at: usize,
) {
    let mut job = catalog.jobs[at].clone();
    let mut tx = Tx::new(map, now, definition, catalog);
    while job.step(&mut tx) {}
    catalog.jobs.remove(at);
}

/// Halves the step size after a trap. If the step had only one row, marks the job as failed.
pub(crate) fn slow_down(catalog: &mut Catalog) {
    let Some(job) = running(catalog).map(|at| &mut catalog.jobs[at]) else {
        return;
    };
    if job.pace.rows() == 1 {
        job.state = State::Failed;
        let last = job.after.as_ref().map_or(&[][..], |it| skip(&it.0, 1));
        log::error(&format!(
            "a job has trapped on the row of {} that follows {}, and waits for the next activation",
            job.table,
            shown(last)
        ));
    }
    job.pace.set(job.pace.rows() / 2);
}

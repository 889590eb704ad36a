//! The background work of a service: jobs, timers that have failed, and the backlogs of outboxes.

use std::collections::BTreeMap;

use rkv_api::services::{Backlog, Job};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::timers::WALL_CLOCK;
use crate::{Broken, Schema, parse, schedules};

/// The id of each table in the map, and the background jobs.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Catalog {
    #[serde(skip_serializing)]
    pub(crate) tables: BTreeMap<String, Place>,
    pub(crate) jobs: Vec<Job>,
    /// `merge` or `replace` while an import has begun and not ended.
    pub(crate) import: Option<String>,
}

/// The ids of a table and its indexes.
#[derive(Debug, Deserialize)]
pub(crate) struct Place {
    pub(crate) id: u32,
    #[serde(default)]
    pub(crate) indexes: BTreeMap<String, u32>,
    /// The fields that rows may have, and that the active module does not know.
    #[serde(default)]
    pub(crate) kept: Vec<String>,
}

impl Catalog {
    /// Reads the value of [`CATALOG_KEY`](crate::CATALOG_KEY), which a module need not write.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn parse(json: Option<&[u8]>) -> Result<Self, Broken> {
        let mut catalog: Self = parse("its catalog", json.unwrap_or(b"{}"))?;
        // A check is stored as a build without an index, which earlier modules can read.
        let is_check = |job: &&mut Job| job.kind == "build" && job.index.is_none();
        for job in catalog.jobs.iter_mut().filter(is_check) {
            "check".clone_into(&mut job.kind);
        }
        Ok(catalog)
    }

    /// The author's tables that have rows, and that the active module does not use.
    pub fn unused<'a>(&'a self, schema: &'a Schema) -> impl Iterator<Item = &'a str> {
        let names = self.tables.keys().map(String::as_str);
        let names =
            names.filter(move |name| *name != schedules::TABLE || self.schedules().is_none());
        names.filter(|stored| {
            schema
                .tables
                .iter()
                .all(|(name, table)| table.stored(name) != *stored)
        })
    }

    /// For each table of the active module that has any, the stored names of the fields that only other versions know.
    pub fn hidden_fields<'a>(&'a self, schema: &'a Schema) -> BTreeMap<&'a str, &'a [String]> {
        let tables = schema.tables.iter();
        let places =
            tables.filter_map(|(name, table)| Some((name, self.tables.get(table.stored(name))?)));
        let fields = places.map(|(name, place)| (name.as_str(), &place.kept[..]));
        fields.filter(|(_, kept)| !kept.is_empty()).collect()
    }

    pub(crate) fn is_converting(&self, table: &str) -> bool {
        self.jobs
            .iter()
            .any(|job| job.kind == "convert" && job.table == table)
    }

    pub(crate) fn is_building(&self, table: &str, index: &str) -> bool {
        let mut jobs = self.jobs.iter();
        jobs.any(|job| {
            job.kind == "build" && job.table == table && job.index.as_deref() == Some(index)
        })
    }
}

/// A row that was set aside because a timer trapped on it.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Aside {
    table: String,
    timer: String,
    key: Option<Box<RawValue>>,
    stopped: bool,
}

/// A row whose timer has returned an error, and will run again.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Retry {
    table: String,
    timer: String,
    key: Option<Box<RawValue>>,
    attempts: u32,
    message: Option<String>,
    /// The code of the error. Missing in a module of release 0.2.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<u32>,
    /// The timer has not failed, but keeps setting itself to a time that has passed.
    #[serde(skip_serializing)]
    stalled: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Retries {
    /// At most 1,000.
    count: u64,
    next: Vec<Retry>,
}

/// The timers that have not run to completion.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Timers {
    #[serde(rename(serialize = "set_aside"))]
    aside: Vec<Aside>,
    retries: Retries,
    #[serde(skip_serializing)]
    full_until: Option<u64>,
    /// The steady timers that are set to a time of the wall clock.
    #[serde(skip_serializing)]
    wall_clock: Vec<String>,
}

impl Timers {
    /// Reads the value of [`TIMERS_KEY`](crate::TIMERS_KEY). The keys of rows and the messages of errors are null unless
    /// `shows_data` is true.
    ///
    /// # Errors
    /// If the value is malformed.
    pub fn parse(json: Option<&[u8]>, shows_data: bool) -> Result<Self, Broken> {
        let mut timers: Self = parse("its list of timers", json.unwrap_or(b"{}"))?;
        if !shows_data {
            timers.aside.iter_mut().for_each(|row| row.key = None);
            for row in &mut timers.retries.next {
                (row.key, row.message) = (None, None);
            }
        }
        Ok(timers)
    }

    /// The keys, as JSON, of the listed rows of a table on which a timer has trapped or failed.
    pub(crate) fn failed_rows<'a>(&'a self, table: &'a str) -> impl Iterator<Item = &'a str> {
        let aside = self.aside.iter().map(|timer| (&timer.table, &timer.key));
        let retries = self
            .retries
            .next
            .iter()
            .map(|retry| (&retry.table, &retry.key));
        let own = aside.chain(retries).filter(move |(name, _)| *name == table);
        own.filter_map(|(_, key)| key.as_deref().map(RawValue::get))
    }
}

/// The state of a service's background work.
#[derive(Debug, Default)]
pub struct Status {
    /// Timers, jobs, imports and outboxes that need attention. Anyone can read warnings, so they never quote the module's data.
    pub warnings: Vec<String>,
    /// By the stored name of the outbox. Includes outboxes that the active module does not use, and omits those that never had a
    /// message.
    pub backlogs: BTreeMap<String, Backlog>,
}

impl Status {
    /// Reads the values of [`CATALOG_KEY`](crate::CATALOG_KEY), [`TIMERS_KEY`](crate::TIMERS_KEY) and
    /// [`OUTBOXES_KEY`](crate::OUTBOXES_KEY).
    pub fn of(catalog: Option<&[u8]>, timers: Option<&[u8]>, outboxes: Option<&[u8]>) -> Self {
        let by_id =
            parse::<BTreeMap<u32, Backlog>>("its list of outboxes", outboxes.unwrap_or(b"{}"));
        let (Ok(catalog), Ok(timers), Ok(by_id)) =
            (Catalog::parse(catalog), Timers::parse(timers, false), by_id)
        else {
            let warnings = vec![
                "tables: the catalog, or the list of timers or outboxes is malformed".to_owned(),
            ];
            return Self {
                warnings,
                ..Self::default()
            };
        };
        let tables = catalog.tables.iter();
        let backlogs: BTreeMap<String, Backlog> = tables
            .filter_map(|(name, place)| Some((name.clone(), *by_id.get(&place.id)?)))
            .collect();
        let mut warnings = warnings(&catalog, &timers);
        if backlogs.values().any(|backlog| backlog.dead > 0) {
            let warning = "outbox: there are dead letters, which also hold back the later messages of their keys: see \
                           `rkv machine describe`";
            warnings.push(warning.to_owned());
        }
        Self { warnings, backlogs }
    }
}

fn warnings(catalog: &Catalog, timers: &Timers) -> Vec<String> {
    let aside = match timers.aside.len() {
        0 => None,
        _ if timers.aside.iter().any(|row| row.stopped) => {
            Some("timers: a timer has panicked on so many rows that it has stopped".to_owned())
        }
        1 => Some("timers: 1 row is set aside, because its timer has panicked".to_owned()),
        rows => Some(format!(
            "timers: {rows} rows are set aside, because their timers have panicked"
        )),
    };
    let has_failed = catalog.jobs.iter().any(|job| job.state == "failed");
    let jobs = has_failed.then(|| "jobs: a job has panicked or failed on a row".to_owned());
    let advice = "see `rkv machine describe`, then activate a fixed module, or fix the row and run `rkv machine retry`";
    let stalled = timers
        .retries
        .next
        .iter()
        .filter(|retry| retry.stalled)
        .count();
    // Only the first retries are listed, and stand for the others.
    let are_all_stalled = stalled > 0 && stalled == timers.retries.next.len();
    let wall_clock =
        format!("timers: a steady timer {WALL_CLOCK}. `rkv machine logs` names the timer");
    let others = [
        (
            stalled > 0,
            "timers: a timer keeps setting itself to a time that has passed, and is slowed down: see `rkv machine describe`",
        ),
        (!timers.wall_clock.is_empty(), wall_clock.as_str()),
        (
            timers.retries.count > 0 && !are_all_stalled,
            "timers: a timer has returned an error, and is being retried: see `rkv machine describe`",
        ),
        (
            timers.full_until.is_some(),
            "timers: the timers wait for room: delete rows, or raise the quota or enlarge the disk",
        ),
        (
            catalog.import.is_some(),
            "import: no timer runs until the import ends. If it was interrupted, repeat it, or end it with `rkv machine retry`",
        ),
    ];
    let others = others
        .into_iter()
        .filter(|(applies, _)| *applies)
        .map(|(_, text)| text.to_owned());
    aside
        .into_iter()
        .chain(jobs)
        .map(|what| format!("{what}: {advice}"))
        .chain(others)
        .collect()
}

//! The background work of a service: jobs, and rows that a timer has set aside.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Broken, Schema, parse};

/// The id of each table in the map, and the background jobs.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Catalog {
    #[serde(skip_serializing)]
    pub(crate) tables: BTreeMap<String, TableEntry>,
    jobs: Vec<Job>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct TableEntry {
    pub(crate) id: u32,
}

/// A background job. Its position is omitted, because that is the key of a row and may be confidential.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Job {
    kind: String,
    table: String,
    index: Option<String>,
    state: String,
    rows: u64,
}

impl Catalog {
    /// Reads the value of [`CATALOG_KEY`](crate::CATALOG_KEY), which a module need not write.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn parse(json: Option<&[u8]>) -> Result<Self, Broken> {
        parse("its catalog", json.unwrap_or(b"{}"))
    }

    /// The tables that have rows, and that the active module does not use.
    pub fn unused<'a>(&'a self, schema: &'a Schema) -> impl Iterator<Item = &'a str> {
        let names = self.tables.keys().map(String::as_str);
        names.filter(|name| !schema.tables.contains_key(*name))
    }
}

/// A row that was set aside because a timer trapped on it.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Aside {
    table: String,
    timer: String,
    key: Value,
    stopped: bool,
}

fn rows_aside(json: Option<&[u8]>) -> Result<Vec<Aside>, Broken> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Timers {
        aside: Vec<Aside>,
    }
    let Timers { aside } = parse("its list of timers", json.unwrap_or(b"{}"))?;
    Ok(aside)
}

/// Lists the set-aside rows in the value of [`TIMERS_KEY`](crate::TIMERS_KEY). Their keys are null unless `has_keys` is
/// true.
///
/// # Errors
/// If the value is malformed.
pub fn set_aside(json: Option<&[u8]>, has_keys: bool) -> Result<impl Serialize + use<>, Broken> {
    let mut aside = rows_aside(json)?;
    for row in aside.iter_mut().filter(|_| !has_keys) {
        row.key = Value::Null;
    }
    Ok(aside)
}

/// Warnings about timers and jobs that need a fixed module, from the values of [`CATALOG_KEY`](crate::CATALOG_KEY) and
/// [`TIMERS_KEY`](crate::TIMERS_KEY). Anyone can read warnings, so they never quote the module's data.
pub fn warnings(catalog: Option<&[u8]>, timers: Option<&[u8]>) -> Vec<String> {
    let (Ok(catalog), Ok(aside)) = (Catalog::parse(catalog), rows_aside(timers)) else {
        return vec!["tables: the catalog or the list of timers is malformed".to_owned()];
    };
    let timers = match aside.len() {
        0 => None,
        _ if aside.iter().any(|row| row.stopped) => {
            Some("timers: a timer has panicked on so many rows that it has stopped".to_owned())
        }
        1 => Some("timers: 1 row is set aside, because its timer has panicked".to_owned()),
        rows => Some(format!(
            "timers: {rows} rows are set aside, because their timers have panicked"
        )),
    };
    let has_failed = catalog.jobs.iter().any(|job| job.state == "failed");
    let jobs = has_failed.then(|| "jobs: a job has panicked on a row".to_owned());
    let panics = timers.into_iter().chain(jobs);
    panics
        .map(|what| format!("{what}: see `rkv machine describe`, and activate a fixed module"))
        .collect()
}

/// What an activation does to the tables.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Outlook {
    changes: Vec<String>,
    warnings: Vec<String>,
    /// The jobs that continue after the activation.
    jobs: Vec<Job>,
}

impl Outlook {
    /// Builds the outlook from the schema and catalog that the activation wrote.
    pub fn new(schema: Schema, catalog: Catalog) -> Self {
        Self {
            changes: schema.changes,
            warnings: schema.warnings,
            jobs: catalog.jobs,
        }
    }
}

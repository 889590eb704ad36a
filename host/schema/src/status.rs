//! What goes on beside commands: jobs, and timers that were set aside.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Broken, Schema, parse};

/// Where the tables are, and the jobs.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Catalog {
    #[serde(skip_serializing)]
    pub(crate) tables: BTreeMap<String, Place>,
    jobs: Vec<Job>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Place {
    pub(crate) id: u32,
}

/// Without its position, which is the key of a row.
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

/// A row on which a timer has trapped.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Aside {
    table: String,
    timer: String,
    key: Value,
    stopped: bool,
}

/// The list in the value of [`TIMERS_KEY`](crate::TIMERS_KEY). The keys of the rows are null unless it `has_keys`.
///
/// # Errors
/// If it is malformed.
pub fn set_aside(json: Option<&[u8]>, has_keys: bool) -> Result<impl Serialize + use<>, Broken> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Timers {
        aside: Vec<Aside>,
    }
    let Timers { mut aside } = parse("its list of timers", json.unwrap_or(b"{}"))?;
    for row in aside.iter_mut().filter(|_| !has_keys) {
        row.key = Value::Null;
    }
    Ok(aside)
}

/// What an activation does to the tables.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Outlook {
    changes: Vec<String>,
    warnings: Vec<String>,
    /// Those that go on after it.
    jobs: Vec<Job>,
}

impl Outlook {
    /// That of the activation that has written these.
    pub fn new(schema: Schema, catalog: Catalog) -> Self {
        Self {
            changes: schema.changes,
            warnings: schema.warnings,
            jobs: catalog.jobs,
        }
    }
}

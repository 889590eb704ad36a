//! The keys of the map, as tuples, and the catalog. Later versions must read what this one writes.
//!
//! | key | value |
//! | --- | --- |
//! | `(0, "armed", table, timer, key…)` | the id of a [timer](crate::timers) that is set, and its runs without progress |
//! | `(0, "catalog")` | the [`Catalog`], which each call reads |
//! | `(0, "id")` | the last number of `next_id` |
//! | `(0, "id", table)` | the last number of a table's own counter |
//! | `(0, "init")` | exists once [`init`](crate::init) has run: its events that were not emitted yet |
//! | `(0, "next")` | no timer is due before this steady time |
//! | `(0, "outboxes")` | the backlog of each [outbox](crate::outbox), by the id of its table |
//! | `(0, "passed", index)` | not JSON: a timer has handled all entries before this key |
//! | `(0, "retry", round, time, entry…)` | a [timer that has failed](crate::timers) |
//! | `(0, "salt")` | a random UUID, for the ids of timers without an `armed` record |
//! | `(0, "schema")` | the [schema](crate::schema), for the host |
//! | `(0, "shapes")` | [what the rows may hold](crate::columns) |
//! | `(0, "timers")` | the [timers that were set aside](crate::timers) |
//! | `(table, key…)` | a row |
//! | `(index, values…, key…)` | empty, or the tuple `(round, time)` of a timer's retry |
//!
//! Values are JSON.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use rkv_fsm::is_equal;
use rkv_fsm::stored::Map;
use rkv_tuple::numbered;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Cursor;
use crate::definition::Layout;
use crate::key::span_of;

pub(crate) const ARMED: &[u8] = b"\x14\x02armed\0";
pub(crate) const CATALOG: &[u8] = b"\x14\x02catalog\0";
pub(crate) const INIT: &[u8] = b"\x14\x02init\0";
pub(crate) const LAST_ID: &[u8] = b"\x14\x02id\0";
pub(crate) const NEXT_TIMER: &[u8] = b"\x14\x02next\0";
pub(crate) const OUTBOXES: &[u8] = b"\x14\x02outboxes\0";
pub(crate) const PASSED: &[u8] = b"\x14\x02passed\0";
pub(crate) const RETRY: &[u8] = b"\x14\x02retry\0";
pub(crate) const SALT: &[u8] = b"\x14\x02salt\0";
pub(crate) const SCHEMA: &[u8] = b"\x14\x02schema\0";
pub(crate) const SHAPES: &[u8] = b"\x14\x02shapes\0";
pub(crate) const TIMERS: &[u8] = b"\x14\x02timers\0";

/// The key of a value that belongs to one table or index. `kind` is one of the constants above.
pub(crate) fn own_key(kind: &[u8], id: u32) -> Vec<u8> {
    [kind, &numbered(id)].concat()
}

/// Reads one of the JSON values listed above, or returns the default if it is missing.
pub(crate) fn read<T: DeserializeOwned + Default>(map: &Map, key: &[u8]) -> T {
    let bytes = map.get(key);
    bytes.map(|it| decode(key, &it)).unwrap_or_default()
}

fn decode<T: DeserializeOwned>(key: &[u8], bytes: &[u8]) -> T {
    let value = serde_json::from_slice(bytes);
    value.unwrap_or_else(|error| panic!("the value of {}: {error}", key.escape_ascii()))
}

/// The catalog, for a call that does not change it. Decoding it can take longer than the call, so the instance keeps the
/// last one.
pub(crate) fn catalog(map: &Map) -> Rc<Catalog> {
    thread_local! {
        static LAST: RefCell<Option<(Vec<u8>, Rc<Catalog>)>> = const { RefCell::new(None) };
    }
    let Some(bytes) = map.get(CATALOG) else {
        return Rc::default();
    };
    LAST.with_borrow_mut(|last| {
        last.take_if(|(known, _)| !is_equal(known, &bytes));
        let (_, catalog) = last.get_or_insert_with(|| {
            let catalog = Rc::new(decode(CATALOG, &bytes));
            (bytes, catalog)
        });
        Rc::clone(catalog)
    })
}

/// Encodes a value as JSON. Panics if that fails, so that the host undoes the call.
pub(crate) fn json(value: &impl Serialize) -> Vec<u8> {
    let json = serde_json::to_vec(value);
    json.unwrap_or_else(|error| panic!("a value cannot be written as JSON: {error}"))
}

/// The ids under which tables and indexes are stored, and the pending jobs.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct Catalog {
    /// All stored tables, including those that the active module does not declare.
    pub(crate) tables: BTreeMap<String, Place>,
    /// The highest id so far. Ids are never reused, because the keys of a deleted table or index may still exist.
    pub(crate) last_id: u32,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) jobs: Vec<Job>,
    /// The steady time of the next step of a job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) jobs_ms: Option<u64>,
    /// The import that has begun and not ended. Timers do not run during an import.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) import: Option<Import>,
    /// The declared names of the tables that this import writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) imported: Vec<String>,
    /// A checksum of the `source` that the client of this import has named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) import_source: Option<String>,
    /// The number of the latest import. Only that import may write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_import: Option<u64>,
}

/// Whether an import keeps or deletes the existing rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Import {
    /// Rows are added or replaced, and the service continues.
    Merge,
    /// Tables were emptied, so the service refuses all calls.
    Replace,
}

/// The ids of a table and its indexes. All names are stored names.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) id: u32,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) indexes: BTreeMap<String, u32>,
    /// Fields that stored rows may have but the active module does not know. A write preserves them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) kept: Vec<String>,
    /// The fields of [`Self::kept`] that an import may have written, so that no type has read their values yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) unchecked: Vec<String>,
    /// For an outbox, the highest number of a message whose data may be from any version, because an operator has written it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_edited: Option<u64>,
}

impl Catalog {
    /// Whether an import that has not ended writes to a table.
    pub(crate) fn imports(&self, table: &Layout) -> bool {
        self.imported
            .iter()
            .any(|it| it == table.name || it == table.stored)
    }

    /// Whether an import that has not ended replaces all rows of a table.
    pub(crate) fn replaces(&self, table: &Layout) -> bool {
        self.import == Some(Import::Replace) && self.imports(table)
    }

    /// The number of rows in the table with this stored name, up to `at_most`.
    pub(crate) fn rows(&self, map: &Map, table: &str, at_most: u64) -> u64 {
        let place = self.tables.get(table);
        place.map_or(0, |it| map.count(&span_of(&numbered(it.id)), at_most))
    }

    pub(crate) fn new_id(&mut self) -> u32 {
        self.last_id += 1;
        self.last_id
    }

    /// Queues a job that deletes the keys of a table or an index, in place of any job that writes them.
    pub(crate) fn discard(&mut self, table: &str, index: Option<&str>, id: u32) {
        self.jobs.retain(|job| job.id != id);
        self.jobs.push(Job::new(Kind::Delete, table, index, id));
    }

    /// Removes a table with its indexes, and queues the jobs that delete their keys.
    pub(crate) fn discard_table(&mut self, table: &str) -> Option<Place> {
        let place = self.tables.remove(table)?;
        self.jobs
            .retain(|job| !job.is_check() || job.table != table);
        self.discard(table, None, place.id);
        for (index, id) in &place.indexes {
            self.discard(table, Some(index), *id);
        }
        Some(place)
    }

    /// Gives an index a new id, and queues the jobs that build the new index and delete any old one.
    pub(crate) fn rebuild(&mut self, table: &str, index: &str) {
        let id = self.new_id();
        let place = self.tables.entry(table.to_owned()).or_default();
        if let Some(old) = place.indexes.insert(index.to_owned(), id) {
            self.discard(table, Some(index), old);
        }
        self.jobs
            .push(Job::new(Kind::Build, table, Some(index), id));
    }

    pub(crate) fn is_building(&self, index: u32) -> bool {
        let mut jobs = self.jobs.iter();
        jobs.any(|job| job.kind == Kind::Build && job.id == index)
    }

    /// The job that converts a table's rows. It exists as long as any row has the previous version.
    pub(crate) fn conversion(&self, table: &str) -> Option<&Job> {
        let mut jobs = self.jobs.iter();
        jobs.find(|job| job.kind == Kind::Convert && job.table == table)
    }

    /// The job that looks for values that the types of a large table would lose or change.
    pub(crate) fn check(&self, table: &str) -> Option<&Job> {
        let mut jobs = self.jobs.iter();
        jobs.find(|job| job.is_check() && job.table == table)
    }

    /// Asks the host to wake the machine for the next timer or the next step of a job, whichever is earlier.
    pub(crate) fn wake(&self, map: &mut Map, timer_ms: Option<u64>) {
        map.wake_at(timer_ms.into_iter().chain(self.jobs_ms).min());
    }
}

/// The maximum number of rows that one step of a job reads.
const STEP_ROWS: u32 = 1_000;

/// The number of rows in the next step. It drops after a trap, and doubles after a success.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Pace(pub(crate) u32);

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
    /// Adds the entries of an index. Without an index, [checks](Catalog::check) the rows: a module of 0.4.0 can finish such a job.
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
    /// The job has failed or trapped on a row, and waits for the next activation or for an operator.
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
    pub(crate) rows: u64,
    pub(crate) after: Option<Cursor>,
    pub(crate) pace: Pace,
    /// The key of the row on which the job has trapped, until the job runs again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) trapped_on: Option<Cursor>,
    #[serde(default, skip_serializing_if = "Carried::is_empty")]
    pub(crate) carried: Carried,
    /// The stored names of the fields whose values must come back when a row is read and written again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) checked: Vec<String>,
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
            trapped_on: None,
            carried: Carried::new(),
            checked: Vec::new(),
        }
    }

    pub(crate) fn is_check(&self) -> bool {
        self.kind == Kind::Build && self.index.is_none()
    }
}

/// The key and indexed fields that a conversion is expected to leave unchanged, by their stored names. Each has its
/// default as JSON, for rows that lack the field.
pub(crate) type Carried = BTreeMap<String, String>;

//! The commands and queries of an operator, which bypass the functions of the service.
//!
//! The host sends them with the caller [`CALLER`], which no user can be. Each is a zero byte, and then a JSON object with
//! one member, as in
//! `{"delete":{"table":"bookings","key":"1501"}}`.

mod imports;
mod input;

use rkv_fsm::stored::Map;
use rkv_fsm::{Context, Events};
use rkv_tuple::{Kind as KeyKind, numbered};
use serde::{Deserialize, Serialize};

use crate::definition::{Definition, IndexInfo, IndexOptions, Layout, TableInfo};
use crate::failure::MALFORMED;
use crate::key::{entry, span_of};
use crate::layout::{self, CATALOG, Catalog, LAST_ID, State, json, own_key};
use crate::row::{self, Object};
use crate::text::{brief, list, malformed};
use crate::timers::Timers;
use crate::{Cursor, Db, Result, Tx, jobs, outbox, refuse, verify};
use input::{Batch, Input, expect_tag};

pub(crate) const PROTOCOL: &str = "rkv:tables-operator@1";

const CALLER: &str = "\0operator";

/// The maximum number of pairs, and of bytes, that one step of `verify` reads.
const VERIFY_PAIRS: u32 = 1_000;
const VERIFY_BYTES: u32 = 1 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Command<'a> {
    /// Adds or replaces rows.
    Put(#[serde(borrow)] Batch<'a>),
    /// Deletes the row with a packed key. With a tag, only if the row has that tag.
    Delete {
        table: String,
        key: Cursor,
        tag: Option<String>,
    },
    /// Sets the counter of a table or of the service. A number below the present one is refused without `lowers`, or ignored
    /// if it is part of an import.
    Counter {
        table: Option<String>,
        last: u64,
        lowers: bool,
        import: Option<u64>,
    },
    /// Rebuilds an index.
    Rebuild { table: String, index: String },
    /// Pauses the timers for an import into these tables, and with `replace` empties the tables. Returns a number for the
    /// import's other commands. `source` identifies the rows, so that a repetition can be told from another import.
    BeginImport {
        tables: Vec<String>,
        replace: bool,
        source: Option<String>,
    },
    /// Like `Resume`, but refused if a later import has begun.
    EndImport { import: u64 },
    /// Ends any import, and retries all timers and jobs that have failed.
    Resume {},
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Query<'a> {
    /// Checks rows without writing them.
    Check(#[serde(borrow)] Batch<'a>),
    /// Fails unless an import may replace these tables together.
    CheckReplacement { tables: Vec<String> },
    /// Checks the next rows of a table, or the next entries of one of its indexes.
    Verify {
        table: String,
        index: Option<String>,
        after: Option<Cursor>,
    },
}

pub(crate) fn is_calling(now: &Context) -> bool {
    now.caller.as_deref() == Some(CALLER)
}

fn parse<'a, T: Deserialize<'a>>(message: &'a [u8]) -> Result<T> {
    serde_json::from_slice(message.get(1..).unwrap_or_default())
        .or_else(|error| refuse(MALFORMED, brief(&error.to_string())))
}

fn table(definition: &Definition, name: &str) -> Result<&'static TableInfo> {
    let tables = definition.tables;
    let found = tables.iter().find(|table| table.layout.name == name);
    // A dry run repeats the commands from before a rename.
    found.or_else(|| definition.table(name)).ok_or_else(|| {
        let (name, names) = (brief(name), list(tables.iter().map(|it| it.layout.name)));
        malformed(format!("there is no table `{name}`. There are: {names}"))
    })
}

fn position(table: &TableInfo, index: &str) -> Result<usize> {
    let Layout { name, indexes, .. } = table.layout;
    let found = indexes.iter().position(|it| it.name == index);
    found.ok_or_else(|| malformed(format!("{name} has no index `{}`", brief(index))))
}

/// The indexes that a command leaves with wrong entries, by the stored names of table and index.
type Stale = Vec<(&'static str, &'static str)>;

/// The changes of the catalog that follow from the rows that a command has written.
#[derive(Default)]
struct Effects {
    stale: Stale,
    /// The highest number of a message whose data may now be from any version.
    last_edited: Option<u64>,
}

pub(crate) fn apply(
    map: &mut Map,
    now: &Context,
    definition: &'static Definition,
    message: &[u8],
    events: &mut Events,
) -> Result<Vec<u8>> {
    let (command, mut effects) = (parse(message)?, Effects::default());
    let mut catalog: Catalog = layout::read(map, CATALOG);
    let mut tx = Tx::new(map, now, definition, &catalog);
    write(&mut tx, &command, &mut effects)?;
    tx.finish(events);
    for (table, index) in effects.stale {
        catalog.rebuild(table, index);
    }
    match &command {
        Command::Put(batch) => {
            let stored = table(definition, &batch.table)?.layout.stored;
            let place = catalog.tables.entry(stored.to_owned()).or_default();
            place.last_edited = place.last_edited.max(effects.last_edited);
            if batch.import.is_some() {
                place.unchecked.clone_from(&place.kept);
            }
        }
        Command::BeginImport {
            tables,
            replace,
            source,
        } => {
            imports::begin(
                map,
                definition,
                &mut catalog,
                tables,
                *replace,
                source.as_deref(),
            )?;
        }
        Command::EndImport { .. } | Command::Resume {} => {
            catalog.import = None;
            catalog.imported.clear();
            catalog.import_source = None;
            catalog
                .jobs
                .iter_mut()
                .for_each(|job| job.state = State::Queued);
        }
        _ => {}
    }
    // Keep the time of a running job, or a series of commands would postpone the job for ever.
    let scheduled_ms = catalog.jobs_ms;
    jobs::plan(map, now, definition, &mut catalog);
    catalog.jobs_ms = catalog.jobs_ms.map(|ms| ms.min(scheduled_ms.unwrap_or(ms)));
    map.set(CATALOG, &json(&catalog));
    let tx = &mut Tx::new(map, now, definition, &catalog);
    match command {
        Command::EndImport { .. } | Command::Resume {} => Timers::restart(tx),
        _ => Timers::read(tx).save(tx),
    }
    let is_begin = matches!(command, Command::BeginImport { .. });
    Ok(json(&catalog.last_import.filter(|_| is_begin)))
}

/// The part of a command that leaves the catalog as it is.
fn write(tx: &mut Tx<'_>, command: &Command<'_>, effects: &mut Effects) -> Result<()> {
    let (definition, Effects { stale, last_edited }) = (tx.definition, effects);
    match command {
        Command::Put(batch) => {
            let table = table(definition, &batch.table)?;
            if batch.replaces {
                return refuse(MALFORMED, "`replaces` is only for a check");
            }
            imports::expect_running(tx.catalog, batch.import)?;
            for input in &batch.rows {
                let Input {
                    row,
                    kept,
                    old,
                    edited,
                } = batch.read(tx, table, input)?;
                let is_import = batch.import.is_some();
                if is_import {
                    batch.check_kept(tx, table.layout, &kept)?;
                }
                let before = old
                    .as_ref()
                    .map(|old| entries(tx, table, &row.key, old, stale));
                let kept = merge_kept(tx, table, old.as_deref(), kept, is_import)?;
                let placed = (table, tx.place(table));
                tx.replace(placed, &row, &before.unwrap_or_default(), &kept)?;
                *last_edited = edited.max(*last_edited);
            }
        }
        Command::Delete {
            table: name,
            key: Cursor(key),
            tag,
        } => {
            let table = table(definition, name)?;
            let Some(old) = tx.stored(table, key) else {
                return row::missing(table.layout, key);
            };
            if tag.is_some() {
                expect_tag(table.layout, key, Some(&old), tag.as_deref())?;
            }
            outbox::operator::expect_order(tx, table)?;
            let before = entries(tx, table, key, &old, stale);
            tx.erase(table, key, &before);
        }
        Command::Counter {
            table: name,
            last,
            lowers,
            import,
        } => {
            let key = match name {
                Some(name) => own_key(LAST_ID, tx.place(table(definition, name)?).id),
                None => LAST_ID.to_vec(),
            };
            imports::expect_running(tx.catalog, *import)?;
            let present: u64 = layout::read(tx.map(), &key);
            if *last >= present || *lowers {
                tx.write(key, Some(&json(last)));
            } else if import.is_none() {
                let message = format!(
                    "the counter is at {present} already: lower it with `--force` or `force=true`, if numbers may be given \
                     out again"
                );
                return refuse(MALFORMED, message);
            }
        }
        Command::Rebuild { table: name, index } => {
            let table = table(definition, name)?;
            let index = &table.layout.indexes[position(table, index)?];
            stale.push((table.layout.stored, index.stored));
        }
        Command::EndImport { import } => imports::expect_latest(tx.catalog, *import)?,
        Command::BeginImport {
            tables,
            replace: true,
            ..
        } => imports::check_replacement(tx, tables)?,
        Command::BeginImport { .. } | Command::Resume {} => {}
    }
    Ok(())
}

/// The fields that only other versions of the service know: those of the stored row `old`, and the `given` ones. The active
/// module cannot check all that their types demand, so only an import may change them.
fn merge_kept<'a>(
    db: &Db<'_>,
    table: &TableInfo,
    old: Option<&'a [u8]>,
    given: Object<'a>,
    is_import: bool,
) -> Result<Object<'a>> {
    let mut kept = row::kept(table.layout, &db.place(table).kept, old);
    for (name, value) in given {
        if is_import {
            kept.insert(name, value);
        } else if kept.get(&name).is_none_or(|it| !input::is_same(it, value)) {
            let message = format!(
                "only another version of the service knows the field `{name}`: leave the field out to keep its value, or \
                 change it with that version or with `rkv machine import`"
            );
            return refuse(MALFORMED, message);
        }
    }
    Ok(kept)
}

/// The values of a stored row's index entries, also if the module cannot read the row. An index in which the entry is not
/// found is added to `stale`.
fn entries(
    db: &Db<'_>,
    table: &TableInfo,
    key: &[u8],
    stored: &[u8],
    stale: &mut Stale,
) -> Vec<Option<Vec<u8>>> {
    let layout = table.layout;
    let read = row::inspected(table, db.catalog, stored).map(|it| it.values);
    let of_index = |(at, index): (usize, &IndexInfo)| {
        let id = db.index_id(table, index);
        let values = match &read {
            Some(values) => Some(values[at].clone()),
            None => guess_values(
                stored,
                &layout.stored_names(index.fields),
                table.rows.index_options(at),
            ),
        };
        let exists = |values: &[u8]| {
            let mut tuples = table.tuples(at, Some(values));
            tuples.all(|tuple| db.map().get(&entry(id, tuple, key)).is_some())
        };
        match values {
            Some(None) => return None,
            Some(Some(values)) if exists(&values) => return Some(values),
            // The job has not reached this row.
            _ if read.is_some() && db.catalog.is_building(id) => {}
            _ if stale.contains(&(layout.stored, index.stored)) => {}
            _ => stale.push((layout.stored, index.stored)),
        }
        None
    };
    layout.indexes.iter().enumerate().map(of_index).collect()
}

/// Packs fields of a row by their JSON types. The inner `None` means that the row is not in the index.
fn guess_values(
    stored: &[u8],
    fields: &[String],
    options: IndexOptions,
) -> Option<Option<Vec<u8>>> {
    let (row, mut values) = (row::object(stored).ok()?, Vec::new());
    for name in fields {
        let json = row.get(name.as_str())?.get();
        if json == "null" && values.is_empty() && !options.nulls {
            return Some(None);
        }
        let mut kinds = [KeyKind::Integer, KeyKind::Bool, KeyKind::Text].into_iter();
        kinds
            .find_map(|kind| kind.parse_json(json))?
            .pack(&mut values);
    }
    Some(Some(values))
}

pub(crate) fn query(db: &Db<'_>, message: &[u8]) -> Result<Vec<u8>> {
    #[derive(Serialize)]
    struct Verified {
        checked: usize,
        faults: Vec<verify::Fault>,
        after: Option<Cursor>,
    }
    let (table, index, after) = match parse(message)? {
        Query::Check(batch) => {
            return Ok(json(&batch.check(db, table(db.definition, &batch.table)?)));
        }
        Query::CheckReplacement { tables } => {
            return imports::check_replacement(db, &tables).map(|()| json(&()));
        }
        Query::Verify {
            table: name,
            index,
            after,
        } => (table(db.definition, &name)?, index, after),
    };
    let at = index.map(|it| position(table, &it)).transpose()?;
    let id = match at {
        Some(at) => db.index_id(table, &table.layout.indexes[at]),
        None => db.place(table).id,
    };
    let span = span_of(&numbered(id)).after(&after.map(|it| it.0).unwrap_or_default());
    let mut page = db.map().page(&span, false, VERIFY_PAIRS, VERIFY_BYTES);
    let faults = page.pairs.iter().flat_map(|(key, value)| match at {
        Some(at) => verify::index_entry(db, table, at, key)
            .into_iter()
            .collect(),
        None => {
            let mut faults = verify::row(db, table, key, value);
            faults.extend(verify::message(table, key, value));
            faults
        }
    });
    Ok(json(&Verified {
        faults: faults.collect(),
        checked: page.pairs.len(),
        after: page
            .pairs
            .pop()
            .filter(|_| page.more)
            .map(|it| Cursor(it.0)),
    }))
}

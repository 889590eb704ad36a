//! Compares rows with their type and with their indexes.

use rkv_tuple::skip;
use serde::Serialize;

use crate::definition::{IndexInfo, TableInfo};
use crate::key::{entry, shown};
use crate::{Db, outbox, row};

/// Something that is wrong with a row or an index entry.
#[derive(Debug, Serialize)]
pub(crate) struct Fault {
    pub(crate) message: String,
    /// The index, if rebuilding it repairs the fault.
    pub(crate) index: Option<&'static str>,
    /// Whether the row's type cannot read the row.
    #[serde(skip)]
    pub(crate) is_unreadable: bool,
    /// The field of which that type drops a part without an error.
    #[serde(skip)]
    pub(crate) lossy_field: Option<String>,
}

impl Fault {
    fn of_row(message: String, is_unreadable: bool) -> Self {
        Self {
            message,
            index: None,
            is_unreadable,
            lossy_field: None,
        }
    }

    fn of_index(table: &TableInfo, index: &IndexInfo, problem: &str, key: &[u8]) -> Self {
        let (table, name, key) = (table.layout.name, index.name, shown(key));
        Self {
            message: format!("the index {table}.{name} {problem} the row {key}"),
            index: Some(name),
            is_unreadable: false,
            lossy_field: None,
        }
    }
}

/// The faults of a pair of a table.
pub(crate) fn row(
    db: &Db<'_>,
    table: &'static TableInfo,
    map_key: &[u8],
    stored: &[u8],
) -> Vec<Fault> {
    let (layout, key) = (table.layout, skip(map_key, 1));
    if let Some(cause) = row::trapped_conversion(layout, db.catalog, stored) {
        let reason = "its conversion has trapped. After the repair, run `rkv machine retry`";
        let fault = || Fault::of_row(row::unreadable(layout, key, reason), true);
        return (cause == map_key).then(fault).into_iter().collect();
    }
    let read = row::indexed(table, db.catalog, stored).and_then(|it| row::with_key(it, key));
    let row = match read {
        Ok(row) => row,
        Err(reason) => return vec![Fault::of_row(row::unreadable(layout, key, &reason), true)],
    };
    let ignored = row::is_current(layout, stored)
        .then(|| row::ignored(table, [stored, &row.json], &|_| true));
    let ignored = ignored.flatten().map(|ignored| {
        let reason = format!(
            "{}. Use a type that reads it, or correct the row with `rkv machine put`",
            ignored.message()
        );
        Fault {
            lossy_field: ignored.path.into_iter().next(),
            ..Fault::of_row(row::unreadable(layout, key, &reason), false)
        }
    });
    let of_entry = |(at, values): (usize, &[u8])| {
        let index = &layout.indexes[at];
        let id = db.index_id(table, index);
        let job = db.catalog.jobs.iter().find(|job| job.id == id);
        if job.is_some_and(|job| *map_key >= *job.rest(db.catalog).start) {
            return None;
        }
        if db.map().get(&entry(id, values, key)).is_none() {
            return Some(Fault::of_index(table, index, "lacks", key));
        }
        let refusal = db.check_entry((layout, index, id), values, key).err()?;
        Some(Fault::of_row(
            format!("the row {}: {}", shown(key), refusal.message),
            false,
        ))
    };
    let of_entries = table.entries(&row.values).filter_map(of_entry);
    ignored.into_iter().chain(of_entries).collect()
}

/// The fault of a message whose data the function for replies cannot read.
pub(crate) fn message(table: &TableInfo, map_key: &[u8], stored: &[u8]) -> Option<Fault> {
    let reason = outbox::operator::unreadable_data(table, stored)?;
    let (key, name) = (shown(skip(map_key, 1)), table.layout.name);
    let message = format!(
        "the message {key} of {name} cannot take a reply, because its data cannot be read: {reason}. Correct the data with \
         `rkv machine put`, or activate a version that reads it"
    );
    Some(Fault::of_row(message, false))
}

/// The fault of an entry of the index at position `at`. An entry of a row that cannot be read has none.
pub(crate) fn index_entry(
    db: &Db<'_>,
    table: &TableInfo,
    at: usize,
    map_key: &[u8],
) -> Option<Fault> {
    let index = &table.layout.indexes[at];
    let key = skip(map_key, 1 + index.fields.len());
    let Some(stored) = db.stored(table, key) else {
        return Some(Fault::of_index(table, index, "has an entry without", key));
    };
    let values = row::inspected(table, db.catalog, &stored)?
        .values
        .swap_remove(at);
    let mut own = table.tuples(at, values.as_deref());
    own.all(|it| entry(db.index_id(table, index), it, key) != map_key)
        .then(|| Fault::of_index(table, index, "has a wrong entry for", key))
}

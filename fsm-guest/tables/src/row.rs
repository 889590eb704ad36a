//! Rows as they are stored: JSON objects with the stored names of their fields. From version 2 on, a row has its version
//! in `$v`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::definition::{Layout, Row, TableInfo};
use crate::failure::NOT_FOUND;
use crate::key::shown;
use crate::layout::{Catalog, Job, State, json};
use crate::loss::{self, Ignored, Node};
use crate::members::may_be_nested;
use crate::{Cursor, Result, refuse};

pub(crate) const VERSION: &str = "$v";

/// The fields of a JSON object. The values stay text, because `serde_json::Value` would round integers of 128 bits.
pub(crate) type Object<'a> = BTreeMap<Cow<'a, str>, &'a RawValue>;

pub(crate) fn object(row: &[u8]) -> Result<Object<'_>, String> {
    serde_json::from_slice(row).map_err(|error| error.to_string())
}

pub(crate) fn is_current(layout: &Layout, row: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Versioned {
        #[serde(rename = "$v")]
        version: Option<u32>,
    }
    let versioned = serde_json::from_slice::<Versioned>(row);
    // A row that is no object counts as current, so that reading it reports the error.
    versioned.map_or(true, |it| it.version.unwrap_or(1) == layout.version)
}

/// The stored form of a row. `kept` has fields that the active module does not know.
pub(crate) fn to_stored<'a>(layout: &Layout, row: &'a [u8], kept: &Object<'_>) -> Cow<'a, [u8]> {
    let mut stored = match layout.renamed().next() {
        None => Cow::Borrowed(row),
        Some(_) => Cow::Owned(json(&with_stored_names(
            layout,
            object(row).expect("a row is an object"),
        ))),
    };
    let mut append = |name: &str, value: &str| {
        let stored = stored.to_mut();
        stored.pop();
        stored.extend([b",", &json(&name)[..], b":", value.as_bytes(), b"}"].concat());
    };
    if layout.version > 1 {
        append(VERSION, &layout.version.to_string());
    }
    for (name, value) in kept {
        append(name, value.get());
    }
    stored
}

fn with_stored_names<'a>(layout: &Layout, row: Object<'a>) -> Object<'a> {
    let rename =
        |(name, value): (Cow<'a, str>, _)| match layout.renamed().find(|it| it.name == name) {
            Some(field) => (field.stored.into(), value),
            None => (name, value),
        };
    row.into_iter().map(rename).collect()
}

/// The fields of a stored row that only other versions of the service know, and that a write must preserve.
pub(crate) fn kept<'a>(layout: &Layout, names: &[String], old: Option<&'a [u8]>) -> Object<'a> {
    let old = old.filter(|old| !names.is_empty() && is_current(layout, old));
    let mut fields = old.and_then(|old| object(old).ok()).unwrap_or_default();
    fields.retain(|name, _| names.iter().any(|kept| kept == name));
    fields
}

/// A row that was converted from the previous version.
#[derive(Debug)]
pub(crate) struct Converted {
    pub(crate) row: Row,
    /// The carried fields whose values the conversion has changed.
    pub(crate) changed: Vec<String>,
    /// The index values from before the conversion, if `changed` is not empty.
    former_values: Option<Vec<Option<Vec<u8>>>>,
}

/// Converts a row of the previous version. Fails if that would change the row's key.
pub(crate) fn convert(table: &TableInfo, old: &[u8], job: &Job) -> Result<Converted, String> {
    let layout = table.layout;
    let row = read_whole(table, &table.rows.convert(old)?, &|_| true)?;
    let (old, mut fields) = (object(old)?, with_stored_names(layout, object(&row.json)?));
    let mut changed = Vec::new();
    for (name, default) in &job.carried {
        let default = serde_json::from_str(default).map_err(|error| error.to_string())?;
        let value = old.get(name.as_str()).copied().unwrap_or(default);
        if fields.insert(name.into(), value).map(RawValue::get) != Some(value.get()) {
            changed.push(name.clone());
        }
    }
    let key = layout.stored_names(layout.key);
    if let Some(field) = changed.iter().find(|it| key.contains(it)) {
        return Err(format!(
            "the conversion changes `{field}`, which is part of the key: keep its value, or copy the rows to a new table"
        ));
    }
    let former = (!changed.is_empty()).then(|| table.rows.read(&json(&fields)));
    let former_values = former.transpose()?.map(|it| it.values);
    Ok(Converted {
        row,
        changed,
        former_values,
    })
}

fn pending_conversion(
    table: &TableInfo,
    catalog: &Catalog,
    stored: &[u8],
) -> Option<Result<Converted, String>> {
    let job = catalog.conversion(table.layout.stored)?;
    (!is_current(table.layout, stored)).then(|| convert_unchanged(table, stored, job))
}

/// As [`convert`], but also fails if the conversion loses or changes a value that no switch has asked about.
pub(crate) fn convert_unchanged(
    table: &TableInfo,
    old: &[u8],
    job: &Job,
) -> Result<Converted, String> {
    let converted = convert(table, old, job)?;
    expect_unchanged(old, &converted.row.json, job).map(|()| converted)
}

/// Fails if `written` lacks a value that the row `stored` has in a field that `job` checks.
pub(crate) fn expect_unchanged(stored: &[u8], written: &[u8], job: &Job) -> Result<(), String> {
    match loss::changed(stored, written, &job.checked)
        .into_values()
        .next()
    {
        Some(change) => Err(format!(
            "{change}. The plan of the next module asks about that value"
        )),
        None => Ok(()),
    }
}

/// A nested member of the row `json` that the type of a table ignores, in a field that `is_wanted` selects. `read` is the row as that
/// type writes it.
pub(crate) fn ignored(
    table: &TableInfo,
    [json, read]: [&[u8]; 2],
    is_wanted: &dyn Fn(&str) -> bool,
) -> Option<Ignored> {
    if !may_be_nested(json) {
        return None;
    }
    let is_nested = |member: &Node<'_>, field: &str| {
        member.depth > 1 && !member.is_empty() && table.layout.has_field(field) && is_wanted(field)
    };
    let rewrite = |json: &[u8]| table.rows.read(json).map(|row| row.json);
    loss::ignored([json, read], &rewrite, &is_nested)
}

/// Reads a row, and fails if its type ignores a nested member.
pub(crate) fn read_whole(
    table: &TableInfo,
    json: &[u8],
    is_wanted: &dyn Fn(&str) -> bool,
) -> Result<Row, String> {
    let row = table.rows.read(json)?;
    ignored(table, [json, &row.json], is_wanted).map_or(Ok(row), |ignored| Err(ignored.message()))
}

/// If this row is not converted, and the table's conversion has failed with a trap, the key on which it has trapped.
/// Converting this row may trap too.
pub(crate) fn trapped_conversion<'a>(
    layout: &Layout,
    catalog: &'a Catalog,
    stored: &[u8],
) -> Option<&'a [u8]> {
    let job = catalog
        .conversion(layout.stored)
        .filter(|it| it.state == State::Failed)?;
    let Cursor(key) = job.trapped_on.as_ref()?;
    (!is_current(layout, stored)).then_some(key)
}

/// A stored row as JSON that the table's type can read. Converts the row if it has the previous version.
pub(crate) fn current(
    table: &TableInfo,
    catalog: &Catalog,
    stored: Vec<u8>,
) -> Result<Vec<u8>, String> {
    match pending_conversion(table, catalog, &stored) {
        Some(converted) => Ok(converted?.row.json),
        None => {
            // A write of the row would make the loss permanent before the check has reached it.
            if let Some(job) = catalog.check(table.layout.stored) {
                let is_checked = |field: &str| job.checked.iter().any(|name| name == field);
                read_whole(table, &stored, &is_checked)?;
            }
            Ok(stored)
        }
    }
}

/// A stored row with the values of its index entries. Until a row is converted, its entries have the old values.
pub(crate) fn indexed(table: &TableInfo, catalog: &Catalog, stored: &[u8]) -> Result<Row, String> {
    let Some(converted) = pending_conversion(table, catalog, stored).transpose()? else {
        return table.rows.read(stored);
    };
    let mut row = converted.row;
    row.values = converted.former_values.unwrap_or(row.values);
    Ok(row)
}

/// Like [`indexed`], for an operator. `None` if the row cannot be read, or if converting it may trap.
pub(crate) fn inspected(table: &TableInfo, catalog: &Catalog, stored: &[u8]) -> Option<Row> {
    match trapped_conversion(table.layout, catalog, stored) {
        Some(_) => None,
        None => indexed(table, catalog, stored).ok(),
    }
}

/// Fails if the row's type derives another key than the key under which the row is stored.
pub(crate) fn with_key(row: Row, key: &[u8]) -> Result<Row, String> {
    match row.key == key {
        true => Ok(row),
        false => Err(format!("its key is read as {}", shown(&row.key))),
    }
}

/// The message for a stored row that cannot be read.
pub(crate) fn unreadable(layout: &Layout, key: &[u8], reason: &str) -> String {
    format!(
        "the row {} of {} cannot be read: {reason}",
        shown(key),
        layout.name
    )
}

/// The message for a stored row that cannot be read, with the way out.
pub fn unreadable_with_advice(layout: &Layout, key: &[u8], reason: &str) -> String {
    let message = unreadable(layout, key, reason);
    format!("{message}. Replace it with `rkv machine put`, or remove it with `rkv machine delete`")
}

/// Panics if a stored row cannot be read, so that the host undoes the call.
pub(crate) fn expect<T>(layout: &Layout, key: &[u8], read: Result<T, String>) -> T {
    read.unwrap_or_else(|reason| panic!("{}", unreadable_with_advice(layout, key, &reason)))
}

/// Refuses a call that needs the row with a packed key.
///
/// # Errors
///
/// Always [`NOT_FOUND`].
pub fn missing<T>(layout: &Layout, key: &[u8]) -> Result<T> {
    refuse(
        NOT_FOUND,
        format!("{} has no row {}", layout.name, shown(key)),
    )
}

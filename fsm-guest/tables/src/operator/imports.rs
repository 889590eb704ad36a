//! Lets one import write at a time, and keeps the timers paused until all of its tables are complete.

use rkv_fsm::stored::Map;

use super::table;
use crate::definition::Definition;
use crate::failure::BUILDING;
use crate::layout::{self, Catalog, Import, LAST_ID, Place, SHAPES, own_key};
use crate::{Db, Result, outbox, refuse};

/// Fails unless an import may replace these tables, and keep all others.
pub(super) fn check_replacement(db: &Db<'_>, tables: &[String]) -> Result<()> {
    let all = tables.iter().map(|name| table(db.definition, name));
    let (all, shapes) = (
        all.collect::<Result<Vec<_>>>()?,
        layout::read(db.map(), SHAPES),
    );
    all.iter()
        .try_for_each(|it| outbox::operator::check_replacement(db, (it, &shapes), &all))
}

/// Begins an import. It takes the place of an unfinished import only if it repeats that import, or replaces its rows.
pub(super) fn begin(
    map: &mut Map,
    definition: &Definition,
    catalog: &mut Catalog,
    tables: &[String],
    replace: bool,
    source: Option<&str>,
) -> Result<()> {
    let has_emptied = matches!(catalog.import, Some(Import::Replace));
    let source = source.map(|it| rkv_tuple::tag(it.as_bytes()));
    let is_repetition = !has_emptied && source.is_some() && source == catalog.import_source;
    // A table may have been renamed since the other import began.
    let is_named = |name: &str| {
        tables
            .iter()
            .any(|it| it == name || table(definition, it).is_ok_and(|it| it.layout.stored == name))
    };
    let is_left_out = |name: &&String| !is_named(name) || !(replace || is_repetition);
    if let Some(name) = catalog.imported.iter().find(is_left_out) {
        let (verb, repetition) = match (has_emptied, &catalog.import_source) {
            (true, _) => ("has emptied", " repeat it with --replace,"),
            (false, Some(_)) => ("writes to", " repeat it with the same rows,"),
            (false, None) => ("writes to", ""),
        };
        let message = format!(
            "another import {verb} {name}, and has not ended: wait for that import,{repetition} or keep what it wrote with \
             `rkv machine retry`"
        );
        return refuse(BUILDING, message);
    }
    for name in tables {
        let layout = table(definition, name)?.layout;
        if replace {
            empty(map, catalog, layout.stored);
        }
    }
    catalog.import = Some(if replace {
        Import::Replace
    } else {
        Import::Merge
    });
    (catalog.imported, catalog.import_source) = (tables.to_vec(), source);
    *catalog.last_import.get_or_insert(0) += 1;
    Ok(())
}

/// Gives a table and its indexes new ids. A job deletes the keys under the old ids.
fn empty(map: &mut Map, catalog: &mut Catalog, stored: &str) {
    let old = catalog.discard_table(stored).unwrap_or_default();
    let new = Place {
        id: catalog.new_id(),
        indexes: old
            .indexes
            .into_keys()
            .map(|name| (name, catalog.new_id()))
            .collect(),
        kept: old.kept,
        ..Place::default()
    };
    // The counter continues, so that no number is given out twice.
    if let Some(last) = map.get(&own_key(LAST_ID, old.id)) {
        map.delete(&own_key(LAST_ID, old.id));
        map.set(&own_key(LAST_ID, new.id), &last);
    }
    catalog.tables.insert(stored.to_owned(), new);
}

pub(super) fn expect_latest(catalog: &Catalog, import: u64) -> Result<()> {
    match catalog.last_import == Some(import) {
        true => Ok(()),
        false => refuse(
            BUILDING,
            "a later import has begun, so this import cannot continue",
        ),
    }
}

/// Fails if a command is part of an import that may no longer write. After its end, timers run and the service gives out new numbers.
pub(super) fn expect_running(catalog: &Catalog, import: Option<u64>) -> Result<()> {
    let Some(import) = import else { return Ok(()) };
    expect_latest(catalog, import)?;
    match catalog.import {
        Some(_) => Ok(()),
        None => refuse(
            BUILDING,
            "this import was ended, for example by `rkv machine retry`",
        ),
    }
}

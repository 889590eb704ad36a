//! Declares a table.

use rkv_tables::untyped::{FieldInfo, IndexInfo, Layout, TableInfo};
use serde::Deserialize;

use super::{TABLES, all_kept, expect_distinct, kept, name_of, options, register, type_at};
use crate::data::Data;
use crate::engine::{Arguments, leak};
use crate::rows::Rows;
use crate::types::{Integer, Kind, Type, listed};
use crate::values::{Thrown, mistake};

/// The most fields of a key or an index, as in Rust.
const MAX_PARTS: usize = 5;

/// The name by which `find` knows the table's own key.
pub(crate) const KEY: &str = "key";

/// The name of an index, and its fields unless it has the name of its only field.
type Index = (String, Option<Vec<String>>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TableOptions {
    row: usize,
    key: Vec<String>,
    index: Vec<Index>,
    unique: Vec<Index>,
    timers: Vec<(String, u32)>,
    #[serde(default)]
    changes: bool,
    alias: Option<String>,
    version: Option<u32>,
    from: Option<(usize, u32)>,
}

pub(super) fn declare(mut arguments: Arguments) -> Result<Data, Thrown> {
    let (name, options): (_, TableOptions) =
        (name_of(arguments.text()?)?, options(&mut arguments)?);
    let row = type_at(options.row)?;
    let key = parts(row, options.key)?;
    if let Some(field) = row
        .fields()
        .iter()
        .find(|it| key.contains(&it.0) && it.1.is_optional())
    {
        return mistake(format!(
            "a key cannot be optional: list {} in `unique` instead",
            field.0
        ));
    }
    let (mut indexes, mut timers) = (Vec::new(), Vec::new());
    for (all, unique) in [(options.index, false), (options.unique, true)] {
        for own in all {
            indexes.push(IndexInfo {
                unique,
                ..index(row, own)?
            });
            timers.push(None);
        }
    }
    for (name, callback) in options.timers {
        let own = field(row, &name)?;
        if !own.is_optional()
            || !matches!(
                own.required().kind,
                Kind::Timestamp | Kind::Integer(Integer { name: "steady", .. })
            )
        {
            return mistake(format!(
                "a timer is cleared when it is due: make {name} a `t.optional(t.steady)` or a `t.optional(t.timestamp)`"
            ));
        }
        indexes.push(IndexInfo {
            timer: true,
            ..index(row, (name, None))?
        });
        timers.push(Some(callback));
    }
    expect_distinct("indexes or timers", indexes.iter().map(|it| it.name))?;
    expect_distinct("indexes or timers", indexes.iter().map(|it| it.stored))?;
    let version = match (options.version.unwrap_or(1), options.from) {
        (0, _) => return mistake("versions begin at 1"),
        (1, Some(_)) => return mistake("`from` converts the version before: add `version: 2`"),
        (version, _) => version,
    };
    let info = |&(name, own): &(&'static str, &Type)| FieldInfo {
        name,
        stored: own.alias.unwrap_or(name),
        type_name: kept(own.rust_name()),
    };
    let layout = leak(Layout {
        name,
        stored: options.alias.map_or(Ok(name), name_of)?,
        version,
        fields: Vec::from_iter(row.fields().iter().map(info)).leak(),
        key,
        indexes: indexes.leak(),
        emits_changes: options.changes,
    });
    let former = options
        .from
        .map(|(old, callback)| type_at(old).map(|old| (old, callback)))
        .transpose()?;
    let rows = leak(Rows {
        layout,
        row,
        former,
        timers,
    });
    register(&TABLES, TableInfo { layout, rows })
}

fn field(row: &Type, name: &str) -> Result<&'static Type, Thrown> {
    match row.fields().iter().find(|it| it.0 == name) {
        Some(field) => Ok(field.1),
        None => mistake(format!(
            "there is no field {name:?}. The fields: {}",
            listed(row.fields().iter().map(|it| it.0))
        )),
    }
}

/// The fields of a key or an index.
fn parts(row: &Type, names: Vec<String>) -> Result<&'static [&'static str], Thrown> {
    if !(1..=MAX_PARTS).contains(&names.len()) {
        return mistake(format!("a key or an index has 1 to {MAX_PARTS} fields"));
    }
    expect_distinct(
        "parts of a key or an index",
        names.iter().map(String::as_str),
    )?;
    for name in &names {
        if !field(row, name)?.required().is_ordered() {
            return mistake(format!(
                "{name} cannot be part of a key or an index: use an integer, string, bool, enum, time, decimal, UUID or bytes"
            ));
        }
    }
    Ok(all_kept(names))
}

fn index(row: &Type, (name, fields): Index) -> Result<IndexInfo, Thrown> {
    if name == KEY {
        return mistake(
            "`find` knows the table's own key as \"key\": name this index, as in `{ by_key: [\"key\"] }`",
        );
    }
    let (name, stored, fields) = match fields {
        Some(fields) => (name_of(name)?, None, fields),
        None => (kept(name.clone()), field(row, &name)?.alias, vec![name]),
    };
    Ok(IndexInfo {
        name,
        stored: stored.unwrap_or(name),
        fields: parts(row, fields)?,
        unique: false,
        timer: false,
    })
}

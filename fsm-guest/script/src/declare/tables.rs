//! Declares a table.

use rkv_tables::untyped::{FieldInfo, IndexInfo, IndexOptions, Layout, TableInfo};
use serde::Deserialize;

use super::{TABLES, all_kept, expect_distinct, kept, name_of, options, register, stored_type_at};
use crate::data::Data;
use crate::engine::{Arguments, leak};
use crate::rows::Rows;
use crate::types::{Integer, Kind, Type, listed};
use crate::values::{Thrown, mistake};

/// The most fields of a key or an index, as in Rust.
const MAX_PARTS: usize = 5;

/// The name by which `find` knows the table's own key.
pub(crate) const KEY: &str = "key";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Index {
    name: String,
    /// `None` if the index has the name of its only field.
    fields: Option<Vec<String>>,
    #[serde(default)]
    nulls: bool,
}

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
    let row = stored_type_at(options.row)?;
    let key = parts(row, options.key, 0)?;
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
    let (mut indexes, mut timers, mut nulls) = (Vec::new(), Vec::new(), Vec::new());
    for (all, unique) in [(options.index, false), (options.unique, true)] {
        for own in all {
            nulls.push(own.nulls);
            indexes.push(IndexInfo {
                unique,
                ..index(row, own.name, own.fields)?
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
            ..index(row, name, None)?
        });
        nulls.push(false);
        timers.push(Some(callback));
    }
    expect_distinct("indexes or timers", indexes.iter().map(|index| index.name))?;
    expect_distinct(
        "indexes or timers",
        indexes.iter().map(|index| index.stored),
    )?;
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
    let is_list = |name: &&str| field(row, name).is_ok_and(|it| it.item().is_some());
    let options_of = |(index, nulls): (&IndexInfo, bool)| IndexOptions {
        nulls,
        has_list: index.fields.iter().any(is_list),
    };
    let index_options = indexes.iter().zip(nulls).map(options_of).collect();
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
        .map(|(old, callback)| stored_type_at(old).map(|old| (old, callback)))
        .transpose()?;
    let rows = leak(Rows {
        layout,
        row,
        former,
        timers,
        options: index_options,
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

/// The fields of a key or an index. Up to `lists` of them may be lists.
fn parts(row: &Type, names: Vec<String>, mut lists: u8) -> Result<&'static [&'static str], Thrown> {
    if !(1..=MAX_PARTS).contains(&names.len()) {
        return mistake(format!("a key or an index has 1 to {MAX_PARTS} fields"));
    }
    expect_distinct(
        "parts of a key or an index",
        names.iter().map(String::as_str),
    )?;
    for name in &names {
        let own = field(row, name)?;
        let item = own.item().filter(|_| lists > 0);
        lists -= u8::from(item.is_some());
        if !item.unwrap_or(own.required()).is_ordered() {
            return mistake(format!(
                "{name} cannot be part of a key or an index: use an integer, string, bool, enum, time, decimal, UUID or bytes. \
                 An index can also have one list of these"
            ));
        }
    }
    Ok(all_kept(names))
}

fn index(row: &Type, name: String, fields: Option<Vec<String>>) -> Result<IndexInfo, Thrown> {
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
        fields: parts(row, fields, 1)?,
        unique: false,
        timer: false,
    })
}

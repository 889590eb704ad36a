//! Rows as JSON objects. From version 2 on, a row has its version in `$v`.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::Table;
use crate::definition::Layout;
use crate::layout::json;

/// A row's packed values for each index of its table. `None` if the row is not in that index.
pub(crate) type Values = Vec<Option<Vec<u8>>>;

/// The fields that a conversion must not change, each with its default as JSON for rows that lack the field.
pub(crate) type Carried = BTreeMap<String, String>;

pub(crate) fn values<T: Table>(row: &T) -> Values {
    let of_index = |index| {
        let mut values = Vec::new();
        row.pack_index(index, &mut values).map(|()| values)
    };
    (0..T::LAYOUT.indexes.len()).map(of_index).collect()
}

fn expect<T>(layout: &Layout, read: serde_json::Result<T>) -> T {
    read.unwrap_or_else(|error| panic!("a row of {} cannot be read: {error}", layout.name))
}

pub(crate) fn parse<T: Table>(row: &[u8]) -> T {
    expect(T::LAYOUT, serde_json::from_slice(row))
}

fn fields<'a>(layout: &Layout, row: &'a [u8]) -> BTreeMap<String, &'a RawValue> {
    expect(layout, serde_json::from_slice(row))
}

pub(crate) fn is_current(layout: &Layout, row: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Versioned {
        #[serde(rename = "$v")]
        version: Option<u32>,
    }
    let Versioned { version } = expect(layout, serde_json::from_slice(row));
    version.unwrap_or(1) == layout.version
}

/// Appends the row's version to its JSON, and copies the `kept` fields from the row that it replaces.
pub(crate) fn complete(layout: &Layout, row: &mut Vec<u8>, old: Option<&[u8]>, kept: &[String]) {
    let mut append = |name: &str, value: &str| {
        row.pop();
        row.extend([b",", &json(&name)[..], b":", value.as_bytes(), b"}"].concat());
    };
    if layout.version > 1 {
        append("$v", &layout.version.to_string());
    }
    if let Some(old) = old.filter(|old| !kept.is_empty() && is_current(layout, old)) {
        let old = fields(layout, old);
        for (name, value) in kept.iter().filter_map(|name| old.get_key_value(name)) {
            append(name, value.get());
        }
    }
}

/// A row that was converted from the previous version.
#[derive(Debug)]
pub(crate) struct Converted {
    pub(crate) row: Vec<u8>,
    /// A carried field that the author's conversion tried to change. `row` still has the old value.
    pub(crate) changed: Option<String>,
}

pub(crate) fn convert<T: Table>(old: &[u8], carried: &Carried) -> Converted {
    let former = T::FORMER.expect("`adopt` has asked for `from`");
    let new = json(&expect(T::LAYOUT, (former.read)(old)));
    carry(T::LAYOUT, old, &new, carried)
}

fn carry(layout: &Layout, old: &[u8], new: &[u8], carried: &Carried) -> Converted {
    let (old, mut new, mut changed) = (fields(layout, old), fields(layout, new), None);
    for (name, default) in carried {
        let default = || expect(layout, serde_json::from_str(default));
        let value = old.get(name).copied().unwrap_or_else(default);
        if new.insert(name.clone(), value).map(RawValue::get) != Some(value.get()) {
            changed = Some(name.clone());
        }
    }
    let mut row = json(&new);
    complete(layout, &mut row, None, &[]);
    Converted { row, changed }
}

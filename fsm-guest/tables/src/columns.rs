//! What the stored rows of a table may hold, and whether a struct reads all of that.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::call::brief;
use crate::shape::{Field, Fields};

/// What all modules so far have declared.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Shapes {
    pub(crate) tables: BTreeMap<String, Stored>,
    /// The arguments of the last module's commands and queries, as in `command hold`.
    pub(crate) calls: BTreeMap<String, Fields>,
}

/// A table as it is stored.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct Stored {
    pub(crate) version: u32,
    pub(crate) key: Vec<String>,
    pub(crate) columns: Columns,
    /// Those of the version before.
    pub(crate) former: Columns,
    pub(crate) indexes: BTreeMap<String, StoredIndex>,
    /// Whether the last module has the table.
    pub(crate) is_used: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StoredIndex {
    pub(crate) fields: Vec<String>,
    pub(crate) unique: bool,
}

/// The fields that rows may have, also those that were removed.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct Columns(BTreeMap<String, Column>);

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Column {
    field: Field,
    /// Whether each module that has written rows had it.
    is_in_all_rows: bool,
    /// Whether the last one has it.
    is_used: bool,
}

impl Columns {
    /// Those of a table whose rows are all written with these fields.
    pub(crate) fn new(fields: &Fields) -> Self {
        let column = |field: &Field| Column {
            field: field.clone(),
            is_in_all_rows: true,
            is_used: true,
        };
        let columns = fields.iter().map(|(name, it)| (name.clone(), column(it)));
        Self(columns.collect())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Field> {
        self.0.get(name).map(|column| &column.field)
    }

    /// Why a struct with these fields would misread a stored row. `owner` is the name of the struct in messages.
    pub(crate) fn misreadings(&self, owner: &str, fields: &Fields) -> Vec<String> {
        let reasons = fields.iter().filter_map(|(name, new)| {
            let old = self.0.get(name);
            let reason = match (old.map(|it| &it.field), &new.default) {
                (Some(old), _) if !new.shape.reads(&old.shape) => {
                    let [old, new] = [old, new].map(|it| brief(&it.shape.to_string()));
                    format!("is stored as `{old}`, which `{new}` does not read")
                }
                _ if old.is_some_and(|it| it.is_in_all_rows) => return None,
                (_, None) => "is required, and stored rows may lack it (an `Option` or `#[serde(default)]` reads them)".to_owned(),
                (Some(Field { default: Some(old), .. }), Some(new)) if old != new => {
                    let (old, new) = (brief(old), brief(new));
                    format!("would read as {new} instead of {old} in the rows that lack it")
                }
                _ => return None,
            };
            Some(format!("{owner}.{name} {reason}"))
        });
        reasons.collect()
    }

    /// The fields that no module has had.
    pub(crate) fn added<'a>(&self, fields: &'a Fields) -> Vec<&'a str> {
        let names = fields.keys().filter(|name| !self.0.contains_key(*name));
        names.map(String::as_str).collect()
    }

    /// The fields of the last module that these lack.
    pub(crate) fn removed(&self, fields: &Fields) -> Vec<&str> {
        let used = self.0.iter().filter(|(_, column)| column.is_used);
        let names = used.filter(|(name, _)| !fields.contains_key(*name));
        names.map(|(name, _)| name.as_str()).collect()
    }

    /// Notes that rows are written with these fields from now on. Returns the names of all others.
    pub(crate) fn take_on(&mut self, fields: &Fields) -> Vec<String> {
        for (name, mut new) in Self::new(fields).0 {
            new.is_in_all_rows = self.0.get(&name).is_some_and(|old| old.is_in_all_rows);
            self.0.insert(name, new);
        }
        let others = self.0.iter_mut();
        let others = others.filter(|(name, _)| !fields.contains_key(*name));
        let keep = |(name, column): (&String, &mut Column)| {
            (column.is_in_all_rows, column.is_used) = (false, false);
            name.clone()
        };
        others.map(keep).collect()
    }
}

/// What the clients of the last module could send, and this one would refuse.
pub(crate) fn broken_calls(
    old: &BTreeMap<String, Fields>,
    new: &BTreeMap<String, Fields>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for (call, old) in old {
        let Some(new) = new.get(call) else {
            warnings.push(format!("the {call} is removed"));
            continue;
        };
        for name in old.keys().filter(|name| !new.contains_key(*name)) {
            warnings.push(format!("the {call} no longer takes `{name}`"));
        }
        for (name, new) in new {
            let old = old.get(name);
            if old.is_some_and(|old| !new.shape.reads(&old.shape)) {
                warnings.push(format!("the {call} takes another type for `{name}`"));
            } else if new.default.is_none() && old.is_none_or(|old| old.default.is_some()) {
                warnings.push(format!("the {call} now requires `{name}`"));
            }
        }
    }
    warnings
}

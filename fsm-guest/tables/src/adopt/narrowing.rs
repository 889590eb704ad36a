//! Accepts types that are narrower than the recorded ones, as in a rollback, if all stored values fit them.

use std::fmt;

use rkv_tuple::{numbered, skip};
use serde_json::value::RawValue;

use super::Adoption;
use crate::columns::{Columns, Stored};
use crate::definition::Layout;
use crate::key::{shown, span_of};
use crate::layout::json;
use crate::outbox::operator::WHOLE_DATA;
use crate::row;
use crate::shape::{Field, Fields};

/// The most rows, and bytes, that are checked of one table while commands wait. Only the narrower fields are decoded.
pub(super) const CHECKED: Size = Size {
    rows: 1_000_000,
    bytes: 256 << 20,
};

/// The most that is written again of one table, without the nested fields that the new types lack. The host keeps these
/// changes in memory.
pub(super) const REWRITTEN: Size = Size {
    rows: 250_000,
    bytes: 64 << 20,
};

#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub(super) rows: u64,
    bytes: usize,
}

impl Size {
    /// Counts a row. Fails with `limit` if this size then exceeds it.
    fn count(&mut self, row: &[u8], limit: Self) -> Result<(), Self> {
        self.rows += 1;
        self.bytes += row.len();
        match self.rows <= limit.rows && self.bytes <= limit.bytes {
            true => Ok(()),
            false => Err(limit),
        }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} rows or {} MiB", self.rows, self.bytes >> 20)
    }
}

/// A field whose new type reads only some of the values that the recorded type allows.
struct Check<'a> {
    name: &'a str,
    new: &'a Field,
    old: Field,
    is_narrower: bool,
    /// Whether the field is required, and rows may lack it.
    needs_value: bool,
    /// The key of the first row that does not fit, and the cause.
    first_misfit: Option<(String, String)>,
    misfits: u64,
}

impl<'a> Check<'a> {
    fn all(columns: &Columns, fields: &'a Fields) -> Vec<Self> {
        let check = |(name, new): (&'a String, &'a Field)| {
            let old = columns.get(name)?;
            let is_narrower = !new.shape.reads(&old.shape);
            let needs_value = new.default.is_none() && !columns.is_in_all_rows(name);
            let is_needed = match is_narrower {
                true => new.narrows(old),
                false => needs_value,
            };
            is_needed.then(|| Self {
                name,
                new,
                old: old.clone(),
                is_narrower,
                needs_value,
                first_misfit: None,
                misfits: 0,
            })
        };
        fields.iter().filter_map(check).collect()
    }

    /// Checks the field of one row. Returns the value that must replace the stored one, if any.
    fn visit(&mut self, map_key: &[u8], value: Option<&str>) -> Option<String> {
        let name = self.name;
        let misfit = match value {
            None if self.new.default.is_none() => None,
            Some(value) if self.is_narrower => match self.new.shape.fit(&self.old.shape, value) {
                Ok(trimmed) => return trimmed,
                Err(misfit) => Some(misfit),
            },
            _ => return None,
        };
        self.misfits += 1;
        self.first_misfit.get_or_insert_with(|| {
            let cause = match misfit {
                Some(it) => format!("has {} in {name}{}", it.value, it.path),
                None => format!("lacks {name}"),
            };
            (shown(skip(map_key, 1)), cause)
        });
        None
    }

    fn record(&self, columns: &mut Columns) {
        let shape = self.is_narrower.then_some(&self.new.shape);
        columns.narrow(self.name, shape, self.needs_value);
    }
}

impl Adoption<'_> {
    /// Calls `visit` with the pairs of a table, and stores the rows that it returns. A refusal undoes these writes. Fails
    /// with the limit that the table exceeds.
    fn visit_rows(
        &mut self,
        table: &Layout,
        mut visit: impl FnMut(&[u8], &[u8]) -> Option<Vec<u8>>,
    ) -> Result<(), Size> {
        if self.rows(table.stored, CHECKED.rows + 1) > CHECKED.rows {
            return Err(CHECKED);
        }
        let mut span = span_of(&numbered(self.place(table).id));
        let (mut checked, mut rewritten) = (Size::default(), Size::default());
        loop {
            let page = self.map.page(&span, false, 1_000, 256 << 10);
            for (key, row) in &page.pairs {
                checked.count(row, CHECKED)?;
                if let Some(new) = visit(key, row) {
                    rewritten.count(row, REWRITTEN)?;
                    self.map.set(key, &new);
                }
            }
            match page.pairs.last().filter(|_| page.more) {
                Some((last, _)) => span.start = [&last[..], &[0]].concat(),
                None => return Ok(()),
            }
        }
    }

    /// Records the narrower types that all rows fit, and names a row for each of the others. Returns the fields in which a
    /// variant gets another name, because their index entries change.
    pub(super) fn narrow_rows(
        &mut self,
        layout: &Layout,
        fields: &Fields,
        stored: &mut Stored,
    ) -> Vec<String> {
        // A module of an earlier release has not recorded enough of its types.
        if layout.version != stored.version || stored.type_names.is_empty() {
            return Vec::new();
        }
        let is_renamed =
            |it: &Check<'_>| it.is_narrower && !it.new.shape.aliases().eq(it.old.shape.aliases());
        let mut checks = Check::all(&stored.columns, fields);
        checks.retain(|it| !is_renamed(it) || stored.key.iter().all(|key| key != it.name));
        if checks.is_empty() {
            return Vec::new();
        }
        let table = layout.name;
        if self.catalog.conversion(layout.stored).is_some() {
            self.reasons.push(format!(
                "the rows of {table} are still being converted: wait for that job before a switch to narrower types"
            ));
            return Vec::new();
        }
        let visited = self.visit_rows(layout, |key, row| {
            let members = row::object(row).unwrap_or_default();
            let mut trimmed: Vec<(&str, Box<RawValue>)> = Vec::new();
            for check in &mut checks {
                let name = check.name;
                let value = check.visit(key, members.get(name).map(|it| it.get()));
                let value = value.and_then(|value| RawValue::from_string(value).ok());
                trimmed.extend(value.map(|it| (name, it)));
            }
            if trimmed.is_empty() {
                return None;
            }
            // A later version could give the name of a nested field to another type, so its defaults must not stay.
            let mut all: row::Object<'_> = members;
            for (name, value) in &trimmed {
                all.insert((*name).into(), &**value);
            }
            Some(json(&all))
        });
        if let Err(limit) = visited {
            self.reasons.push(format!(
                "{table} has more than {limit}, too much for this switch to narrower types: ship this code with the present types"
            ));
            return Vec::new();
        }
        for check in &checks {
            let Some((key, cause)) = &check.first_misfit else {
                check.record(&mut stored.columns);
                continue;
            };
            let rows = match check.misfits {
                1 => "that row".to_owned(),
                count => format!("the {count} such rows"),
            };
            // A write stores a renamed variant under its new name again.
            let advice = match is_renamed(check) {
                true => {
                    "if that variant was renamed, ship this code with a rename back to its name here. Otherwise correct"
                }
                false => "correct",
            };
            self.reasons.push(format!(
                "the row {key} of {table} {cause}, which the new type does not allow: {advice} {rows} (`rkv machine put` or \
                 `import`) or delete {rows}, and switch again"
            ));
        }
        let renamed = checks.iter().filter(|check| is_renamed(check));
        renamed.map(|it| it.name.to_owned()).collect()
    }

    /// Records the narrower types that all waiting messages fit as they are. Describes a message that does not fit.
    pub(super) fn narrow_messages(
        &mut self,
        outbox: &Layout,
        fields: &Fields,
        columns: &mut Columns,
    ) -> Option<String> {
        let mut checks = Check::all(columns, fields);
        checks.retain(|check| check.is_narrower);
        let mut has_unknown_fields = false;
        if checks.is_empty() {
            return None;
        }
        let visited = self.visit_rows(outbox, |key, row| {
            let message = row::object(row).unwrap_or_default();
            let data = message.get("data").map_or("null", |it| it.get());
            let members = row::object(data.as_bytes()).unwrap_or_default();
            for check in &mut checks {
                let value = match check.name == WHOLE_DATA {
                    true => Some(data),
                    false => members.get(check.name).map(|it| it.get()),
                };
                has_unknown_fields |= check.visit(key, value).is_some();
            }
            None
        });
        let misfit = checks.iter().find_map(|check| check.first_misfit.as_ref());
        // The receiver may have seen a message already, so its data is never rewritten.
        if visited.is_ok() && misfit.is_none() && !has_unknown_fields {
            for check in &checks {
                check.record(columns);
            }
        }
        misfit.map(|(key, cause)| format!(" (the message {key} {cause})"))
    }
}

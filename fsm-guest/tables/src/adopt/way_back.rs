//! Names the changes of an activation that can block a rollback to the previous module.

use serde_json::Value;

use super::narrowing::{CHECKED, REWRITTEN};
use super::outboxes::extended_fields;
use super::{AT_ONCE, Adoption};
use crate::columns::{Columns, Stored};
use crate::definition::Layout;
use crate::layout::{self, SCHEMA};
use crate::shape::Fields;

const OLD_SDK: &str = "the SDK of the previous module compares only types";

fn adds_nested_field(old: &Columns, new: &Fields) -> bool {
    extended_fields(old, new).next().is_some()
}

impl Adoption<'_> {
    /// Whether the previous module judges narrower types by the rows. Exactly such modules write `way_back`.
    fn previous_checks_rows(&self) -> bool {
        let schema: Value = layout::read(self.map, SCHEMA);
        schema.get("way_back").is_some()
    }

    /// Why the previous module would refuse a narrower type of this table without a look at the rows.
    fn obstacle(&self, table: &Layout) -> Option<String> {
        if !self.previous_checks_rows() {
            return Some(OLD_SDK.to_owned());
        }
        let is_large = self.rows(table.stored, CHECKED.rows + 1) > CHECKED.rows;
        is_large.then(|| format!("the table has more than {} rows", CHECKED.rows))
    }

    /// The values that only the new types allow, and for each field that blocks a rollback at once, a line that says so.
    fn widenings(&self, table: &Layout, old: &Columns, new: &Fields) -> [Vec<String>; 2] {
        let (mut values, mut at_once) = (Vec::new(), Vec::new());
        for name in old.used() {
            let Some((old, new)) = old.get(name).zip(new.get(name)) else {
                continue;
            };
            if old.shape.reads(&new.shape) {
                continue;
            }
            let declared = table.renamed().find(|it| it.stored == name);
            let path = format!("{}.{}", table.name, declared.map_or(name, |it| it.name));
            let obstacle = match old.narrows(new) {
                true => self.obstacle(table),
                false => Some("the values of such a type cannot be checked".to_owned()),
            };
            match obstacle {
                Some(it) => at_once.push(format!(
                    "the new type of {path} blocks a rollback at once, because {it}"
                )),
                None => values.extend(new.shape.beyond(&old.shape, &path)),
            }
        }
        [values, at_once]
    }

    /// `before` is the table as the previous module has left it.
    pub(super) fn note_way_back(&mut self, layout: &Layout, fields: &Fields, before: &Stored) {
        let table = layout.name;
        if !before.is_used {
            return;
        }
        if layout.version != before.version {
            return self.way_back.push(format!(
                "the conversion of {table} to version {} blocks a rollback at once",
                layout.version
            ));
        }
        let [values, mut lines] = self.widenings(layout, &before.columns, fields);
        lines.extend(values.iter().map(|value| {
            format!("once a row has {value}, a rollback is refused until that row is changed")
        }));
        // A small table is far from the limits.
        if !values.is_empty() && self.rows(layout.stored, AT_ONCE + 1) > AT_ONCE {
            lines.push(format!(
                "a rollback is refused if {table} has more than {CHECKED}"
            ));
            if adds_nested_field(&before.columns, fields) {
                lines.push(format!(
                    "a rollback is refused once more than {REWRITTEN} of {table} are written with the new nested fields"
                ));
            }
        }
        for name in before.columns.removed(fields) {
            let old = before.columns.get(name);
            if old.is_some_and(|old| old.default.is_none()) {
                lines.push(match self.obstacle(layout) {
                    Some(it) => format!("the removal of {table}.{name} blocks a rollback at once, because {it}"),
                    None => format!(
                        "once a row is added without {table}.{name}, a rollback is refused until that row is deleted"
                    ),
                });
            }
        }
        for field in layout.fields {
            let both = before
                .columns
                .get(field.stored)
                .zip(fields.get(field.stored));
            let has_other_keys = both.is_some_and(|(old, new)| {
                let is_retyped = before.retyping(field, fields).is_some();
                (is_retyped && new.shape.has_number_keys())
                    || (old.map_keys != new.map_keys && old.shape.reads(&new.shape))
            });
            if has_other_keys {
                lines.push(format!(
                    "a rollback is refused once a map in {table}.{} has a key that the previous type lacks, or the table \
                     has more than {AT_ONCE} rows",
                    field.name
                ));
            }
        }
        for (name, _) in before.indexes.iter().filter(|it| it.1.unique) {
            let limit = match layout.indexes.iter().find(|index| index.stored == *name) {
                Some(index) if index.unique => continue,
                Some(_) => String::new(),
                None => format!(", or the table has more than {AT_ONCE} rows"),
            };
            lines.push(format!(
                "a rollback is refused once two rows have the same values in the index {table}.{name}{limit}"
            ));
        }
        self.way_back.append(&mut lines);
    }

    /// Only a function for replies reads the data of messages. `stored` must not be updated yet.
    pub(super) fn note_way_back_of_messages(
        &mut self,
        outbox: &Layout,
        fields: &Fields,
        stored: &Stored,
    ) {
        let Some(old) = stored.messages.as_ref().filter(|_| stored.takes_replies) else {
            return;
        };
        let [values, at_once] = self.widenings(outbox, old, fields);
        let is_required = |name: &&str| old.get(name).is_some_and(|it| it.default.is_none());
        let has_lost_field = old.removed(fields).iter().any(is_required);
        if has_lost_field || adds_nested_field(old, fields) || !at_once.is_empty() {
            return self.way_back.push(format!(
                "the new type of the data blocks a rollback while messages wait in {}",
                outbox.name
            ));
        }
        self.way_back.extend(values.iter().map(|value| {
            format!(
                "once a message has {value}, a rollback is refused until that message is delivered"
            )
        }));
    }
}

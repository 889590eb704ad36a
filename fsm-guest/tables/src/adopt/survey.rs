//! Reads the first rows of a table with the new module. A schema does not show everything that a type demands: `try_from`
//! can refuse or change a value, and the keys of a map have no range.

use std::collections::BTreeSet;

use rkv_tuple::{numbered, skip};

use super::{AT_ONCE, Adoption};
use crate::columns::Stored;
use crate::db::Access;
use crate::definition::TableInfo;
use crate::key::span_of;
use crate::shape::Fields;
use crate::{Db, jobs, row, verify};

/// The number of rows that are read if no type seems to have changed. Otherwise [`AT_ONCE`] rows are read.
const SAMPLE_ROWS: u64 = 1_000;

/// The survey ends early after this many bytes for each row that it may read.
const BYTES_PER_ROW: u64 = 1 << 10;

#[derive(Default)]
struct Findings {
    /// Whether all rows were read.
    is_complete: bool,
    /// The first row that the module cannot read, and whether that also refuses the first activation after an earlier release.
    unreadable: Option<(String, bool)>,
    /// The indexes that lack the entry of a row.
    stale_indexes: BTreeSet<&'static str>,
    /// The indexed fields that the conversion changes.
    changed_fields: Vec<String>,
}

impl Adoption<'_> {
    /// `before` is the table as the previous module has left it.
    pub(super) fn survey(&mut self, table: &'static TableInfo, fields: &Fields, before: &Stored) {
        let (layout, name) = (table.layout, table.layout.name);
        let retyped = || {
            layout
                .fields
                .iter()
                .filter_map(|field| Some((field, before.retyping(field, fields)?)))
        };
        let imported = &mut self.place(layout).unchecked;
        let imported: Vec<_> = imported
            .extract_if(.., |it| fields.contains_key(it))
            .collect();
        let is_changed = before.type_names.is_empty()
            || !imported.is_empty()
            || layout.version != before.version
            || retyped().count() > 0;
        let found = self.read_rows(
            table,
            fields,
            if is_changed { AT_ONCE } else { SAMPLE_ROWS },
        );
        match found.unreadable {
            // Earlier releases accepted rows that they could not read. Only a newer module lets an operator remove them.
            Some((reason, false)) if before.type_names.is_empty() => self.warnings.push(format!(
                "{reason}. After the activation, `rkv machine verify` lists all such rows"
            )),
            Some((reason, _)) => return self.reasons.push(reason),
            None => {}
        }
        let mut rebuilt = jobs::rebuild_changed(&mut self.catalog, layout, &found.changed_fields);
        for index in layout
            .indexes
            .iter()
            .filter(|index| found.stale_indexes.contains(index.name))
        {
            self.catalog.rebuild(layout.stored, index.stored);
            rebuilt.push(index.name);
        }
        let rebuilt = rebuilt
            .iter()
            .map(|it| format!("the index {name}.{it} is built again, because its values change"));
        self.changes.extend(rebuilt);

        let unproven = imported.iter().filter(|_| !found.is_complete).map(|field| {
            format!(
                "{name}.{field} may have values from an import under another version, and the table is too large to try all \
                 rows: run `rkv machine verify` after the activation"
            )
        });
        self.warnings.extend(unproven);
        for (field, change) in retyped().filter(|_| !found.is_complete) {
            let needs_all_rows = fields
                .get(field.stored)
                .is_some_and(|new| new.shape.has_number_keys());
            let unproven = format!(
                "{name}.{} {change}, and the table is too large to try all rows",
                field.name
            );
            if layout.key.contains(&field.name) && !before.packs_alike(layout, field.stored, fields)
            {
                self.reasons.push(format!(
                    "{unproven}: keep the type of the key, or copy the rows to a new table"
                ));
            } else if layout.version != before.version {
                // The conversion reads every row.
            } else if needs_all_rows || before.lost_map_key(field.stored, fields).is_some() {
                self.reasons.push(format!("{unproven}: convert the rows"));
            }
        }
    }

    fn read_rows(&self, table: &'static TableInfo, fields: &Fields, most_rows: u64) -> Findings {
        let db = &Db::new(
            Access::Read(self.map),
            self.now,
            self.definition,
            &self.catalog,
        );
        let (layout, mut found) = (table.layout, Findings::default());
        let conversion = self.catalog.conversion(layout.stored);
        let span = conversion.map_or_else(
            || span_of(&numbered(db.place(table).id)),
            |it| it.rest(db.catalog),
        );
        let page = self.map.page(
            &span,
            false,
            most_rows as u32,
            (most_rows * BYTES_PER_ROW) as u32,
        );
        found.is_complete = !page.more;
        for (map_key, stored) in page.pairs {
            if let Some(job) = conversion.filter(|_| !row::is_current(layout, &stored)) {
                match row::convert(table, &stored, job) {
                    Ok(converted) => found.changed_fields.extend(converted.changed),
                    Err(reason) => {
                        found.unreadable =
                            Some((row::unreadable(layout, skip(&map_key, 1), &reason), true));
                        break;
                    }
                }
                continue;
            }
            for fault in verify::row(db, table, &map_key, &stored) {
                found.stale_indexes.extend(fault.index);
                // The switch asks about the values that a custom type drops.
                let lossy = fault.lossy_field.and_then(|name| fields.get(&name));
                if lossy.is_some_and(|field| !field.is_custom) {
                    found.unreadable = Some((fault.message, true));
                    return found;
                } else if fault.is_unreadable {
                    found.unreadable.get_or_insert((fault.message, false));
                }
            }
        }
        found.changed_fields.sort();
        found.changed_fields.dedup();
        found
    }
}

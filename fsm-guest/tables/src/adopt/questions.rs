//! The questions of a switch about [custom](crate::notes::is_custom) types, whose schemas do not show what they do with a value.
//!
//! The rows are read and written again, and a value that does not come back needs confirmation. The activation reads the first rows. A
//! job reads the others, and stops at such a value unless a switch has already asked about its field.

use rkv_fsm::stored::Span;
use rkv_tuple::{numbered, skip};

use super::{AT_ONCE, Adoption};
use crate::columns::Stored;
use crate::definition::TableInfo;
use crate::key::{shown, span_of};
use crate::language::Language;
use crate::layout::{Job, Kind};
use crate::schema::TableFields;
use crate::{Cursor, loss, row};

const PAGE_ROWS: u32 = 1_000;
const PAGE_BYTES: u32 = 256 << 10;

/// The most that the activation reads of rows that need no conversion.
const CHECKED_BYTES: usize = 10 << 20;

impl Adoption<'_> {
    /// `before` is the table as the previous module has left it, and `stored` has the new types.
    pub(super) fn ask_about_values(
        &mut self,
        table: &TableInfo,
        new: &TableFields,
        before: &Stored,
        stored: &mut Stored,
    ) {
        let name = table.layout.stored;
        let earlier = self
            .catalog
            .jobs
            .extract_if(.., |job| job.is_check() && job.table == name)
            .next();
        if self.definition.language != Language::Rust {
            return;
        }
        self.ask_about_declarations(table, new, before, stored);
        if let Some(conversion) = self.catalog.conversion(name).cloned() {
            let is_custom = |name: &&String| {
                let field = new.former.as_ref().and_then(|fields| fields.get(*name));
                new.is_former_custom || field.is_some_and(|field| field.is_custom)
            };
            let mut checked = stored.unaccepted(stored.former.names().filter(is_custom));
            self.ask_about_rows(table, conversion.rest(&self.catalog), &mut checked, stored);
            let own = self
                .catalog
                .jobs
                .iter_mut()
                .filter(|job| job.id == conversion.id);
            own.for_each(|job| job.checked.clone_from(&checked));
            return;
        }
        let custom = new.fields.iter().filter(|(_, field)| field.is_custom);
        let mut checked = stored.unaccepted(custom.map(|(name, _)| name));
        let rows = span_of(&numbered(self.place(table.layout).id));
        let Some(last) = self.ask_about_rows(table, rows, &mut checked, stored) else {
            return;
        };
        // The job may have stopped at a row.
        if let Some(earlier) = earlier {
            self.ask_about_rows(table, earlier.rest(&self.catalog), &mut checked, stored);
        }
        if !checked.is_empty() {
            let mut job = Job::new(Kind::Build, name, None, self.catalog.new_id());
            (job.after, job.checked) = (Some(Cursor(last)), checked);
            self.catalog.jobs.push(job);
        }
    }

    /// Asks about the two changes that no row can show.
    fn ask_about_declarations(
        &mut self,
        table: &TableInfo,
        new: &TableFields,
        before: &Stored,
        stored: &mut Stored,
    ) {
        let layout = table.layout;
        let is_converted = layout.version != before.version;
        if is_converted {
            stored.accepted.clear();
        }
        let has_rows = self.rows(layout.stored, 1) > 0;
        // A new table has its new types in `before` too, but no name.
        let is_new = before.name.is_empty() && !has_rows;
        for field in layout.fields {
            let (own, old) = (&new.fields[field.stored], before.columns.get(field.stored));
            let is_same = old.is_some_and(|old| {
                (&old.shape, &old.inner_types) == (&own.shape, &own.inner_types)
            });
            if is_same && !is_new && before.retyping(field, &new.fields).is_none() {
                continue;
            }
            stored.accepted.remove(field.stored);
            let place = format!("{}.{}", layout.name, field.name);
            if own.has_unmarked_enum {
                self.questions.push(format!(
                    "{place} may be read back as another variant of its untagged enum: use an enum with tags, or one with `#[data]` \
                     (no `remote` or `cfg_attr`; if generic, no bounds, `skip`, `with` or `PhantomData`)"
                ));
            }
            if own.flattens && old.is_some() && !is_converted && has_rows {
                self.questions.push(format!(
                    "changes the types of {place}, whose flattened members may then be read into other fields"
                ));
            }
        }
    }

    /// Asks about the first value of each `checked` field that does not come back, and moves that field to the accepted ones. Returns
    /// the last key that was read, if there are more rows.
    fn ask_about_rows(
        &mut self,
        table: &TableInfo,
        mut span: Span,
        checked: &mut Vec<String>,
        stored: &mut Stored,
    ) -> Option<Vec<u8>> {
        let conversion = self.catalog.conversion(table.layout.stored);
        let (mut rows, mut bytes) = (0, 0);
        while !checked.is_empty() {
            let mut page = self.map.page(&span, false, PAGE_ROWS, PAGE_BYTES);
            for (key, old) in &page.pairs {
                (rows, bytes) = (rows + 1, bytes + old.len());
                let written = match conversion {
                    Some(_) if row::is_current(table.layout, old) => continue,
                    Some(job) => row::convert(table, old, job).map(|converted| converted.row),
                    None => table.rows.read(old),
                };
                // The survey and the jobs report a row that cannot be read.
                let Ok(written) = written else { continue };
                for (field, change) in loss::changed(old, &written.json, checked) {
                    let (name, key) = (table.layout.name, shown(skip(key, 1)));
                    self.questions.push(format!(
                        "in the row {key} of {name}, and possibly in others, {change}"
                    ));
                    checked.retain(|name| *name != field);
                    stored.accepted.insert(field);
                }
            }
            let (last, _) = page.pairs.pop().filter(|_| page.more)?;
            // The activation converts this many rows of any size.
            if rows >= AT_ONCE || conversion.is_none() && bytes >= CHECKED_BYTES {
                return Some(last);
            }
            span = span.after(&last);
        }
        None
    }
}

//! Activation of a service: compares the module's tables with the stored ones, and either refuses the module or starts
//! the jobs that migrate the rows.

use std::collections::BTreeSet;

use rkv_fsm::stored::{Map, Span};
use rkv_fsm::{Context, log};

use crate::columns::{Columns, Shapes, Stored, StoredIndex, broken_calls};
use crate::definition::{Definition, IndexInfo, Layout, TableInfo};
use crate::failure::FOREIGN_SNAPSHOT;
use crate::jobs::{self, Job, Kind, State};
use crate::key::{numbered, shown, skip, span_of};
use crate::layout::{self, CATALOG, Catalog, Place, SCHEMA, SHAPES, json};
use crate::shape::Fields;
use crate::timers::Timers;
use crate::{Result, refuse, row, schema};

/// The number of rows that the activation itself migrates, while commands wait. Larger jobs run in the background.
const AT_ONCE: u64 = 10_000;

/// The number of rows on which an activation tests a conversion.
const TRIED_ROWS: usize = 1_000;

/// The host truncates the message of a refusal at 1 KiB.
const MAX_REASONS_BYTES: usize = 960;

struct Adoption<'a> {
    map: &'a mut Map,
    now: &'a Context,
    definition: &'static Definition,
    catalog: Catalog,
    /// Messages for the user: the changes that the activation makes, and the reasons for refusing it.
    changes: Vec<String>,
    reasons: Vec<String>,
}

pub(crate) fn adopt(map: &mut Map, now: &Context, definition: &'static Definition) -> Result<()> {
    if map.get(SHAPES).is_none() && map.count(&Span::all(), 1) > 0 {
        return refuse(FOREIGN_SNAPSHOT, "the state was not written with tables");
    }
    let mut described = schema::describe(definition);
    let mut shapes: Shapes = layout::read(map, SHAPES);
    let mut adoption = Adoption {
        catalog: layout::read(map, CATALOG),
        map,
        now,
        definition,
        changes: Vec::new(),
        reasons: Vec::new(),
    };
    adoption.leave_tables(&mut shapes);
    for (table, (fields, former)) in definition.tables.iter().zip(&described.tables) {
        let stored = shapes.tables.entry(table.layout.name.to_owned());
        adoption.take_table(table, fields, former.as_ref(), stored.or_default());
    }
    if !adoption.reasons.is_empty() {
        return refuse(FOREIGN_SNAPSHOT, all_of(&adoption.reasons));
    }
    adoption.start_jobs();
    described.schema["changes"] = adoption.changes.into();
    described.schema["warnings"] = broken_calls(&shapes.calls, &described.calls).into();
    shapes.calls = described.calls;
    let catalog = adoption.catalog;
    map.set(SCHEMA, &json(&described.schema));
    map.set(SHAPES, &json(&shapes));
    map.set(CATALOG, &json(&catalog));
    Timers::restart(map, definition, &catalog);
    Ok(())
}

/// Joins the reasons into one line, and logs the reasons that do not fit.
fn all_of(reasons: &[String]) -> String {
    let mut line = reasons[0].clone();
    for (at, reason) in reasons.iter().enumerate().skip(1) {
        if line.len() + reason.len() > MAX_REASONS_BYTES {
            reasons[at..].iter().for_each(|it| log::error(it));
            return format!(
                "{line}; and {} more, in `rkv machine logs`",
                reasons.len() - at
            );
        }
        line += "; ";
        line += reason;
    }
    line
}

impl Adoption<'_> {
    /// Deletes the tables in the module's `drop(..)`, and marks other tables that the module does not list as unused.
    fn leave_tables(&mut self, shapes: &mut Shapes) {
        let mut names = BTreeSet::new();
        let listed = self.definition.tables.iter().map(|it| &it.layout.name);
        for name in listed.chain(self.definition.dropped) {
            if !names.insert(name) {
                let reason = format!("`#[service]` names the table {name} twice");
                self.reasons.push(reason);
            }
        }
        for &name in self.definition.dropped {
            shapes.tables.remove(name);
            if let Some(place) = self.catalog.tables.remove(name) {
                self.changes.push(format!("the table {name} is deleted"));
                self.delete(name, None, place.id);
                for (index, id) in place.indexes {
                    self.delete(name, Some(&index), id);
                }
            }
        }
        for (name, stored) in &mut shapes.tables {
            if self.definition.table(name).is_none() && std::mem::take(&mut stored.is_used) {
                let change = format!("the table {name} is removed, and its rows stay");
                self.changes.push(change);
            }
        }
    }

    fn delete(&mut self, table: &str, index: Option<&str>, id: u32) {
        self.catalog.jobs.retain(|job| job.id != id);
        let job = Job::new(Kind::Delete, table, index, id);
        self.catalog.jobs.push(job);
    }

    fn place(&mut self, layout: &Layout) -> &mut Place {
        let place = self.catalog.tables.entry(layout.name.to_owned());
        place.or_default()
    }

    fn take_table(
        &mut self,
        table: &TableInfo,
        fields: &Fields,
        former: Option<&Fields>,
        stored: &mut Stored,
    ) {
        let (layout, name) = (table.layout, table.layout.name);
        let is_new = stored.version == 0;
        if is_new {
            self.changes.push(format!("new table {name}"));
            self.place(layout).id = self.catalog.new_id();
            stored.version = layout.version;
            stored.key = layout.key.iter().map(|&it| it.to_owned()).collect();
            stored.columns = Columns::new(fields);
        }
        let is_converting = self.catalog.conversion(name).is_some();
        let reasons = refusals(layout, fields, former, stored, is_converting);
        if !reasons.is_empty() {
            return self.reasons.extend(reasons);
        }
        let is_converted = layout.version > stored.version;
        self.remove_indexes(layout, fields, stored);
        if is_converted {
            self.begin_conversion(layout, fields, stored);
        }
        let added = stored.columns.added(fields).into_iter();
        let removed = stored.columns.removed(fields).into_iter();
        let added = added.map(|it| format!("new field {name}.{it}"));
        let removed =
            removed.map(|it| format!("the field {name}.{it} is removed, and its values stay"));
        self.changes.extend(added.chain(removed));
        self.place(layout).kept = stored.columns.take_on(fields);
        stored.is_used = true;
        self.try_conversion(table, stored);
        for index in layout.indexes {
            self.take_index(layout, index, stored, is_new);
        }
    }

    /// Removes each stored index that the module no longer declares, or declares with other fields or types.
    fn remove_indexes(&mut self, layout: &Layout, fields: &Fields, stored: &mut Stored) {
        let is_kept = |name: &String, old: &StoredIndex| {
            let is_same = |new: &IndexInfo| new.name == name && new.fields == old.fields;
            layout.indexes.iter().any(is_same) && are_read(&old.fields, fields, &stored.columns)
        };
        let gone = stored
            .indexes
            .extract_if(.., |name, old| !is_kept(name, old));
        for (index, _) in gone {
            let change = format!("the index {}.{index} is deleted", layout.name);
            self.changes.push(change);
            if let Some(id) = self.place(layout).indexes.remove(&index) {
                self.delete(layout.name, Some(&index), id);
            }
        }
    }

    fn begin_conversion(&mut self, layout: &Layout, fields: &Fields, stored: &mut Stored) {
        let (name, version) = (layout.name, layout.version);
        let change = format!("the rows of {name} are converted to version {version}");
        self.changes.push(change);
        let mut job = Job::new(Kind::Convert, name, None, self.place(layout).id);
        for name in carried(stored) {
            let default = stored.columns.get(name).and_then(|it| it.default.clone());
            let default = default.unwrap_or_else(|| "null".to_owned());
            job.carried.insert(name.clone(), default);
        }
        // The conversion goes first, because the table's indexes are built only after it.
        self.catalog.jobs.insert(0, job);
        stored.version = version;
        stored.former = std::mem::replace(&mut stored.columns, Columns::new(fields));
    }

    /// Tests the conversion on the next rows, and refuses the module if the conversion changes a key or an indexed
    /// field.
    fn try_conversion(&mut self, table: &TableInfo, stored: &Stored) {
        let name = table.layout.name;
        let mut jobs = self.catalog.jobs.iter_mut();
        if let Some(job) = jobs.find(|job| job.kind == Kind::Convert && job.table == name) {
            let still: BTreeSet<&String> = carried(stored).collect();
            job.carried.retain(|name, _| still.contains(name));
        }
        let Some(job) = self.catalog.conversion(name) else {
            return;
        };
        let rows = self.map.scan(job.rest(&self.catalog)).take(TRIED_ROWS);
        let mut old = rows.filter(|(_, it)| !row::is_current(table.layout, it));
        let changed = old.find_map(|(_, it)| (table.convert)(&it, &job.carried).changed);
        if let Some(field) = changed {
            self.reasons.push(format!(
                "the conversion of {name} changes `{field}`, which is part of the key or an index: keep its value, or remove \
                 the index in this version and add it in the next"
            ));
        }
    }

    fn take_index(
        &mut self,
        layout: &Layout,
        index: &IndexInfo,
        stored: &mut Stored,
        is_empty: bool,
    ) {
        let (table, name) = (layout.name, index.name);
        let new = StoredIndex {
            fields: index.fields.iter().map(|&it| it.to_owned()).collect(),
            unique: index.unique,
        };
        let old = stored.indexes.insert(name.to_owned(), new);
        if old.is_none() {
            let id = self.catalog.new_id();
            self.place(layout).indexes.insert(name.to_owned(), id);
            if is_empty {
                return;
            }
            self.changes.push(format!("new index {table}.{name}"));
            let job = Job::new(Kind::Build, table, Some(name), id);
            self.catalog.jobs.push(job);
        }
        if index.unique && !old.is_some_and(|old| old.unique) {
            self.changes.push(format!("{table}.{name} is unique"));
            let reason = self.why_not_unique(layout, index);
            let reason = reason.map(|it| format!("{table}.{name} cannot be unique: {it}"));
            self.reasons.extend(reason);
        }
    }

    /// Returns why the index cannot be unique. Finishes building it first, because a partial index cannot enforce
    /// uniqueness.
    fn why_not_unique(&mut self, layout: &Layout, index: &IndexInfo) -> Option<String> {
        let place = self.place(layout).clone();
        let id = place.indexes[index.name];
        if self.catalog.is_building(id) {
            if self.map.count(&span_of(&numbered(place.id)), AT_ONCE + 1) > AT_ONCE {
                return Some(format!(
                    "the table has more than {AT_ONCE} rows, so ship it as an `#[index]` first, and wait until that is built"
                ));
            }
            for id in [place.id, id] {
                if let Some(at) = self.catalog.jobs.iter().position(|job| job.id == id) {
                    jobs::finish(self.map, self.now, self.definition, &mut self.catalog, at);
                }
            }
        }
        let mut last = Vec::new();
        for (mut entry, _) in self.map.scan(span_of(&numbered(id))) {
            entry.truncate(entry.len() - skip(&entry, 1 + index.fields.len()).len());
            if entry == last {
                return Some(format!("several rows have {}", shown(skip(&entry, 1))));
            }
            last = entry;
        }
        None
    }

    /// Completes small jobs during the activation, so that clients never see a small table half migrated. Queues the
    /// others.
    fn start_jobs(&mut self) {
        let (mut left, mut at) = (AT_ONCE, 0);
        while let Some(job) = self.catalog.jobs.get(at) {
            let is_ready = match job.kind {
                Kind::Delete => true,
                _ if self.definition.table(&job.table).is_none() => false,
                Kind::Build => self.catalog.conversion(&job.table).is_none(),
                Kind::Convert => true,
            };
            let rows = self.map.count(&job.rest(&self.catalog), left + 1);
            // A failed job would trap again here, and so fail every activation that does not fix it.
            if is_ready && rows <= left && job.state != State::Failed {
                left -= rows;
                jobs::finish(self.map, self.now, self.definition, &mut self.catalog, at);
            } else {
                self.catalog.jobs[at].state = State::Queued;
                at += 1;
            }
        }
        jobs::plan(self.map, self.now, self.definition, &mut self.catalog);
    }
}

/// The fields of the key and of the indexes, which a conversion must not change.
fn carried(stored: &Stored) -> impl Iterator<Item = &String> {
    let indexed = stored.indexes.values().flat_map(|index| &index.fields);
    stored.key.iter().chain(indexed)
}

/// Whether the module's types for the fields `names` can read every stored value of those fields.
fn are_read(names: &[String], fields: &Fields, columns: &Columns) -> bool {
    names.iter().all(|name| {
        let both = fields.get(name).zip(columns.get(name));
        both.is_some_and(|(new, old)| new.shape.reads(&old.shape))
    })
}

/// Why the module cannot use the stored rows of a table.
fn refusals(
    layout: &Layout,
    fields: &Fields,
    former: Option<&Fields>,
    stored: &Stored,
    is_converting: bool,
) -> Vec<String> {
    let (name, version, next) = (layout.name, stored.version, stored.version + 1);
    let floats = fields.iter().filter(|(_, field)| field.shape.has_float());
    let floats =
        floats.map(|(it, _)| format!("{name}.{it} has a float, and JSON has no NaN: use `Finite`"));
    let mut reasons: Vec<String> = floats.collect();
    if layout.key != stored.key || !are_read(&stored.key, fields, &stored.columns) {
        let key = stored.key.join(", ");
        reasons.push(format!(
            "the key of {name} is ({key}), and its fields and types cannot change: copy the rows to a new table"
        ));
    }
    let of_former = |columns: &Columns, missing: String| match former {
        Some(former) => columns.misreadings(&format!("in `from`, {name}"), former),
        None => vec![missing],
    };
    if layout.version == version {
        let mut misread = stored.columns.misreadings(name, fields);
        let (added, removed) = (stored.columns.added(fields), stored.columns.removed(fields));
        if !added.is_empty() && !removed.is_empty() {
            let (added, removed) = (added.join(", "), removed.join(", "));
            misread.push(format!(
                "{name} loses {removed} and gains {added}, which looks like a rename (`#[serde(rename)]` keeps a stored name)"
            ));
        }
        if !misread.is_empty() {
            misread.push(format!(
                "to convert the rows, write `#[table({name}, version = {next}, from = Old)]`"
            ));
        }
        reasons.extend(misread);
        if is_converting {
            let missing = format!("the rows of {name} are still being converted: keep `from`");
            reasons.extend(of_former(&stored.former, missing));
        }
    } else if layout.version != next {
        let own = layout.version;
        reasons.push(format!(
            "{name} is stored in version {version}, so only versions {version} and {next} can read it, not {own}"
        ));
    } else if is_converting {
        reasons.push(format!(
            "the rows of {name} are still being converted to version {version}: wait for that job"
        ));
    } else {
        let missing = format!("version {next} of {name} needs `from = Old`, for the stored rows");
        reasons.extend(of_former(&stored.columns, missing));
    }
    reasons
}

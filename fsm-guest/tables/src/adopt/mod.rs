//! Activation of a service: compares the module's tables with the stored ones, and either refuses the module or starts
//! the jobs that migrate the rows.

mod indexes;
mod narrowing;
mod outboxes;
mod questions;
mod refusals;
mod survey;
mod way_back;

use std::collections::{BTreeMap, BTreeSet};

use rkv_fsm::stored::{Map, Span};
use rkv_fsm::{Context, log};
use serde_json::json;

use crate::columns::{Columns, Shapes, Stored, broken_calls};
use crate::definition::{Definition, Layout, Routine, TableInfo};
use crate::end_users::Allowed;
use crate::failure::FOREIGN_SNAPSHOT;
use crate::layout::{
    self, CATALOG, Catalog, Job, Kind, LAST_ID, Place, SCHEMA, SHAPES, State, json, own_key,
};
use crate::schema::{self, Described, TableFields};
use crate::timers::Timers;
use crate::{Result, Tx, init, jobs, refuse};

/// The number of rows that the activation itself migrates, while commands wait. Larger jobs run in the background.
const AT_ONCE: u64 = 10_000;

/// The host truncates the message of a refusal at 1 KiB.
const MAX_REASONS_BYTES: usize = 960;

struct Adoption<'a> {
    map: &'a mut Map,
    now: &'a Context,
    definition: &'static Definition,
    catalog: Catalog,
    /// Messages for the user: the changes that the activation makes, warnings, and the reasons for refusing it.
    changes: Vec<String>,
    warnings: Vec<String>,
    reasons: Vec<String>,
    /// The effects on stored values that need confirmation.
    questions: Vec<String>,
    /// The changes that can block a rollback.
    way_back: Vec<String>,
    /// For each table that is converted, the stored fields that the conversion does not read.
    lost_fields: BTreeMap<&'static str, Vec<String>>,
}

pub(crate) fn adopt(
    map: &mut Map,
    now: &Context,
    definition: &'static Definition,
    init: Option<Routine>,
    allowed: Allowed,
) -> Result<()> {
    if map.get(SHAPES).is_none() && map.count(&Span::all(), 1) > 0 {
        return refuse(FOREIGN_SNAPSHOT, "the state was not written with tables");
    }
    let mut described = schema::describe(definition, allowed);
    let mut shapes: Shapes = layout::read(map, SHAPES);
    let mut adoption = Adoption {
        catalog: layout::read(map, CATALOG),
        map,
        now,
        definition,
        changes: Vec::new(),
        warnings: broken_calls(&shapes.calls, &described.calls),
        reasons: outboxes::refusals(definition),
        questions: Vec::new(),
        way_back: Vec::new(),
        lost_fields: BTreeMap::new(),
    };
    adoption.leave_tables(&mut shapes, &described);
    for (table, fields) in definition.tables.iter().zip(&mut described.tables) {
        let stored = shapes.tables.entry(table.layout.stored.to_owned());
        let stored = stored.or_default();
        adoption.take_table(table, fields, stored);
        if stored.has_replies {
            described.schema["outboxes"][table.layout.name]["ever_replies"] = true.into();
        }
    }
    if adoption.reasons.is_empty() {
        adoption.start_jobs();
    }
    if !adoption.reasons.is_empty() {
        return refuse(FOREIGN_SNAPSHOT, all_of(&adoption.reasons));
    }
    let init = init.filter(|_| !init::has_run(adoption.map));
    adoption
        .changes
        .extend(init.map(|_| "`init` runs".to_owned()));
    described.schema["changes"] = adoption.changes.into();
    described.schema["warnings"] = adoption.warnings.into();
    if !adoption.questions.is_empty() {
        described.schema["questions"] = adoption.questions.into();
    }
    described.schema["way_back"] = adoption.way_back.into();
    described.schema["lost_fields"] = json!(adoption.lost_fields);
    shapes.calls = described.calls;
    let catalog = adoption.catalog;
    map.set(SCHEMA, &json(&described.schema));
    map.set(SHAPES, &json(&shapes));
    map.set(CATALOG, &json(&catalog));
    Timers::restart(&mut Tx::new(map, now, definition, &catalog));
    init.map_or(Ok(()), |it| init::run(map, now, definition, &catalog, it))
}

/// Joins the reasons into one line, and logs the reasons that do not fit.
fn all_of(reasons: &[String]) -> String {
    let mut line = reasons[0].clone();
    for (at, reason) in reasons.iter().enumerate().skip(1) {
        if line.len() + reason.len() > MAX_REASONS_BYTES {
            reasons[at..].iter().for_each(|it| log::error(it));
            return format!(
                "{line}; and {} more, which are named when these are fixed",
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
    fn leave_tables(&mut self, shapes: &mut Shapes, described: &Described) {
        let (definition, mut names) = (self.definition, BTreeSet::new());
        let layouts = || definition.tables.iter().map(|table| table.layout);
        let former_names = layouts()
            .filter(|it| it.stored != it.name)
            .map(|it| &it.stored);
        for name in layouts()
            .map(|it| &it.name)
            .chain(former_names)
            .chain(definition.dropped)
        {
            if !names.insert(name) {
                let reason = format!(
                    "{} names the table {name} twice",
                    definition.language.service()
                );
                self.reasons.push(reason);
            }
        }
        let is_dropped = |name: &String, it: &mut Stored| {
            let is_named = [name, &it.name]
                .iter()
                .any(|it| definition.dropped.contains(&it.as_str()));
            is_named && definition.table(name).is_none()
        };
        for (name, _) in shapes.tables.extract_if(.., is_dropped) {
            if let Some(place) = self.catalog.discard_table(&name) {
                self.changes.push(format!("the table {name} is deleted"));
                self.map.delete(&own_key(LAST_ID, place.id));
            }
        }
        for Layout { name, stored, .. } in layouts() {
            if name != stored && shapes.tables.contains_key(*name) {
                self.reasons.push(format!(
                    "{name} cannot be the new name of {stored}, because another table is stored under that name: choose \
                     another name, or first ship a version with {}",
                    definition.language.dropping(name)
                ));
            }
        }
        let new = layouts().zip(&described.tables);
        let new: Vec<_> = new
            .filter(|it| !shapes.tables.contains_key(it.0.stored))
            .collect();
        for (name, stored) in &mut shapes.tables {
            if definition.table(name).is_none() && std::mem::take(&mut stored.is_used) {
                self.changes
                    .push(format!("the table {name} is removed, and its rows stay"));
                if self.rows(name, 1) > 0 {
                    self.reasons
                        .extend(refusals::renamed_table(name, stored, &new, definition));
                }
            }
        }
    }

    fn place(&mut self, layout: &Layout) -> &mut Place {
        let place = self.catalog.tables.entry(layout.stored.to_owned());
        place.or_default()
    }

    fn rows(&self, table: &str, at_most: u64) -> u64 {
        self.catalog.rows(self.map, table, at_most)
    }

    fn take_table(
        &mut self,
        table: &'static TableInfo,
        new: &mut TableFields,
        stored: &mut Stored,
    ) {
        for (name, field) in &mut new.fields {
            field
                .shape
                .retain_stored_aliases(stored.columns.get(name).map(|it| &it.shape));
        }
        let (layout, name, fields) = (table.layout, table.layout.name, &new.fields);
        self.warn_of_missed_writes(layout, stored);
        self.check_messages(table, stored);
        let is_new = stored.version == 0;
        if is_new {
            self.changes.push(format!("new table {name}"));
            self.place(layout).id = self.catalog.new_id();
            stored.version = layout.version;
            stored.key = layout.stored_names(layout.key);
            stored.columns = Columns::new(fields);
        }
        let renamed = self.narrow_rows(layout, fields, stored);
        let is_converting = self.catalog.conversion(layout.stored).is_some();
        let reasons =
            refusals::of_table(layout, new, stored, is_converting, self.definition.language);
        if !reasons.is_empty() {
            return self.reasons.extend(reasons);
        }
        let before = stored.clone();
        self.note_way_back(layout, fields, &before);
        self.remove_indexes(table, fields, &renamed, stored);
        if layout.version > stored.version {
            self.begin_conversion(layout, new, stored);
        } else if let Some(former) = new.former.as_ref().filter(|_| is_converting) {
            let lost: Vec<_> = stored
                .former
                .removed(former)
                .into_iter()
                .map(str::to_owned)
                .collect();
            if !lost.is_empty() {
                self.lost_fields.insert(layout.stored, lost);
            }
        }
        new.former.iter().for_each(|it| stored.former.use_only(it));
        let added = stored.columns.added(fields).into_iter();
        let removed = stored.columns.removed(fields).into_iter();
        let added = added.map(|it| format!("new field {name}.{it}"));
        let removed =
            removed.map(|it| format!("the field {name}.{it} is removed, and its values stay"));
        self.changes.extend(added.chain(removed));
        self.place(layout).kept = stored.columns.take_on(fields);
        (stored.name, stored.is_used) = (name.to_owned(), true);
        stored.take_type_names(layout);
        for job in self
            .catalog
            .jobs
            .iter_mut()
            .filter(|job| job.table == layout.stored)
        {
            job.carried
                .retain(|name, _| stored.carried().any(|it| it == name));
        }
        for at in 0..layout.indexes.len() {
            self.take_index((table, at), fields, stored, is_new);
        }
        if !is_new {
            self.survey(table, fields, &before);
            self.expect_unique(layout, &before);
        }
        self.ask_about_values(table, new, &before, stored);
    }

    fn begin_conversion(&mut self, layout: &Layout, new: &TableFields, stored: &mut Stored) {
        let (name, version) = (layout.name, layout.version);
        self.changes.push(format!(
            "the rows of {name} are converted to version {version}"
        ));
        // Only the rows show which fields a custom type reads.
        let declared = new.former.iter().filter(|_| !new.is_former_custom);
        let unread = declared.flat_map(|fields| stored.columns.unread(fields));
        self.lost_fields
            .insert(layout.stored, unread.map(str::to_owned).collect());
        let mut job = Job::new(Kind::Convert, layout.stored, None, self.place(layout).id);
        for name in stored.carried() {
            let default = stored.columns.get(name).and_then(|it| it.default.clone());
            let default = default.unwrap_or_else(|| "null".to_owned());
            job.carried.insert(name.clone(), default);
        }
        // The conversion goes first, because the table's indexes are built only after it.
        self.catalog.jobs.insert(0, job);
        stored.version = version;
        stored.former = std::mem::replace(&mut stored.columns, Columns::new(&new.fields));
    }

    /// Completes a job now. Returns false, and refuses the module, if the job fails.
    fn finish_job(&mut self, id: u32) -> bool {
        let done = jobs::finish(self.map, self.now, self.definition, &mut self.catalog, id);
        done.map_err(|reason| self.reasons.push(reason)).is_ok()
    }

    /// Completes small jobs during the activation, so that clients never see a small table half migrated. Queues the
    /// others.
    fn start_jobs(&mut self) {
        // Deleting has its own budget, so that it never delays the rebuild of an index.
        let (mut to_write, mut to_delete, mut at) = (AT_ONCE, AT_ONCE, 0);
        while let Some(job) = self.catalog.jobs.get(at) {
            let (is_ready, left) = match job.kind {
                Kind::Delete => (true, &mut to_delete),
                _ if self.definition.table(&job.table).is_none() => (false, &mut to_write),
                // The activation has read the first rows, and asks where this job would fail.
                Kind::Build if job.is_check() => (false, &mut to_write),
                Kind::Build => (self.catalog.conversion(&job.table).is_none(), &mut to_write),
                Kind::Convert => (true, &mut to_write),
            };
            let rows = self.map.count(&job.rest(&self.catalog), *left + 1);
            // A failed job would fail again here, and so refuse every activation that does not fix it.
            if is_ready && rows <= *left && job.state != State::Failed {
                *left -= rows;
                if !self.finish_job(job.id) {
                    return;
                }
            } else {
                self.catalog.jobs[at].state = State::Queued;
                at += 1;
            }
        }
        jobs::plan(self.map, self.now, self.definition, &mut self.catalog);
    }
}

//! What an activation does to the stored data, with numbers of rows.
//!
//! The host derives the plan by comparing the service before and after a dry run. So modules of earlier releases get a plan
//! too, and counting costs no fuel.

use std::collections::BTreeMap;
use std::fmt;

use rkv_api::services::{Effect, Outlook};
use rkv_tuple::{Element, Kind};
use rkv_types::clock::Time;
use serde_json::Value;

use crate::columns::Type;
use crate::rows::{self, Row, Rows};
use crate::schedules::is_due;
use crate::{Error, Pairs, Schema, Service};

/// Counting stops after this many rows or bytes of one table.
const MAX_COUNTED_ROWS: u64 = 1_000_000;
const MAX_COUNTED_BYTES: usize = 256 << 20;

/// The effects of an activation on a service.
#[derive(Debug)]
pub struct ActivationPlan {
    /// The effects on the tables.
    pub outlook: Outlook,
    /// The changes of arguments that open pages do not survive.
    pub broken_calls: Vec<String>,
}

#[derive(Debug, Clone, Copy)]
struct Count {
    rows: u64,
    /// False if counting has stopped early.
    is_exact: bool,
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.rows, self.is_exact) {
            (1, true) => f.write_str("1 row"),
            (rows, true) => write!(f, "{rows} rows"),
            (0, false) => f.write_str("too many rows to count"),
            (rows, false) => write!(f, "at least {rows} rows"),
        }
    }
}

impl ActivationPlan {
    /// Compares a service before and after an activation at the time `now`. `before` is `None` for an empty state.
    ///
    /// # Errors
    /// If the rows cannot be read.
    pub fn between<P: Pairs>(
        before: Option<&Service<P>>,
        after: &Service<P>,
        now: Time,
    ) -> Result<Self, Error> {
        let question = |text: &String| Effect {
            text: text.clone(),
            needs_confirmation: true,
        };
        let mut outlook = Outlook {
            changes: after.schema.changes.clone(),
            effects: after.schema.questions.iter().map(question).collect(),
            warnings: after.schema.warnings.clone(),
            jobs: after.catalog.jobs.clone(),
            way_back: after.schema.way_back.clone(),
            types_changed: false,
        };
        let empty = Schema::default();
        let earlier = before.map_or(&empty, |before| &before.schema);
        for stored in after.catalog.tables.keys() {
            if earlier
                .changes
                .contains(&format!("the table {stored} is deleted"))
            {
                outlook.warnings.push(format!(
                    "the last activation has deleted the table {stored}, and it comes back empty. Only `rollback --previous` \
                     returns its rows, and not after this switch"
                ));
            }
        }
        name_schedules(&mut outlook, earlier, after, now)?;
        outlook.changes.extend(earlier.openings(&after.schema));
        let mut broken_calls = Vec::new();
        if let Some(before) = before {
            broken_calls = earlier.broken_calls(&after.schema);
            for stored in before.catalog.tables.keys() {
                if !earlier.is_schedules(&after.schema, stored) {
                    plan_table(&mut outlook, [before, after], stored, now)?;
                }
            }
        }
        Ok(Self {
            outlook,
            broken_calls,
        })
    }
}

/// Adds the effects on a table that exists before the activation.
fn plan_table<P: Pairs>(
    outlook: &mut Outlook,
    [before, after]: [&Service<P>; 2],
    stored: &str,
    now: Time,
) -> Result<(), Error> {
    let place = &before.catalog.tables[stored];
    let (old, new) = (before.stored_as(stored)?, after.stored_as(stored)?);
    let (old, new) = (old.as_ref(), new.as_ref());
    let mut table = TablePlan {
        outlook,
        before,
        after,
        name: new.or(old).map_or(stored, |rows| rows.name),
        id: place.id,
    };
    if after.catalog.tables.get(stored).map(|other| other.id) != Some(place.id) {
        let change = format!("the table {stored} is deleted");
        return table.restate(&change, "deletes the table {}", true);
    }
    match (old, new) {
        (Some(_), None) => {
            let change = format!("the table {stored} is removed, and its rows stay");
            table.restate(&change, "hides the table {}, and keeps its rows", false)?;
        }
        (None, Some(_)) => table.note("the table {} comes back with its old rows", None, false)?,
        _ => {}
    }
    if let Some(new) = new {
        table.fields(old, new, &place.kept, after.schema.lost_fields.get(stored))?;
        table.indexes(old, new)?;
        if old.map(|old| before.row_types(old)) != Some(after.row_types(new)) {
            before.scan_all(place.id, &mut |_, _| {
                table.outlook.types_changed = true;
                false
            })?;
        }
    }
    table.timers(old, new, now)
}

/// Replaces the lines about the table of the schedules with lines about the schedules.
fn name_schedules<P: Pairs>(
    outlook: &mut Outlook,
    before: &Schema,
    after: &Service<P>,
    now: Time,
) -> Result<(), Error> {
    let is_table = |name: &str| before.is_schedules(&after.schema, name);
    for lines in [
        &mut outlook.changes,
        &mut outlook.warnings,
        &mut outlook.way_back,
    ] {
        lines.retain(|line| !line.split([' ', '.', ',']).any(is_table));
    }
    outlook.jobs.retain(|job| !is_table(&job.table));
    let mut lines = before.rescheduled(&after.schema);
    for (name, schedule) in after.schedules()? {
        if let Some(line) = lines.get_mut(name.as_str())
            && is_due(&schedule, now)
        {
            line.push_str(". It has missed a run, and runs at once");
        }
    }
    outlook.changes.extend(lines.into_values());
    Ok(())
}

impl<P: Pairs> Service<P> {
    /// The table of the active module whose rows are stored under this name.
    fn stored_as(&self, stored: &str) -> Result<Option<Rows<'_>>, Error> {
        let name = self.declared_name(stored);
        name.map(|name| self.table(name)).transpose()
    }

    /// The version of a table, the schema of its rows, and the types that this schema refers to, without documentation.
    fn row_types(&self, rows: &Rows<'_>) -> (u32, Value, BTreeMap<String, Value>) {
        let (mut types, mut unread) = (BTreeMap::new(), Vec::new());
        let row = undocumented(&rows.table.row, &mut unread);
        while let Some(name) = unread.pop() {
            if let Some(schema) = self.schema.types.get(&name) {
                types
                    .entry(name)
                    .or_insert_with(|| undocumented(schema, &mut unread));
            }
        }
        (rows.table.version, row, types)
    }
}

/// A schema without its descriptions. Adds the names of the types that it refers to.
fn undocumented(schema: &Value, referred: &mut Vec<String>) -> Value {
    let name = schema["$ref"]
        .as_str()
        .and_then(|path| path.rsplit('/').next());
    referred.extend(name.map(str::to_owned));
    match schema {
        Value::Array(items) => items
            .iter()
            .map(|item| undocumented(item, referred))
            .collect(),
        Value::Object(members) => members
            .iter()
            .filter(|(keyword, part)| *keyword != "description" || !part.is_string())
            .map(|(keyword, part)| (keyword.clone(), undocumented(part, referred)))
            .collect(),
        other => other.clone(),
    }
}

/// Adds the effects on one table that exists before the activation.
struct TablePlan<'a, P> {
    outlook: &'a mut Outlook,
    before: &'a Service<P>,
    after: &'a Service<P>,
    name: &'a str,
    id: u32,
}

/// Decides whether a stored row is affected.
type Affects<'a> = Option<&'a dyn Fn(&Row) -> bool>;

fn value<'a>(row: &'a Row, field: &str) -> Option<&'a str> {
    row.get(field)
        .map(|value| value.get())
        .filter(|value| *value != "null")
}

/// The declared and the stored names of the fields that have timers.
fn timer_fields<'a>(rows: Option<&Rows<'a>>) -> Vec<(&'a str, &'a str)> {
    let Some(&Rows { table, .. }) = rows else {
        return Vec::new();
    };
    let timers = table.indexes.values().filter(|index| index.timer);
    let names = timers.filter_map(|timer| timer.fields.first());
    names
        .map(|name| (name.as_str(), table.stored_field(name)))
        .collect()
}

impl<P: Pairs> TablePlan<'_, P> {
    fn count(&self, service: &Service<P>, affects: Affects<'_>) -> Result<Count, Error> {
        let mut count = Count {
            rows: 0,
            is_exact: true,
        };
        let (mut rows, mut bytes) = (0, 0);
        service.scan_all(self.id, &mut |_, stored| {
            count.is_exact = rows < MAX_COUNTED_ROWS && bytes < MAX_COUNTED_BYTES;
            count.rows += u64::from(affects.is_none_or(|affects| affects(&rows::parse(stored))));
            (rows, bytes) = (rows + 1, bytes + stored.len());
            count.is_exact
        })?;
        Ok(count)
    }

    /// Adds an effect on the rows from before the activation.
    fn note(
        &mut self,
        text: &str,
        affects: Affects<'_>,
        needs_confirmation: bool,
    ) -> Result<(), Error> {
        self.add(text, self.count(self.before, affects)?, needs_confirmation);
        Ok(())
    }

    /// Adds an effect, unless it affects no row. `{}` in the text stands for the name of the table.
    fn add(&mut self, text: &str, count: Count, needs_confirmation: bool) {
        if count.rows > 0 || !count.is_exact {
            let text = format!("{} ({count})", text.replacen("{}", self.name, 1));
            self.outlook.effects.push(Effect {
                text,
                needs_confirmation,
            });
        }
    }

    /// Adds an effect on all rows, in place of the module's line `change` that says the same without a number.
    fn restate(&mut self, change: &str, text: &str, needs_confirmation: bool) -> Result<(), Error> {
        let effects = self.outlook.effects.len();
        self.note(text, None, needs_confirmation)?;
        if self.outlook.effects.len() > effects {
            self.outlook.changes.retain(|other| other != change);
        }
        Ok(())
    }

    fn fields(
        &mut self,
        old: Option<&Rows<'_>>,
        new: &Rows<'_>,
        kept: &[String],
        lost: Option<&Vec<String>>,
    ) -> Result<(), Error> {
        let stored_names = |rows: &Rows<'_>| -> Vec<String> {
            rows.columns
                .iter()
                .map(|column| rows.table.stored_field(column.name).to_owned())
                .collect()
        };
        let (old_fields, new_fields) =
            (old.map(stored_names).unwrap_or_default(), stored_names(new));
        let version = new.table.version;
        if lost.is_some() || old.is_some_and(|old| old.table.version != version) {
            let change = format!(
                "the rows of {} are converted to version {version}",
                self.name
            );
            self.restate(
                &change,
                &format!("converts {{}} to version {version}"),
                false,
            )?;
            // A module of an earlier release does not tell which fields its conversion reads.
            let missing = old_fields
                .iter()
                .chain(kept)
                .filter(|field| !new_fields.contains(field));
            let (verb, fields): (_, Vec<_>) = match lost {
                Some(lost) => ("deletes", lost.iter().collect()),
                None => ("may delete", missing.collect()),
            };
            for field in fields {
                let text = format!("the conversion {verb} the values of {{}}.{field}");
                self.note(&text, Some(&|row| value(row, field).is_some()), true)?;
            }
            return Ok(());
        }
        for field in old_fields
            .iter()
            .filter(|field| !new_fields.contains(field))
        {
            let text = format!("hides the field {{}}.{field}, and keeps its values");
            self.note(&text, Some(&|row| value(row, field).is_some()), false)?;
        }
        for field in kept.iter().filter(|field| new_fields.contains(field)) {
            let text = format!("the field {{}}.{field} comes back with its old values");
            self.note(&text, Some(&|row| value(row, field).is_some()), false)?;
        }
        Ok(())
    }

    fn indexes(&mut self, old: Option<&Rows<'_>>, new: &Rows<'_>) -> Result<(), Error> {
        let is_old =
            |id: &u32| old.is_none_or(|old| old.place.indexes.values().any(|index| index == id));
        for (index, _) in new.place.indexes.iter().filter(|(_, id)| !is_old(id)) {
            self.note(&format!("builds the index {{}}.{index}"), None, false)?;
        }
        Ok(())
    }

    fn timers(
        &mut self,
        old: Option<&Rows<'_>>,
        new: Option<&Rows<'_>>,
        now: Time,
    ) -> Result<(), Error> {
        let (old_timers, new_timers) = (timer_fields(old), timer_fields(new));
        let lacks =
            |timers: &[(&str, &str)], stored: &str| timers.iter().all(|timer| timer.1 != stored);
        for (name, stored) in old_timers
            .iter()
            .filter(|timer| lacks(&new_timers, timer.1))
        {
            let text = format!("the timer {{}}.{name} is set, and will not run any more");
            self.note(&text, Some(&|row| value(row, stored).is_some()), false)?;
        }
        let is_converted = old
            .zip(new)
            .is_some_and(|(old, new)| old.table.version != new.table.version);
        let is_converting =
            new.is_some_and(|new| self.after.catalog.is_converting(new.table.stored(new.name)));
        for (name, stored) in &new_timers {
            let is_new = lacks(&old_timers, stored);
            if is_converting && (is_new || is_converted) {
                // The module builds the index of a timer again if the conversion changes its field in the first rows.
                let index = |rows: Option<&Rows<'_>>| rows?.place.indexes.get(*stored).copied();
                let text = format!(
                    "the timer {{}}.{name} runs at once for each row that its conversion makes overdue"
                );
                self.note(&text, None, is_new || index(old) != index(new))?;
                continue;
            }
            if !is_new && !is_converted {
                continue;
            }
            let column = new.and_then(|new| new.column(name));
            let default = column
                .map(|column| column.default.to_string())
                .unwrap_or_default();
            let is_steady =
                column.is_none_or(|column| column.r#type != Type::Scalar(Kind::Timestamp));
            let is_overdue = |row: &Row| {
                let json = row.get(*stored).map_or(&*default, |raw| raw.get());
                if is_steady {
                    return json.parse().is_ok_and(|ms: u64| ms <= now.steady_ms);
                }
                matches!(Kind::Timestamp.parse_json(json), Some(Element::Text(time))
                    if time <= rkv_tuple::time::format(now.wall_ms.cast_signed()))
            };
            let mut overdue = self.count(self.after, Some(&is_overdue))?;
            if !is_new {
                // Only those that the conversion has made overdue.
                let due_anyway = self.count(self.before, Some(&is_overdue))?.rows;
                (overdue.rows, overdue.is_exact) = (overdue.rows.saturating_sub(due_anyway), true);
            }
            self.add(
                &format!("the timer {{}}.{name} is overdue, and will run at once"),
                overdue,
                true,
            );
        }
        Ok(())
    }
}

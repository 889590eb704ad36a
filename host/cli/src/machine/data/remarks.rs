//! Finds the effects of an import that the user may not expect.

use std::collections::{BTreeMap, BTreeSet};

use rkv_archive::{now_ms, time_text};
use rkv_client::tables::Schema;
use rkv_tuple::{Element, Kind};

use super::row::{Fields, Row};

/// Fields are named as `TABLE.FIELD`.
pub(super) struct Remarks {
    /// The present time, as a timestamp is packed.
    now: String,
    /// The fields that a row lacks.
    missing: BTreeSet<String>,
    /// The fields in which a row has a steady time.
    steady: BTreeSet<String>,
    /// The number of rows whose timestamp has passed, for each timer.
    overdue: BTreeMap<String, u64>,
}

impl Remarks {
    pub(super) fn new() -> Self {
        Self {
            now: time_text(now_ms()),
            missing: BTreeSet::new(),
            steady: BTreeSet::new(),
            overdue: BTreeMap::new(),
        }
    }

    pub(super) fn take(&mut self, schema: &Schema, row: &Row) -> anyhow::Result<()> {
        let (table, Fields(fields)) =
            (&schema.tables[&row.table], serde_json::from_str(&row.json)?);
        let version = fields
            .get("$v")
            .map_or(row.version, |json| json.get().parse().ok());
        // A conversion fills the fields that an older row lacks.
        let is_current = version.is_none_or(|version| version == table.version);
        for column in schema.columns.get(&row.table).into_iter().flatten() {
            let name = || format!("{}.{}", row.table, column.name);
            let stored = || fields.get(table.stored_fields.get(&column.name)?);
            let is_timer = table
                .indexes
                .get(&column.name)
                .is_some_and(|index| index.timer);
            let value = fields.get(&column.name).or_else(stored);
            match value.map(|value| value.get()) {
                None => self
                    .missing
                    .extend((is_current && !column.required).then(name)),
                Some("null") => {}
                // An outbox sets the times of its messages itself, and so do schedules.
                Some(_)
                    if schema.outboxes.contains_key(&row.table) || row.table == "_schedules" => {}
                Some(_) if column.r#type == "steady" => self.steady.extend([name()]),
                Some(json) if is_timer && self.has_passed(json) => {
                    *self.overdue.entry(name()).or_default() += 1
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    fn has_passed(&self, json: &str) -> bool {
        matches!(Kind::Timestamp.parse_json(json), Some(Element::Text(time)) if time <= self.now)
    }

    /// `keeps_fields` is whether a row that exists keeps the fields that the file lacks.
    pub(super) fn warnings(&self, keeps_fields: bool) -> impl Iterator<Item = String> {
        let rows = if keeps_fields { "new rows" } else { "rows" };
        let missing = self
            .missing
            .iter()
            .map(move |field| format!("{rows} that lack {field} get the default there"));
        let steady = self.steady.iter().map(|field| {
            format!(
                "{field} has readings of a machine's steady clock. If they are from another machine, shift them by the \
                 difference of the clocks, or timers are due at other times"
            )
        });
        let overdue = self.overdue.iter();
        let overdue = overdue.map(|(timer, rows)| {
            format!(
                "the timer {timer} is overdue in {rows} of the rows, and runs when the import ends"
            )
        });
        missing.chain(steady).chain(overdue)
    }
}

/// Warns of the outboxes with replies that an import of these tables leaves in place. Their messages may not fit its rows.
pub(super) fn kept_outboxes(
    schema: &Schema,
    tables: &[String],
    replace: bool,
    is_export: bool,
) -> Vec<String> {
    let outboxes = schema.outboxes.iter();
    let with_replies = outboxes.filter_map(|(name, outbox)| outbox.ever_replies.then_some(name));
    // The schema does not tell whether an outbox of another version takes replies.
    let unused = schema.backlogs.keys();
    let unused = unused.filter(|table| schema.unused_tables.contains(table));
    let mut warnings = Vec::new();
    for name in with_replies.chain(unused) {
        if replace && tables.contains(name) {
            continue;
        }
        let backlog = schema.backlogs.get(schema.stored_name(name));
        if let Some(messages @ 1..) = backlog.map(|backlog| backlog.messages) {
            warnings.push(format!(
                "{messages} messages wait in the outbox {name}. If the rows of the file already have the effect of a reply, that \
                 reply takes effect twice. A whole export with --replace avoids that"
            ));
        }
        if (replace || is_export) && !tables.contains(name) {
            warnings.push(format!(
                "the outbox {name} is not imported, so replies that have changed these rows after the file was written do not \
                 run again"
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::machine::tables::schema_with;

    #[test]
    fn an_import_warns_of_messages_awaiting_replies_unless_their_outbox_is_replaced() {
        let schema = schema_with(json!({
            "tables": {"pay": {"row": {}, "key": [], "version": 1, "indexes": {}, "stored": "old"}},
            "outboxes": {"pay": {"attempts": 1, "replies": false, "ever_replies": true, "changes": []}},
            "backlogs": {"old": {"messages": 2, "dead": 0}},
        }));
        for (table, replace, is_export, count) in [
            ("pay", false, true, 1),
            ("pay", true, true, 0),
            ("accounts", true, false, 2),
            ("accounts", false, true, 2),
            ("accounts", false, false, 1),
        ] {
            let warnings = kept_outboxes(&schema, &[table.to_owned()], replace, is_export);
            assert_eq!(warnings.len(), count, "{table}: {warnings:?}");
        }
    }

    #[test]
    fn an_import_warns_of_an_outbox_that_the_active_version_lacks() {
        let schema = schema_with(json!({
            "unused_tables": ["notes", "pay"], "backlogs": {"pay": {"messages": 2, "dead": 0}},
        }));
        let warnings = kept_outboxes(&schema, &["accounts".to_owned()], false, false);
        assert!(
            matches!(&warnings[..], [only] if only.starts_with("2 messages wait in the outbox pay")),
            "{warnings:?}"
        );
    }

    #[test]
    fn only_timestamps_that_have_passed_are_overdue() {
        let timer = json!({"fields": ["due"], "unique": false, "timer": true});
        let schema = schema_with(json!({
            "tables": {"t": {"row": {}, "key": [], "version": 1, "indexes": {"due": timer}}},
            "columns": {"t": [{"name": "due", "type": "date-time", "nullable": true, "required": false}]},
        }));
        let mut remarks = Remarks::new();
        for due in [
            Some("2001-01-01T00:00:00Z"),
            Some("9001-01-01T00:00:00Z"),
            None,
        ] {
            let row = Row {
                line: 1,
                table: "t".to_owned(),
                version: None,
                json: json!({"due": due}).to_string(),
            };
            remarks.take(&schema, &row).unwrap();
        }
        let expected = "the timer t.due is overdue in 1 of the rows, and runs when the import ends";
        assert_eq!(remarks.warnings(false).collect::<Vec<_>>(), [expected]);
    }
}

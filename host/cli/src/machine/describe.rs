//! `rkv machine describe`: the schema of a service as text.

use rkv_client::Client;
use rkv_client::tables::{Outbox, Schedule, Schema, Table};
use serde::Deserialize;
use serde_json::Value;

use super::tables;
use crate::common::output::{Output, shown};

pub(super) async fn run(client: &Client, output: Output) -> anyhow::Result<()> {
    let json: Value = client.schema().await?;
    let schema = Schema::deserialize(&json)?;
    Ok(output.print(&json, |_| text(&schema))?)
}

fn text(schema: &Schema) -> String {
    let mut lines = Vec::new();
    for (name, table) in &schema.tables {
        match schema.outboxes.get(name) {
            Some(outbox) => lines.extend(outbox_lines(schema, name, outbox)),
            None if name == "_schedules" && !schema.schedules.is_empty() => {}
            None => lines.extend(table_lines(schema, name, table)),
        }
    }
    lines.extend(schema.schedules.iter().map(schedule_line));
    for (kind, functions) in [("command", &schema.commands), ("query", &schema.queries)] {
        for (name, function) in functions {
            let result = match type_of(&function.result).as_str() {
                "null" => String::new(),
                result => format!(" -> {result}"),
            };
            let arguments = fields(&function.arguments).join(", ");
            let allow = match &function.allow {
                Some(whom) => format!(" [allows {whom}]"),
                None => String::new(),
            };
            lines.push(format!("{kind} {name}({arguments}){result}{allow}"));
            lines.extend(function.doc.lines().map(|line| format!("  {line}")));
        }
    }
    let events = schema.events.iter();
    lines.extend(events.map(|(name, data)| format!("event {name}: {}", type_of(data))));
    let rows = Vec::from_iter(schema.tables.values().map(|table| type_of(&table.row)));
    for (name, definition) in &schema.types {
        if !rows.contains(name) {
            lines.push(format!("type {name} = {}", type_of(definition)));
        }
    }
    let unused = schema.unused_tables.iter();
    lines.extend(unused.map(|name| format!("unused table {name}: its rows are kept")));
    for row in &schema.set_aside {
        let (table, timer, key) = (&row.table, &row.timer, &row.key);
        let place = if key.is_null() {
            "a row".to_owned()
        } else {
            format!("the row {key}")
        };
        lines.push(format!(
            "set aside: the timer {table}.{timer} has trapped on {place}"
        ));
        if row.stopped {
            lines.push(format!(
                "stopped: the timer {table}.{timer} runs for no row until the next activation"
            ));
        }
    }
    for retry in &schema.retries.next {
        let (table, timer, attempts) = (&retry.table, &retry.timer, retry.attempts);
        let row = Some(&retry.key)
            .filter(|key| !key.is_null())
            .map(|key| format!(" on the row {key}"));
        let message = retry.message.as_ref().map(|message| format!(": {message}"));
        let (row, message) = (row.unwrap_or_default(), message.unwrap_or_default());
        lines.push(format!(
            "retrying: the timer {table}.{timer} has failed{row}, attempt {attempts}{message}"
        ));
    }
    let unlisted = schema
        .retries
        .count
        .saturating_sub(schema.retries.next.len() as u64);
    lines.extend((unlisted > 0).then(|| format!("retrying: at least {unlisted} more rows")));
    if schema.import.is_some() {
        lines.push("import: not ended, so no timer runs".to_owned());
    }
    let lines = lines.iter().map(|line| shown(line.as_bytes()));
    let lines: Vec<String> = lines.chain(schema.jobs.iter().map(tables::job)).collect();
    lines.join("\n")
}

fn schedule_line((name, schedule): (&String, &Schedule)) -> String {
    let [last, next] =
        [&schedule.last, &schedule.next].map(|time| time.as_deref().unwrap_or("never"));
    let failing = if schedule.failing { ", failing" } else { "" };
    format!(
        "schedule {name}: `{}` in UTC, last run {last}, next run {next}{failing}",
        schedule.cron
    )
}

fn outbox_lines(schema: &Schema, name: &str, outbox: &Outbox) -> Vec<String> {
    let backlog = schema.backlogs.get(schema.stored_name(name));
    let (messages, dead) = backlog.map_or((0, 0), |backlog| (backlog.messages, backlog.dead));
    let mut lines = vec![format!(
        "outbox {name}: backlog {messages}, dead letters {dead}, attempts {}",
        outbox.attempts
    )];
    if !outbox.changes.is_empty() {
        lines.push(format!(
            "  has the changes of {}",
            outbox.changes.join(", ")
        ));
    }
    if outbox.failed {
        lines.push("  reports failed messages to the service".to_owned());
    }
    if dead > 0 {
        lines.push(format!(
            "  call {name}_dead to list the dead letters, and then {name}_retry or {name}_discard"
        ));
    }
    lines
}

fn table_lines(schema: &Schema, name: &str, table: &Table) -> Vec<String> {
    let row = type_of(&table.row);
    let version = (table.version > 1).then(|| format!(", version {}", table.version));
    let (key, version) = (table.key.join(", "), version.unwrap_or_default());
    let mut lines = vec![format!("table {name}: {row}, key ({key}){version}")];
    let fields = fields(schema.types.get(&row).unwrap_or(&table.row));
    lines.extend(fields.iter().map(|field| format!("  {field}")));
    for (name, index) in &table.indexes {
        let kind = match (index.timer, index.unique) {
            (true, _) => "timer",
            (_, true) => "unique",
            _ => "index",
        };
        let nulls = if index.nulls { ", with nulls" } else { "" };
        lines.push(format!(
            "  {kind} {name}({}){nulls}",
            index.fields.join(", ")
        ));
    }
    lines
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Lists the required fields first, in declaration order. An optional field shows its default, or a question mark.
fn fields(object: &Value) -> Vec<String> {
    let properties = object["properties"].as_object().into_iter().flatten();
    let place = |name: &str| items(&object["required"]).position(|required| required == name);
    let mut properties = Vec::from_iter(properties);
    properties.sort_by_key(|(name, _)| place(name).unwrap_or(usize::MAX));
    let field = |(name, property): (&String, &Value)| {
        let kind = type_of(property);
        match (place(name), &property["default"]) {
            (Some(_), _) => format!("{name}: {kind}"),
            (None, Value::Null) => format!("{name}?: {}", kind.trim_end_matches(" | null")),
            (None, default) => format!("{name}: {kind} = {default}"),
        }
    };
    properties.into_iter().map(field).collect()
}

fn type_of(schema: &Value) -> String {
    if let Some(reference) = schema["$ref"].as_str() {
        return reference.rsplit('/').next().unwrap_or_default().to_owned();
    }
    let variants = ["oneOf", "anyOf", "allOf"]
        .into_iter()
        .flat_map(|keyword| items(&schema[keyword]));
    let constants = items(&schema["enum"]).map(Value::to_string);
    let forms: Vec<String> = variants.map(type_of).chain(constants).collect();
    let own = match schema["format"].as_str().or(schema["type"].as_str()) {
        _ if !forms.is_empty() => return forms.join(" | "),
        Some("array") if schema["items"].is_array() => {
            let parts: Vec<String> = items(&schema["items"]).map(type_of).collect();
            format!("[{}]", parts.join(", "))
        }
        Some("array") => format!("[{}]", type_of(&schema["items"])),
        Some("object") if schema["additionalProperties"].is_object() => {
            format!("{{string: {}}}", type_of(&schema["additionalProperties"]))
        }
        Some("object") => format!("{{{}}}", fields(schema).join(", ")),
        other => other.unwrap_or("any").to_owned(),
    };
    if schema["nullable"] == true {
        own + " | null"
    } else {
        own
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::tables::schema_with;

    #[test]
    fn describe_lists_schedules_and_hides_their_internal_table() {
        let schema = serde_json::json!({
            "tables": {"_schedules": {"row": {}, "key": ["name"], "version": 1, "indexes": {}}},
            "schedules": {"digest": {"cron": "0 9 * * *", "last": null, "next": "2027-01-01T09:00:00.000Z", "failing": true}},
        });
        assert_eq!(
            text(&schema_with(schema)),
            "schedule digest: `0 9 * * *` in UTC, last run never, next run 2027-01-01T09:00:00.000Z, failing"
        );
    }
}

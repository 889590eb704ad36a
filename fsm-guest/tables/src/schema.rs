//! Describes a service twice: as an OpenAPI 3.0 schema for the host, and as shapes that the next activation compares.

use std::collections::BTreeMap;

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use crate::definition::{Call, Definition, Describe, TableInfo};
use crate::end_users::Allowed;
use crate::json_schema::referred;
use crate::language::Language;
use crate::notes;
use crate::outbox::calls::{COMMANDS, QUERIES};
use crate::outbox::{self, WithFailed};
use crate::schedules;
use crate::shape::{Fields, fields, stored_fields};

/// A service's types.
#[derive(Debug)]
pub(crate) struct Described {
    /// `tables`, `commands`, `queries`, `events`, `types`, and any `outboxes` and `schedules`.
    pub(crate) schema: Value,
    /// In the order of the definition.
    pub(crate) tables: Vec<TableFields>,
    pub(crate) calls: BTreeMap<String, Fields>,
}

/// The fields of a table, by their stored names.
#[derive(Debug)]
pub(crate) struct TableFields {
    pub(crate) fields: Fields,
    /// The fields that the conversion reads from a row of the previous version.
    pub(crate) former: Option<Fields>,
    /// Whether the type of such a row is [custom itself](notes::is_custom_itself). It may then read or lose any field.
    pub(crate) is_former_custom: bool,
}

struct Generator(SchemaGenerator);

impl Generator {
    fn publish(&mut self, describe: impl Fn(&mut SchemaGenerator) -> Schema) -> Schema {
        let mut schema = describe(&mut self.0);
        for transform in self.0.transforms_mut() {
            transform.transform(&mut schema);
        }
        schema
    }

    fn calls<Run>(&mut self, calls: &[Call<Run>]) -> Map<String, Value> {
        calls
            .iter()
            .map(|call| (call.name.to_owned(), self.call(call)))
            .collect()
    }

    fn call<Run>(&mut self, call: &Call<Run>) -> Value {
        let (arguments, result) = (self.publish(call.arguments), self.publish(call.result));
        json!({ "doc": call.doc, "arguments": arguments, "result": result })
    }

    /// Adds the outboxes to a schema, and their functions with the author's types of data and replies.
    fn add_outboxes(&mut self, definition: &Definition, schema: &mut Value) {
        for (name, _, call) in outbox::calls::of(definition, COMMANDS) {
            schema["commands"][name] = self.call(call);
        }
        for (name, _, call) in outbox::calls::of(definition, QUERIES) {
            schema["queries"][name] = self.call(call);
        }
        for (table, info) in outbox::all(definition) {
            let name = table.layout.name;
            schema["outboxes"][name] = json!({ "attempts": info.attempts, "replies": info.reply.is_some(), "changes": info.changes, "stable_ids": true });
            if WithFailed::of(table).is_some() {
                schema["outboxes"][name]["failed"] = true.into();
            }
            let reply = info
                .reply
                .as_ref()
                .map(|reply| ("ack", "arguments", "reply", reply.describe));
            for (verb, side, field, describe) in [("take", "result", "data", info.data)]
                .into_iter()
                .chain(reply)
            {
                let message = &mut schema["commands"][format!("{name}_{verb}")][side]["properties"]
                    ["messages"]["items"];
                message["properties"][field] = self.publish(describe).into();
            }
        }
    }
}

pub(crate) fn describe(definition: &Definition, allowed: Allowed) -> Described {
    // A separate generator keeps the types of previous versions out of the published schema.
    let mut plain = SchemaGenerator::default();
    let of_table = |table: &TableInfo| {
        let (own, former) = (
            table.rows.describe(&mut plain),
            table.rows.describe_former(&mut plain),
        );
        let fields_of = |schema: Schema| fields(schema.as_value(), plain.definitions());
        let stored =
            |(name, field): (String, _)| (table.layout.stored_name(&name).to_owned(), field);
        let former_type = former
            .as_ref()
            .and_then(|former| referred(former.as_value(), plain.definitions()));
        TableFields {
            is_former_custom: definition.language == Language::Rust
                && former_type.is_some_and(|(_, own)| notes::is_custom_itself(own)),
            fields: fields_of(own).into_iter().map(stored).collect(),
            former: former.map(|it| stored_fields(it.as_value(), plain.definitions())),
        }
    };
    let tables = definition.tables.iter().map(of_table).collect();
    let mut fields_of = |describe: Describe| {
        let schema = describe(&mut plain);
        fields(schema.as_value(), plain.definitions())
    };
    let commands = definition.commands.iter();
    let commands = commands.map(|it| (format!("command {}", it.name), it.arguments));
    let queries = definition.queries.iter();
    let queries = queries.map(|it| (format!("query {}", it.name), it.arguments));
    let takes = outbox::calls::of(definition, COMMANDS)
        .map(|(name, _, it)| (format!("command {name}"), it.arguments));
    let reads = outbox::calls::of(definition, QUERIES)
        .map(|(name, _, it)| (format!("query {name}"), it.arguments));
    let calls = commands.chain(queries).chain(takes).chain(reads);
    Described {
        schema: schema(definition, allowed),
        tables,
        calls: calls.map(|(name, it)| (name, fields_of(it))).collect(),
    }
}

fn schema(definition: &Definition, allowed: Allowed) -> Value {
    let mut settings = SchemaSettings::openapi3();
    settings
        .transforms
        .insert(0, Box::new(RecursiveTransform(notes::remove)));
    let mut generator = Generator(settings.into_generator());
    let mut tables = Map::new();
    for table in definition.tables {
        let layout = table.layout;
        let indexes: BTreeMap<_, _> = layout.indexes.iter().map(|it| (it.name, it)).collect();
        let renamed: BTreeMap<_, _> = layout.renamed().map(|it| (it.name, it.stored)).collect();
        let mut described = json!({
            "row": generator.publish(|it| table.rows.describe(it)),
            "key": layout.key,
            "version": layout.version,
            "indexes": indexes,
            "changes": layout.emits_changes,
        });
        if layout.stored != layout.name {
            described["stored"] = layout.stored.into();
        }
        if !renamed.is_empty() {
            described["stored_fields"] = json!(renamed);
        }
        for index in layout.indexes.iter().filter(|it| it.stored != it.name) {
            described["indexes"][index.name]["stored"] = index.stored.into();
        }
        for (at, index) in layout.indexes.iter().enumerate() {
            if table.rows.index_options(at).nulls {
                described["indexes"][index.name]["nulls"] = true.into();
            }
        }
        tables.insert(layout.name.to_owned(), described);
    }
    let events = definition.events.iter();
    let events = events.map(|(name, data)| (name, generator.publish(*data)));
    let events: BTreeMap<_, _> = events.collect();
    let mut schema = json!({
        "tables": tables,
        "commands": generator.calls(definition.commands),
        "queries": generator.calls(definition.queries),
        "events": events,
        "page_ends": true,
    });
    for (name, allow) in allowed {
        let is_command = definition.commands.iter().any(|it| it.name == *name);
        schema[if is_command { "commands" } else { "queries" }][name]["allow"] = json!(allow);
    }
    generator.add_outboxes(definition, &mut schema);
    for schedule in schedules::of(definition).into_iter().flat_map(|it| it.1) {
        schema["schedules"][schedule.name] = json!({ "cron": schedule.cron });
    }
    schema["types"] = generator.0.take_definitions(true).into();
    schema
}

//! `rkv machine client`: a client in TypeScript, from the schema of a service. A module can write any schema, so each of its
//! names and texts is escaped.

mod runtime;

use std::collections::BTreeMap;
use std::io::{self, Write};

use rkv_client::Client;
use rkv_client::tables::{Function, Schema};
use serde_json::{Value, json};

/// The keywords that the client needs to find the integers of 64 bits in a result.
const DECODED: [&str; 4] = ["$ref", "enum", "required", "type"];

const MAX_SAFE: i64 = (1 << 53) - 1;

pub(super) async fn print(client: &Client, machine: &str, has_hooks: bool) -> anyhow::Result<()> {
    let schema: Schema = client.schema().await?;
    Ok(io::stdout().write_all(generate(machine, &schema, has_hooks).as_bytes())?)
}

fn generate(machine: &str, schema: &Schema, has_hooks: bool) -> String {
    let (input, output) = Writer::of(schema);
    let types = schema.types.iter().map(|(name, definition)| {
        let declare = |writer: &Writer| {
            let (name, definition) = (&writer.names[name], writer.type_of(definition));
            format!("export type {name} = {definition};\n")
        };
        let doc = doc(definition["description"].as_str(), "");
        format!("{doc}{}{}\n", declare(&output), declare(&input))
    });
    let results = |all: &BTreeMap<String, Function>| -> Vec<Value> {
        all.iter()
            .map(|(name, function)| json!([method(name), name, shape(&function.result)]))
            .collect()
    };
    let shapes = named_shapes(&schema.types);
    let described = json!({ "machine": machine, "commands": results(&schema.commands), "queries": results(&schema.queries), "types": shapes });
    let described = Value::from(described.to_string());
    let mut client = format!("clientOf(options, parse({described}) as Described)");
    let mut outbox = String::new();
    if !schema.outboxes.is_empty() {
        let names = Value::from_iter(schema.outboxes.keys().cloned());
        client = format!("withOutboxes({client}, {names})");
        outbox = format!(
            " & {{ outbox: {{\n{}}} }}",
            output.consumers(&input, schema)
        );
    }
    format!(
        "// A client for a service of rkv. `rkv machine client --ts` has written this file: run it again after a change of the service.\n\n\
         {types}export interface Commands {{\n{commands}}}\n\nexport interface Queries {{\n{queries}}}\n\n\
         /** The queries as live queries: each yields its result now, and again after each change. */\n\
         export interface LiveQueries {{\n{live}}}\n\n\
         export interface RkvClient {{\n  commands: Commands;\n  queries: Queries;\n  live: LiveQueries;\n  \
         /** The paged queries as live lists. */\n  pages: RkvPaged<Queries>;\n  connection: RkvConnection;\n  \
         /** A client that calls as this end user. It needs the right `act`. */\n  as(user: string): RkvClient;\n}}\n\n\
         /** Makes a client. It opens no connection before the first call. */\n\
         export function connect(options: Options): RkvClient{outbox} {{\n  \
         return {client} as never;\n}}\n\n{runtime}",
        types = types.collect::<String>(),
        commands = output.methods(&input, &schema.commands, ["CommandOptions", "Promise"]),
        queries = output.methods(&input, &schema.queries, ["QueryOptions", "Promise"]),
        live = output.methods(&input, &schema.queries, ["LiveOptions", "Updates"]),
        runtime = runtime::code(schema, has_hooks),
    )
}

/// A schema without the keywords that decoding does not need, and with one keyword for all lists of variants.
fn shape(schema: &Value) -> Value {
    let list = |keyword: &str| schema[keyword].as_array().map(|all| shapes(all));
    let decoded = DECODED.map(|keyword| (keyword, schema.get(keyword).cloned()));
    let derived = [
        ("big", is_big(schema).then_some(true.into())),
        (
            "properties",
            schema["properties"].as_object().map(named_shapes),
        ),
        ("absent", absent(schema)),
        ("values", values_of(schema).map(shape)),
        (
            "items",
            schema["items"].is_object().then(|| shape(&schema["items"])),
        ),
        ("tuple", tuple_of(schema).map(|items| shapes(items))),
        ("any", list("oneOf").or_else(|| list("anyOf"))),
        ("all", list("allOf")),
    ];
    let all = decoded.into_iter().chain(derived);
    all.filter_map(|(keyword, value)| Some((keyword, value?)))
        .collect()
}

fn shapes(schemas: &[Value]) -> Value {
    schemas.iter().map(shape).collect()
}

fn named_shapes<'a>(schemas: impl IntoIterator<Item = (&'a String, &'a Value)>) -> Value {
    let named = |(name, schema): (&String, &Value)| (name.clone(), shape(schema));
    schemas.into_iter().map(named).collect()
}

/// The name of a function's method. `await` would call a method `then`.
fn method(name: &str) -> &str {
    if name == "then" { "then_" } else { name }
}

/// The value that a property has if it is left out. A result always has such a property, because the client adds it.
fn absent(property: &Value) -> Option<Value> {
    let variants = property["anyOf"].as_array().into_iter().flatten();
    let is_nullable = variants
        .chain([property])
        .any(|variant| variant["nullable"] == true);
    property
        .get("default")
        .cloned()
        .or(is_nullable.then_some(Value::Null))
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// Whether an integer can be beyond the exact range of a JavaScript number.
fn is_big(schema: &Value) -> bool {
    let format = schema["format"].as_str().unwrap_or_default();
    let is_within = |bound: &str| {
        schema[bound]
            .as_i64()
            .is_some_and(|limit| (-MAX_SAFE..=MAX_SAFE).contains(&limit))
    };
    ["int64", "uint64", "int128", "uint128"].contains(&format)
        && !(is_within("minimum") && is_within("maximum"))
}

/// The schema of the values of a map.
fn values_of(schema: &Value) -> Option<&Value> {
    let of_numbers = entries(&schema["patternProperties"])
        .next()
        .map(|(_, values)| values);
    of_numbers.or(Some(&schema["additionalProperties"])
        .filter(|values| values.is_object() || **values == true))
}

/// The schemas of the items of a tuple.
fn tuple_of(schema: &Value) -> Option<&Vec<Value>> {
    schema["prefixItems"]
        .as_array()
        .or(schema["items"].as_array())
}

fn doc(text: Option<&str>, indent: &str) -> String {
    let words: Vec<&str> = text
        .unwrap_or_default()
        .split(|char: char| char.is_whitespace() || char.is_control())
        .filter(|word| !word.is_empty())
        .collect();
    if words.is_empty() {
        return String::new();
    }
    format!("{indent}/** {} */\n", words.join(" ").replace("*/", "* /"))
}

/// A name of a property or a method. `new` would declare a constructor.
fn key(name: &str) -> String {
    let is_word = name.starts_with(|first: char| !first.is_ascii_digit())
        && name
            .chars()
            .all(|char| char.is_ascii_alphanumeric() || char == '_');
    if is_word && name != "new" {
        name.to_owned()
    } else {
        Value::from(name).to_string()
    }
}

struct Writer {
    /// The names of the service's types in TypeScript.
    names: BTreeMap<String, String>,
    /// Whether the types are those of arguments, which may leave out more than results do.
    is_input: bool,
}

impl Writer {
    /// The writers for arguments and for results.
    fn of(schema: &Schema) -> (Self, Self) {
        let is_separator = |char: char| !char.is_ascii_alphanumeric();
        let mut taken = runtime::taken_names(schema);
        let mut names = BTreeMap::new();
        for original in schema.types.keys() {
            let words = original.split(is_separator).filter(|word| !word.is_empty());
            let mut name: String = words
                .map(|word| word[..1].to_uppercase() + &word[1..])
                .collect();
            if !name.starts_with(|first: char| first.is_ascii_alphabetic()) {
                name.insert(0, 'T');
            }
            while taken.contains(&name) || taken.contains(&format!("{name}Input")) {
                name.push('_');
            }
            taken.extend([name.clone(), format!("{name}Input")]);
            names.insert(original.clone(), name);
        }
        let inputs = names
            .iter()
            .map(|(original, name)| (original.clone(), format!("{name}Input")))
            .collect();
        let writer = |names, is_input| Self { names, is_input };
        (writer(inputs, true), writer(names, false))
    }

    fn methods(
        &self,
        input: &Self,
        all: &BTreeMap<String, Function>,
        [options, wrapper]: [&str; 2],
    ) -> String {
        let declare = |(name, function): (&String, &Function)| {
            let is_plain = ["required", "oneOf", "anyOf", "allOf", "$ref"]
                .iter()
                .all(|keyword| function.arguments.get(keyword).is_none());
            let mark = if is_plain { "?" } else { "" };
            let arguments = input.type_of(&function.arguments);
            let result = self.type_of(&function.result);
            format!(
                "{}  {}(args{mark}: {arguments}, options?: {options}): {wrapper}<{result}>;\n",
                doc(Some(&function.doc), "  "),
                key(method(name))
            )
        };
        all.iter().map(declare).collect()
    }

    /// A property for each outbox, with the types that its commands have for the data and the reply.
    fn consumers(&self, input: &Self, schema: &Schema) -> String {
        let field = |writer: &Self, side: Option<&Value>, name: &str| {
            let side = side.unwrap_or(&Value::Null);
            writer.type_of(&side["properties"]["messages"]["items"]["properties"][name])
        };
        let declare = |name: &String| {
            let command = |verb: &str| schema.commands.get(&format!("{name}_{verb}"));
            let taken = command("take").map(|function| &function.result);
            let acknowledged = command("ack").map(|function| &function.arguments);
            let data = field(self, taken, "data");
            let reply = field(input, acknowledged, "reply");
            format!("  {}: OutboxConsumer<{data}, {reply}>;\n", key(name))
        };
        schema.outboxes.keys().map(declare).collect()
    }

    fn type_of(&self, schema: &Value) -> String {
        let listed = |keyword: &str, separator: &str| {
            Some(match &self.types_of(schema[keyword].as_array()?)[..] {
                [] => "(never)".to_owned(),
                types => format!("({})", types.join(separator)),
            })
        };
        let referred = schema["$ref"]
            .as_str()
            .and_then(|reference| self.names.get(reference.rsplit('/').next()?))
            .cloned();
        let parts = [
            referred,
            self.own_type(schema),
            listed("allOf", " & "),
            listed("oneOf", " | "),
            listed("anyOf", " | "),
        ];
        let own = match &Vec::from_iter(parts.into_iter().flatten())[..] {
            [] => return "unknown".to_owned(),
            parts => parts.join(" & "),
        };
        if schema["nullable"] == true && own != "null" {
            format!("{own} | null")
        } else {
            own
        }
    }

    fn types_of(&self, schemas: &[Value]) -> Vec<String> {
        schemas.iter().map(|schema| self.type_of(schema)).collect()
    }

    fn own_type(&self, schema: &Value) -> Option<String> {
        if let Some(values) = schema["enum"]
            .as_array()
            .filter(|values| !values.is_empty())
        {
            let values: Vec<String> = values.iter().map(Value::to_string).collect();
            return Some(if values.len() == 1 {
                values.concat()
            } else {
                format!("({})", values.join(" | "))
            });
        }
        Some(match schema["type"].as_str()? {
            "integer" if is_big(schema) => "bigint".to_owned(),
            "integer" | "number" => "number".to_owned(),
            name @ ("string" | "boolean" | "null") => name.to_owned(),
            "array" => match tuple_of(schema) {
                Some(items) => format!("[{}]", self.types_of(items).join(", ")),
                None => format!("Array<{}>", self.type_of(&schema["items"])),
            },
            _ => self.object(schema),
        })
    }

    fn object(&self, schema: &Value) -> String {
        let property = |(name, property): (&String, &Value)| {
            let is_required = !self.is_input && absent(property).is_some()
                || schema["required"]
                    .as_array()
                    .is_some_and(|all| all.iter().any(|required| required == name));
            let doc = doc(property["description"].as_str(), "").replace('\n', " ");
            let mark = if is_required { "" } else { "?" };
            format!("{doc}{}{mark}: {}", key(name), self.type_of(property))
        };
        let properties: Vec<String> = entries(&schema["properties"]).map(property).collect();
        match (properties.is_empty(), values_of(schema)) {
            (true, Some(values)) => format!("{{ [key: string]: {} }}", self.type_of(values)),
            (true, None) if schema["additionalProperties"] == false => {
                "{ [key: string]: never }".to_owned()
            }
            (true, None) => "{ [key: string]: unknown }".to_owned(),
            (false, None) => format!("{{ {} }}", properties.join("; ")),
            (false, Some(_)) => format!("{{ {}; [key: string]: unknown }}", properties.join("; ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::tables::schema_with;

    #[test]
    fn consumers_are_generated_only_for_outboxes_and_clashing_type_names_are_renamed() {
        let messages = json!({"properties": {"messages": {"items": {"properties": {
            "data": {"$ref": "#/components/schemas/Rejected"}, "reply": {"type": "string"},
        }}}}});
        let function = json!({"doc": "", "arguments": messages, "result": messages});
        let client = |outboxes: Value| {
            let schema = json!({
                "commands": {"pay_take": function, "pay_ack": function},
                "types": {"Rejected": {}}, "outboxes": outboxes,
            });
            generate("shop", &schema_with(schema), false)
        };
        let plain = client(json!({}));
        assert!(plain.contains("export type Rejected =") && !plain.contains("consume"));
        let text = client(json!({"pay": {"attempts": 1, "replies": true, "changes": []}}));
        assert!(text.contains("  pay: OutboxConsumer<Rejected_, string>;"));
        assert!(text.contains("export class Rejected ") && !text.contains("\nimport "));
    }

    #[test]
    fn react_hooks_are_generated_only_on_request_and_type_names_stay_backward_compatible() {
        let schema = json!({
            "types": {"Map": {}, "Set": {}, "Problem": {}, "RkvList": {}},
        });
        let schema = schema_with(schema);
        let (plain, hooks) = (generate("a", &schema, false), generate("a", &schema, true));
        for name in ["Map", "Set", "Problem_", "RkvList_"] {
            assert!(plain.contains(&format!("export type {name} =")), "{name}");
        }
        assert!(!plain.contains("useLive") && hooks.contains("export function useLive<"));
        let is_link = |line: &&str| line.starts_with("import ") || line.starts_with("export {");
        let links: Vec<&str> = hooks.lines().filter(is_link).collect();
        assert_eq!(links, ["import * as react from \"react\";"]);
    }

    #[test]
    fn names_and_docs_of_a_module_are_escaped_in_the_generated_code() {
        let row = json!({"type": "object", "description": "a */ evil() /*", "properties": {"a\"b": {"type": "integer", "format": "uint64"}}});
        let function = json!({"doc": "x\n*/", "arguments": {"type": "object"}, "result": {"$ref": "#/components/schemas/options"}});
        let schema = json!({
            "commands": {"new": function, "then": function}, "types": {"options": row, "1 x": {}},
        });
        let text = generate("seats", &schema_with(schema), false);
        for expected in [
            "/** a * / evil() /* */\nexport type Options_ = { \"a\\\"b\"?: bigint };",
            "export type T1X = unknown;",
            "  then_(args",
            "/** x * / */\n  \"new\"(args?: { [key: string]: unknown }, options?: CommandOptions): Promise<Options_>;",
        ] {
            assert!(text.contains(expected), "{expected} is not in {text}");
        }
    }
}

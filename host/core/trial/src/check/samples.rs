//! Makes calls of a service from its schema. Values come from small sets, so that the calls meet each other's rows.

use fastrand::Rng;
use serde_json::{Value, json};

const CALLS_PER_FUNCTION: usize = 8;

/// Ends the recursion of a type that refers to itself.
const MAX_DEPTH: usize = 8;

/// Calls of each command and query in `schema`, as `/apply` takes them.
pub(super) fn calls(schema: &Value, rng: &mut Rng) -> Vec<Vec<u8>> {
    let calls =
        functions(schema).flat_map(|function| std::iter::repeat_n(function, CALLS_PER_FUNCTION));
    let call = |(name, function): (&String, &Value)| json!({ name: sample(&function["arguments"], &schema["types"], 0, rng) });
    calls
        .map(call)
        .map(|call| call.to_string().into())
        .collect()
}

/// The commands and queries in `schema`, by name.
pub(super) fn functions(schema: &Value) -> impl Iterator<Item = (&String, &Value)> {
    entries(&schema["commands"]).chain(entries(&schema["queries"]))
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn sample(schema: &Value, types: &Value, depth: usize, rng: &mut Rng) -> Value {
    if depth > MAX_DEPTH || schema["nullable"] == true && rng.bool() {
        return Value::Null;
    }
    let (number, mut choose) = (rng.u8(1..4), |keyword: &str| {
        rng.choice(schema[keyword].as_array()?)
    });
    if let Some(value) = choose("enum") {
        return value.clone();
    }
    let referred = schema["$ref"]
        .as_str()
        .and_then(|path| types.get(path.rsplit('/').next()?));
    let variant = referred.or_else(|| {
        ["oneOf", "anyOf", "allOf"]
            .into_iter()
            .find_map(&mut choose)
    });
    let mut inner = |schema| sample(schema, types, depth + 1, rng);
    match (variant, schema["type"].as_str(), schema["format"].as_str()) {
        (Some(variant), ..) => inner(variant),
        (_, Some("object"), _) => entries(&schema["properties"])
            .map(|(name, field)| (name.clone(), inner(field)))
            .collect(),
        (_, Some("array"), _) => match schema["items"].as_array() {
            Some(tuple) => tuple.iter().map(inner).collect(),
            None => json!([inner(&schema["items"])]),
        },
        (_, Some("boolean"), _) => json!(number == 1),
        (_, _, Some("date-time")) => json!(format!("2023-11-0{number}")),
        (_, _, Some("uuid")) => json!(format!("00000000-0000-4000-8000-00000000000{number}")),
        (_, _, Some("byte")) => json!(format!("AAA{number}")),
        // Also a decimal and a cursor.
        (_, Some("string"), _) => json!(format!("1{number}")),
        _ => json!(number),
    }
}

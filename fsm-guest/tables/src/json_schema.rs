//! Functions that read a JSON schema.

use std::collections::BTreeSet;

use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value};

/// The targets of `$ref`, by name.
pub(crate) type Types = Map<String, Value>;

/// The keyword under which `#[data]` lists the aliases of a variant or a field.
pub(crate) const ALIASES: &str = "x-aliases";

pub(crate) fn referred<'a>(schema: &Value, types: &'a Types) -> Option<(&'a String, &'a Value)> {
    types.get_key_value(schema["$ref"].as_str()?.rsplit('/').next()?)
}

/// A schema and all values in it at any depth, including the types that it refers to.
pub(crate) fn parts<'a>(schema: &'a Value, types: &'a Types) -> Vec<&'a Value> {
    let (mut found, mut visited, mut unread) = (Vec::new(), BTreeSet::new(), vec![schema]);
    while let Some(schema) = unread.pop() {
        found.push(schema);
        unread.extend(items(schema).chain(entries(schema).map(|it| it.1)));
        let target = referred(schema, types).filter(|it| visited.insert(it.0));
        unread.extend(target.map(|it| it.1));
    }
    found
}

/// The values that a schema lists.
pub(crate) fn constants(schema: &Value) -> Vec<&Value> {
    items(&schema["enum"]).chain(schema.get("const")).collect()
}

pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(crate) fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// The names and aliases of the fields of a struct, including those that it flattens.
pub(crate) fn field_names<T: JsonSchema>() -> BTreeSet<String> {
    let mut generator = SchemaGenerator::default();
    let schema = T::json_schema(&mut generator);
    let (mut names, mut visited) = (BTreeSet::new(), BTreeSet::new());
    let mut unread = vec![schema.as_value()];
    while let Some(part) = unread.pop() {
        let target = referred(part, generator.definitions());
        unread.extend(
            target
                .filter(|(name, _)| visited.insert(*name))
                .map(|(_, target)| target),
        );
        unread.extend(
            ["allOf", "anyOf", "oneOf"]
                .into_iter()
                .flat_map(|list| items(&part[list])),
        );
        for (name, field) in entries(&part["properties"]) {
            let aliases = items(&field[ALIASES]).filter_map(Value::as_str);
            names.extend(aliases.chain([name.as_str()]).map(str::to_owned));
        }
    }
    names
}

/// Whether a schema has several untagged variants.
pub(crate) fn is_untagged_enum(schema: &Value) -> bool {
    items(&schema["anyOf"]).filter(|it| is_variant(it)).count() > 1
}

/// Whether an item of `anyOf` is a variant, and not the `None` of an `Option`, which is null or, if flattened, an empty object.
fn is_variant(schema: &Value) -> bool {
    *schema == true || (schema["type"] != "null" && entries(schema).next().is_some())
}

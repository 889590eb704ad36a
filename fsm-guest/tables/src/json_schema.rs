//! Functions that read a JSON schema.

use std::collections::BTreeSet;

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

/// The schema of the members of an object that are no properties, or `None` if the object does not describe such members.
pub(crate) fn schema_of_any_name(object: &Value) -> Option<&Value> {
    let others = ["additionalProperties", "unevaluatedProperties"];
    let others = others.into_iter().filter_map(|it| object.get(it));
    let by_pattern = entries(&object["patternProperties"]).map(|it| it.1);
    by_pattern.chain(others).find(|it| **it != false)
}

/// Whether a schema has several untagged variants.
pub(crate) fn is_untagged_enum(schema: &Value) -> bool {
    items(&schema["anyOf"]).filter(|it| is_variant(it)).count() > 1
}

/// Whether an item of `anyOf` is a variant, and not the `None` of an `Option`, which is null or, if flattened, an empty object.
pub(crate) fn is_variant(schema: &Value) -> bool {
    *schema == true || (schema["type"] != "null" && entries(schema).next().is_some())
}

/// The name and the aliases of a property. The only property of a variant without a tag has the aliases of that variant.
pub(crate) fn names_of<'a>(object: &'a Value, property: &'a str) -> impl Iterator<Item = &'a str> {
    let is_variant =
        object["additionalProperties"] == false && entries(&object["properties"]).count() == 1;
    let of_variant = items(&object[ALIASES]).filter(move |_| is_variant);
    let aliases = items(&object["properties"][property][ALIASES]).chain(of_variant);
    aliases.filter_map(Value::as_str).chain([property])
}

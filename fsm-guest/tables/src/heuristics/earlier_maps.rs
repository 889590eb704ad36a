//! Finds a flattened map that the first module after the SDK of 0b9493d removes. The shapes of that SDK lack most of these maps, so
//! this check compares the schemas that the two modules publish.

use serde_json::Value;

use crate::definition::{FieldInfo, Layout};
use crate::json_schema::{entries, parts, referred};

/// Whether a field has a flattened map in the `earlier` schema that it lacks in `schema`.
pub(crate) fn lacks_map(table: &Layout, field: &FieldInfo, [earlier, schema]: [&Value; 2]) -> bool {
    let mut new = owners_of_maps(schema, table.name, field.name);
    let old = owners_of_maps(earlier, table.stored, field.stored);
    old.iter().any(|old| {
        let same = new.iter().position(|it| it == old);
        same.map(|at| new.remove(at)).is_none()
    })
}

/// The names of the properties of each object in a field whose other members have no part in a shape.
fn owners_of_maps<'a>(schema: &'a Value, table: &str, field: &str) -> Vec<Vec<&'a String>> {
    let Some(types) = schema["types"].as_object() else {
        return Vec::new();
    };
    let row = &schema["tables"][table]["row"];
    let row = referred(row, types).map_or(row, |it| it.1);
    let has_map = |object: &&Value| {
        let has_enum = ["allOf", "anyOf", "oneOf"]
            .iter()
            .any(|it| object.get(it).is_some());
        let values = object.get("additionalProperties");
        values.is_some_and(|it| *it == true || (has_enum && it.is_object()))
    };
    let owners = parts(&row["properties"][field], types)
        .into_iter()
        .filter(has_map);
    owners
        .map(|it| entries(&it["properties"]).map(|it| it.0).collect())
        .collect()
}

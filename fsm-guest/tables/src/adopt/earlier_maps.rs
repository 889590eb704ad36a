//! Finds a flattened map that the first module after the SDK of 0b9493d removes. The shapes of that SDK lack most of these maps, so
//! this check compares the schemas that the two modules publish.

use serde_json::Value;

use super::Adoption;
use super::columns::Stored;
use crate::definition::Layout;
use crate::layout::{self, SCHEMA};
use crate::shape::{entries, parts, referred};

impl Adoption<'_> {
    /// `stored` must not be updated yet. A conversion needs no such check, because it reads every row.
    pub(super) fn check_earlier_maps(&mut self, table: &Layout, stored: &Stored, schema: &Value) {
        if !stored.type_names.is_empty() || stored.version != table.version {
            return;
        }
        let earlier: Value = layout::read(self.map, SCHEMA);
        for field in table.fields {
            let mut new = owners_of_maps(schema, table.name, field.name);
            let mut old = owners_of_maps(&earlier, table.stored, field.stored).into_iter();
            if old.any(|old| {
                new.iter()
                    .position(|it| *it == old)
                    .map(|at| new.remove(at))
                    .is_none()
            }) {
                self.reasons.push(format!(
                    "in {}.{}, the entries of a flattened map are stored, and the new type lacks that map or has other fields beside it: \
                     keep the type, or convert the rows with {}",
                    table.name,
                    field.name,
                    self.definition.language.conversion(table.name, table.version + 1)
                ));
            }
        }
    }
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

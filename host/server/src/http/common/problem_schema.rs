//! Generates schemas for the OpenAPI documents of the node and of services.

use rkv_api::problem::Problem;
use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform};
use serde_json::{Value, json};

/// The JSON Schema of a problem document, without references.
pub(crate) fn problem() -> Value {
    let mut settings = SchemaSettings::default().for_serialize();
    settings.inline_subschemas = true;
    let mut schema = settings.into_generator().subschema_for::<Problem>();
    RecursiveTransform(simplify).transform(&mut schema);
    schema.into()
}

/// Removes `null` and defaults from the optional properties of an object. They say nothing that the absence of the property
/// does not, and generated clients would get a union type for each.
pub(crate) fn simplify(schema: &mut Schema) {
    let required = schema.get("required").and_then(Value::as_array).cloned();
    let properties = schema.get_mut("properties").and_then(Value::as_object_mut);
    for (name, property) in properties.into_iter().flatten() {
        let Some(property) = property.as_object_mut() else {
            continue;
        };
        property.remove("default");
        if required.iter().flatten().any(|required| required == name) {
            continue;
        }
        if let Some(types) = property.get_mut("type")
            && types[1] == "null"
        {
            *types = types[0].take();
        }
        if let Some(Value::Array(variants)) = property.get("anyOf")
            && let [Value::Object(some), none] = &variants[..]
            && *none == json!({ "type": "null" })
        {
            property.extend(some.clone());
            property.retain(|keyword, value| keyword != "anyOf" || value[1]["type"] != "null");
        }
    }
}

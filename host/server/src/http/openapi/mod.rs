//! `/openapi.json`: the description of the API, made from the table of routes and the types of `rkv_api`. It is OpenAPI 3.0.3,
//! like the document of a service.

mod parameters;

use axum::http::header;
use axum::response::IntoResponse;
use bytes::Bytes;
use rkv_api::problem::Problem;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

use super::common::Api;
use super::common::problem_schema::simplify;
use super::common::route::{Route, RouteTable};
use crate::access::Needs;

pub(super) async fn describe(api: Api) -> impl IntoResponse {
    let document = || Bytes::from(document(&api.routes).to_string());
    let document = api.description.get_or_init(document).clone();
    ([(header::CONTENT_TYPE, "application/json")], document)
}

/// Collect the named schemas. A field with a default is optional in a request, but always present in a response.
struct Generators {
    requests: SchemaGenerator,
    responses: SchemaGenerator,
}

fn document(table: &RouteTable) -> Value {
    let mut settings = SchemaSettings::openapi3();
    settings
        .transforms
        .insert(0, Box::new(RecursiveTransform(simplify)));
    let mut generators = Generators {
        requests: settings.clone().for_deserialize().into_generator(),
        responses: settings.for_serialize().into_generator(),
    };
    let mut paths = json!({});
    for route in table.iter() {
        paths[route.path][route.method.as_str().to_ascii_lowercase()] =
            operation(route, &mut generators);
    }
    // A type of both directions keeps the schema of requests, which also fits every response.
    let mut schemas = generators.responses.take_definitions(true);
    schemas.extend(generators.requests.take_definitions(true));
    json!({
        "openapi": "3.0.3",
        "info": { "title": "rkv", "version": env!("CARGO_PKG_VERSION") },
        "paths": paths,
        // The empty entry is for a cluster without authentication, and for client certificates.
        "security": [{ "token": [] }, { "password": [] }, {}],
        "components": {
            "schemas": schemas,
            "securitySchemes": {
                "token": { "type": "http", "scheme": "bearer" },
                "password": { "type": "http", "scheme": "basic" },
            },
        },
    })
}

fn operation(route: &Route, generators: &mut Generators) -> Value {
    let mut operation = json!({
        "operationId": route.id,
        "tags": [route.tag],
        "summary": route.summary,
        "parameters": parameters::of(route),
        "responses": responses(route, &mut generators.responses),
    });
    if route.needs == Needs::Nothing {
        operation["security"] = json!([]);
    }
    if let Some(body) = route.body {
        let schema = inline(body.schema, &mut generators.requests);
        let is_required = !route.parameters.contains(&"val");
        operation["requestBody"] = json!({ "required": is_required, "content": { body.media_type: { "schema": schema } } });
    }
    operation
}

fn responses(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let problem =
        json!({ "application/problem+json": { "schema": generator.subschema_for::<Problem>() } });
    let mut responses = json!({ "default": { "description": "Not done", "content": problem } });
    if route.is_socket {
        responses["101"] = json!({ "description": "The WebSocket is open" });
    }
    for (status, content) in &route.responses {
        let response = &mut responses[status.as_str()];
        response["description"] = status.canonical_reason().into();
        if route.has_etag {
            response["headers"]["ETag"] = json!({ "description": "The key's revision, in quotes", "schema": { "type": "string" } });
        }
        // A generated client would fail on an empty body where it expects JSON, so an optional body is not declared.
        let may_be_empty = route
            .responses
            .iter()
            .any(|(other, content)| other == status && content.is_none());
        let Some(content) = content.filter(|_| !may_be_empty) else {
            continue;
        };
        let schema = inline(content.schema, generator);
        let known = &mut response["content"][content.media_type]["schema"];
        if let Some(Value::Array(variants)) = known.get_mut("anyOf") {
            variants.push(schema);
        } else if known.is_null() {
            *known = schema;
        } else {
            *known = json!({ "anyOf": [known.take(), schema] });
        }
    }
    responses
}

/// A schema outside of `components`, to which the generator does not apply its transforms itself.
fn inline(schema: fn(&mut SchemaGenerator) -> Schema, generator: &mut SchemaGenerator) -> Value {
    let mut schema = schema(generator);
    for transform in generator.transforms_mut() {
        transform.transform(&mut schema);
    }
    schema.into()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_route_has_a_unique_id_and_declares_its_response() {
        let (_, table) = crate::http::routes::routes();
        let mut ids = BTreeSet::new();
        for route in table.iter() {
            assert!(ids.insert(route.id), "{}", route.id);
            assert!(
                route.is_socket || !route.responses.is_empty(),
                "{}",
                route.id
            );
        }
    }

    #[test]
    fn the_openapi_document_has_the_expected_put_parameters_and_schema_types() {
        let document = document(&crate::http::routes::routes().1);
        let put = &document["paths"]["/keys/{key}"]["put"];
        let parameters = put["parameters"].as_array().unwrap().iter();
        let names: Vec<_> = parameters.map(|parameter| &parameter["name"]).collect();
        assert_eq!(
            names,
            [
                "ttl",
                "lease",
                "key",
                "If-Match",
                "If-None-Match",
                "Idempotency-Key"
            ]
        );
        assert!(put["responses"]["200"]["headers"]["ETag"].is_object());
        let schemas = &document["components"]["schemas"];
        assert_eq!(schemas["Put"]["properties"]["value"]["type"], "string");
        assert_eq!(schemas["Action"]["x-extensible-enum"][0], "raise_quota");
        // schemars numbers the second type of a name.
        let mut names = schemas.as_object().unwrap().keys();
        assert_eq!(names.find(|name| name.ends_with(char::is_numeric)), None);
    }
}

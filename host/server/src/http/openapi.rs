//! `/openapi.json`: the description of the API, made from the table of routes. It is OpenAPI 3.0.3, like the document of a service.

use std::borrow::Cow;
use std::collections::BTreeMap;

use axum::http::{Method, header};
use axum::response::IntoResponse;
use bytes::Bytes;
use serde_json::{Value, json};

use super::cluster::users::right_names;
use super::common::Api;
use super::common::problem_schema::{problem, remedy};
use super::common::route::{Route, RouteTable};
use super::machines::activation::MAX_REPLAYED_COMMANDS;
use super::store::browse::WITHIN;

pub(super) async fn describe(api: Api) -> impl IntoResponse {
    let document = || Bytes::from(document(&api.routes).to_string());
    let document = api.description.get_or_init(document).clone();
    ([(header::CONTENT_TYPE, "application/json")], document)
}

fn document(table: &RouteTable) -> Value {
    let mut paths: BTreeMap<&str, BTreeMap<String, Value>> = BTreeMap::new();
    for route in table.iter() {
        let method = route.method.as_str().to_ascii_lowercase();
        let operations = paths.entry(route.path).or_default();
        operations.insert(method, operation(route));
    }
    json!({
        "openapi": "3.0.3",
        "info": { "title": "rkv", "version": env!("CARGO_PKG_VERSION") },
        "paths": paths,
        "components": { "schemas": { "Problem": problem() } },
    })
}

fn operation(route: &Route) -> Value {
    let query = route.parameters.iter().map(|name| {
        json!({
            "name": name,
            "in": "query",
            "required": is_required(route, name),
            "schema": schema(route, name),
        })
    });
    let mut parameters: Vec<Value> = query.collect();
    for name in names(route.path) {
        let schema = match (route.path, name) {
            ("/leases/{id}", _) => json!({ "type": "integer", "format": "int64" }),
            (_, "right") => json!({ "enum": right_names() }),
            _ => json!({ "type": "string", "minLength": 1 }),
        };
        parameters.push(json!({ "name": name, "in": "path", "required": true, "schema": schema }));
    }
    for name in &route.preconditions {
        let (name, schema) = if name == header::IF_MATCH {
            ("If-Match", json!({ "type": "string", "example": "\"7\"" }))
        } else {
            ("If-None-Match", json!({ "type": "string", "enum": ["*"] }))
        };
        parameters.push(json!({ "name": name, "in": "header", "schema": schema }));
    }
    let problem = json!({ "schema": { "$ref": "#/components/schemas/Problem" } });
    let mut operation = json!({
        "operationId": route.id,
        "summary": route.summary,
        "parameters": parameters,
        "responses": {
            "2XX": { "description": "Done", "content": answers(route) },
            "default": {
                "description": "Not done",
                "content": { "application/problem+json": problem },
            },
        },
    });
    if route.is_socket {
        operation["responses"]["101"] = json!({ "description": "The WebSocket is open" });
    }
    if let Some(body) = route.body {
        let media_type = body.media_type;
        let content = body_schema(route).map_or(json!({}), |schema| json!({ "schema": schema }));
        operation["requestBody"] = json!({ "content": { media_type: content } });
    }
    operation
}

/// The names of the parameters in a path, like `{key}`.
fn names(path: &str) -> impl Iterator<Item = &str> {
    let parts = path.split('/');
    parts.filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
}

/// The route's path, with `/machines/{machine}/` replaced by `/fsm/`, so that both forms match the same patterns.
fn main_path(route: &Route) -> Cow<'static, str> {
    match route.path.strip_prefix("/machines/{machine}/") {
        Some(rest) => format!("/fsm/{rest}").into(),
        None => route.path.into(),
    }
}

/// Whether a request without this query parameter is refused.
fn is_required(route: &Route, name: &str) -> bool {
    matches!(
        (route.method.as_str(), &*main_path(route), name),
        ("POST", "/leases", "ttl")
            | ("POST", "/history/compact", "revision")
            | ("GET", "/history/changes", "key")
            | ("POST", "/leader", "id")
            | ("POST", "/fsm/activate", "module")
            | ("PUT", "/machines/{machine}", "module")
            | ("DELETE", "/fsm/tables/{name}", "key")
            | ("POST", "/fsm/tables/{name}/rebuild", "index")
            | ("PUT", "/fsm/counter", "last")
            | ("DELETE", "/fsm/import", "import")
            | ("PATCH", _, "add")
    )
}

/// The type of a query parameter.
fn schema(route: &Route, name: &str) -> Value {
    match name {
        "limit" | "max_changes" | "max_bytes" | "memory_mb" | "quota_mb" | "fuel" => {
            json!({ "type": "integer", "minimum": 1 })
        }
        "preview" | "node" | "last" | "version" | "import" => {
            json!({ "type": "integer", "minimum": 0 })
        }
        "after" if route.path == "/leases" => json!({ "type": "integer", "format": "int64" }),
        "delimiter" | "search" => json!({ "type": "string", "minLength": 1 }),
        "in" => json!({ "enum": WITHIN.map(|(name, _)| name) }),
        "revision" | "before" | "add" | "lease" => json!({ "type": "integer", "format": "int64" }),
        "id" if route.path == "/leases" => json!({ "type": "integer", "format": "int64" }),
        "after" if main_path(route) == "/fsm/log" => json!({ "type": "integer", "minimum": 0 }),
        "commands" => {
            json!({ "type": "integer", "minimum": 0, "maximum": MAX_REPLAYED_COMMANDS })
        }
        "values" | "watch" | "force" | "count" | "details" | "deletes" | "confirm" | "check"
        | "unchecked" | "strict" | "replace" | "tags" => {
            json!({ "type": "boolean" })
        }
        "consistency" => json!({ "enum": ["linearizable", "stale"] }),
        "scope" => json!({ "enum": ["node", "cluster"] }),
        "ttl" | "wait" => {
            let pattern = "^([1-9][0-9]{0,7}|([1-9][0-9]{0,5}(ms|s|m|h|d)){1,4})$";
            json!({ "type": "string", "pattern": pattern, "example": "30s" })
        }
        _ => json!({ "type": "string" }),
    }
}

/// The schema of a request body, where one is known.
fn body_schema(route: &Route) -> Option<Value> {
    let text = json!({ "type": "string" });
    let list = json!({ "type": "array", "items": { "type": "object" } });
    Some(match &*main_path(route) {
        "/fsm/commands/{name}" | "/fsm/queries/{name}" => json!({ "type": "object" }),
        "/keys" => json!({ "type": "object", "additionalProperties": text }),
        "/login" => json!({
            "type": "object",
            "required": ["user", "password"],
            "properties": { "user": text, "password": text },
            "additionalProperties": false,
        }),
        "/txn" => json!({
            "type": "object",
            "properties": { "if": list, "then": list, "else": list },
            "additionalProperties": false,
        }),
        _ => return None,
    })
}

/// The media types of a successful response.
fn answers(route: &Route) -> Value {
    let is_read = route.method == Method::GET;
    match &*main_path(route) {
        "/keys" if is_read => json!({
            "application/json": {},
            "application/x-ndjson": {},
            "text/event-stream": {},
        }),
        "/fsm/modules/{id}/dry-run" => json!({ "application/json": { "schema": {
            "type": "object",
            "properties": {
                "accepted": { "type": "boolean" },
                "stops": { "type": "array", "items": { "type": "object" } },
                "remedy": remedy(),
            },
        } } }),
        "/fsm/export" => json!({ "application/x-ndjson": {} }),
        "/fsm/queries/{name}" => json!({ "application/json": {}, "text/event-stream": {} }),
        "/fsm/events" | "/fsm/changes" => json!({ "text/event-stream": {} }),
        "/txn" | "/leases" | "/history" | "/history/changes" | "/whoami" | "/servers"
        | "/stats" | "/fsm/log"
            if is_read =>
        {
            json!({ "application/json": {} })
        }
        _ => json!({}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_is_described() {
        let (_, table) = crate::http::routes::routes();
        let document = document(&table);
        let put = &document["paths"]["/keys/{key}"]["put"];
        assert_eq!(put["summary"], "Sets a key if a condition holds");
        let names: Vec<_> = put["parameters"].as_array().unwrap().iter().collect();
        let names: Vec<_> = names.iter().map(|parameter| &parameter["name"]).collect();
        assert_eq!(names, ["ttl", "lease", "key", "If-Match", "If-None-Match"]);
        for route in table.iter() {
            let method = route.method.as_str().to_ascii_lowercase();
            let summary = &document["paths"][route.path][method]["summary"];
            assert!(!summary.as_str().unwrap().is_empty(), "{}", route.path);
        }
        let apply = &document["paths"]["/machines/{machine}/apply"]["post"];
        assert!(apply["requestBody"]["content"]["application/octet-stream"].is_object());
    }
}

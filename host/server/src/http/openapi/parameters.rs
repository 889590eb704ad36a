//! Describes the parameters of a route: in the query, in the path and in headers.

use std::borrow::Cow;

use axum::http::{Method, StatusCode, header};
use serde_json::{Value, json};

use crate::access::Needs;
use crate::http::cluster::users::right_names;
use crate::http::common::route::Route;
use crate::http::machines::activation::MAX_REPLAYED_COMMANDS;
use crate::http::store::browse::WITHIN;

pub(super) fn of(route: &Route) -> Vec<Value> {
    let query = route.parameters.iter().map(|name| {
        let mut schema = schema(route, name);
        if route.takes_list(name) {
            schema = json!({ "type": "array", "items": schema });
        }
        json!({ "name": name, "in": "query", "required": is_required(route, name), "schema": schema })
    });
    let path = names(route.path).map(|name| {
        let schema = match (route.path, name) {
            ("/leases/{id}", _) => lease_id(),
            (_, "right") => json!({ "type": "string", "enum": right_names() }),
            _ => json!({ "type": "string", "minLength": 1 }),
        };
        json!({ "name": name, "in": "path", "required": true, "schema": schema })
    });
    query.chain(path).chain(headers(route)).collect()
}

fn headers(route: &Route) -> impl Iterator<Item = Value> {
    let is_command = matches!(route.needs, Needs::Keys | Needs::Function)
        && route.method != Method::GET
        && !route.parameters.contains(&"consistency");
    let mut contents = route.responses.iter().filter_map(|(_, content)| *content);
    let resumes = contents.any(|content| content.media_type == "text/event-stream")
        && route.parameters.contains(&"after");
    let caches = route
        .responses
        .iter()
        .any(|(status, _)| *status == StatusCode::NOT_MODIFIED);
    let checks = |name| route.preconditions.contains(&name);
    let header = |name: &str, description: &str| json!({ "name": name, "in": "header", "description": description, "schema": { "type": "string" } });
    let headers = [
        checks(header::IF_MATCH)
            .then(|| header("If-Match", "Writes only at this revision, in quotes")),
        checks(header::IF_NONE_MATCH)
            .then(|| header("If-None-Match", "`*` writes only what does not exist")),
        caches.then(|| header("If-None-Match", "The `ETag` that the client has")),
        is_command.then(|| {
            header(
                "Idempotency-Key",
                "A repetition with the same key takes effect once",
            )
        }),
        route
            .is_redirected
            .then(|| header("Prefer", "`forward` avoids a redirect to the leader")),
        resumes.then(|| header("Last-Event-ID", "Resumes a stream after this event")),
        (route.needs == Needs::Function && !route.is_socket)
            .then(|| header("Rkv-Act-As", "The end user for whom a backend acts")),
    ];
    headers.into_iter().flatten()
}

/// A string, as in responses, because JavaScript numbers have only 53 bits.
fn lease_id() -> Value {
    json!({ "type": "string", "pattern": "^-?[0-9]{1,19}$" })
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
            | ("PUT", "/rules/{name}", "module" | "prefix")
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
        "index" if route.path.ends_with("/replay") => json!({ "type": "integer", "minimum": 0 }),
        "preview" | "node" | "query" | "last" | "version" | "import" => {
            json!({ "type": "integer", "minimum": 0 })
        }
        "delimiter" | "search" => json!({ "type": "string", "minLength": 1 }),
        "in" => json!({ "type": "string", "enum": WITHIN.map(|(name, _)| name) }),
        "revision" | "before" | "add" => json!({ "type": "integer", "format": "int64" }),
        "lease" => lease_id(),
        "id" | "after" if route.path == "/leases" => lease_id(),
        "after" if main_path(route) == "/fsm/log" => json!({ "type": "integer", "minimum": 0 }),
        "commands" => {
            json!({ "type": "integer", "minimum": 0, "maximum": MAX_REPLAYED_COMMANDS })
        }
        "values" | "watch" | "force" | "count" | "details" | "deletes" | "confirm" | "check"
        | "unchecked" | "strict" | "replace" | "tags" | "warn" => {
            json!({ "type": "boolean" })
        }
        "consistency" => json!({ "type": "string", "enum": ["linearizable", "stale"] }),
        "scope" => json!({ "type": "string", "enum": ["node", "cluster"] }),
        "ttl" | "wait" => {
            let pattern = "^([1-9][0-9]{0,7}|([1-9][0-9]{0,5}(ms|s|m|h|d)){1,4})$";
            json!({ "type": "string", "pattern": pattern, "example": "30s" })
        }
        _ => json!({ "type": "string" }),
    }
}

//! The OpenAPI document of a service. It uses version 3.0.3, because some generators fail on the nullable types of 3.1.

mod dialect;

use serde_json::{Map, Value, json};

use crate::schema::Function;
use crate::{Kind, Schema};
use dialect::Dialect;

/// The dot prevents a collision with the module's Rust type names.
const PROBLEM: &str = "rkv.Problem";

impl Schema {
    /// One operation for each command and query of the state machine `machine`. `problem` is the schema of errors.
    pub fn openapi(&self, machine: &str, version: &str, problem: Value) -> Value {
        let dialect = Dialect::new(&self.types, PROBLEM);
        let mut paths = Map::new();
        for kind in [Kind::Command, Kind::Query] {
            for (name, function) in self.functions(kind) {
                let path = format!("/machines/{machine}/{}/{name}", kind.plural());
                paths.insert(
                    path,
                    json!({ "post": operation(&dialect, kind, name, function) }),
                );
            }
        }
        let mut types = dialect.components();
        types.insert(PROBLEM.to_owned(), dialect.schema(&problem));
        json!({
            "openapi": "3.0.3",
            "info": { "title": machine, "version": version },
            "paths": paths,
            "security": [{}, { "token": [] }],
            "components": {
                "schemas": types,
                "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            },
        })
    }
}

fn operation(dialect: &Dialect<'_>, kind: Kind, name: &str, function: &Function) -> Value {
    let parameters = match kind {
        Kind::Command => json!([{
            "name": "Idempotency-Key",
            "in": "header",
            "description": "A command that is repeated with the same key takes effect once",
            "schema": { "type": "string" },
        }]),
        Kind::Query => json!([{
            "name": "consistency",
            "in": "query",
            "schema": { "type": "string", "enum": ["linearizable", "stale"] },
        }, {
            "name": "watch",
            "in": "query",
            "description": "Makes this a live query. The response is then `text/event-stream`, with an event `result` or \
                            `refused` now and after each change",
            "schema": { "type": "boolean" },
        }]),
    };
    let mut done = json!({ "description": "Done" });
    // Client generators have no type for a result that is always null, so omit the body.
    if function.result.get("enum") != Some(&json!([null])) {
        done["content"] =
            json!({ "application/json": { "schema": dialect.object(&function.result) } });
    }
    let problem = |description: &str| {
        let schema = json!({ "$ref": format!("#/components/schemas/{PROBLEM}") });
        json!({ "description": description, "content": { "application/problem+json": { "schema": schema } } })
    };
    json!({
        "operationId": name,
        "tags": [kind.plural()],
        "summary": function.doc.lines().next().unwrap_or(name),
        "description": function.doc,
        "parameters": parameters,
        "requestBody": {
            "required": true,
            "content": { "application/json": { "schema": dialect.object(&function.arguments) } },
        },
        "responses": {
            "200": done,
            "422": problem("Refused by the state machine: `failure` has its code and message"),
            "default": problem("Another error: `outcome` tells whether a command may have taken effect"),
        },
    })
}

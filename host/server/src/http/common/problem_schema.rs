//! The OpenAPI schema of a problem document.

use serde_json::{Value, json};

use crate::request::Action;

pub(crate) fn problem() -> Value {
    let text = json!({ "type": "string" });
    json!({
        "type": "object",
        "required": ["type", "title", "status", "detail", "code", "retryable"],
        "properties": {
            "type": text,
            "title": text,
            "status": { "type": "integer" },
            "detail": text,
            "code": text,
            "retryable": { "type": "boolean" },
            "outcome": { "type": "string", "enum": ["not_applied", "unknown", "applied"] },
            "leader": text,
            "limit": { "type": "integer" },
            "retry_after": { "type": "integer" },
            "revision": { "type": "integer" },
            "failure": {
                "type": "object",
                "properties": { "code": { "type": "integer" }, "message": text },
            },
            "data": {},
            "dry_run": { "type": "object" },
            "remedy": remedy(),
            "request_id": text,
        },
    })
}

pub(crate) fn remedy() -> Value {
    // Not an `enum`: generated clients must accept the actions of later versions.
    let action = json!({ "type": "string", "x-extensible-enum": Action::ALL });
    json!({
        "type": "object",
        "required": ["reason", "actions"],
        "properties": {
            "reason": { "type": "string" },
            "actions": { "type": "array", "minItems": 1, "items": action },
        },
    })
}

//! The response to a method that a path does not support.

use axum::extract::Request;
use axum::http::StatusCode;

use super::{Problem, body};

pub(crate) async fn wrong_method(request: Request) -> Problem {
    let (path, method) = (request.uri().path(), request.method());
    let detail = format!("{path} does not take {method}; see the Allow header");
    body::discard(request).await;
    let status = StatusCode::METHOD_NOT_ALLOWED;
    Problem::new(status, "method_not_allowed", "Method not allowed", detail)
}

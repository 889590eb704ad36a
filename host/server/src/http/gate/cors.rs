//! Lets pages of a machine's allowed origins call its functions as end users or visitors.
//!
//! No response has `Access-Control-Allow-Credentials`, so a page cannot use the browser's cookies or passwords.

use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::access::Access;

const OF_PREFLIGHT: [(HeaderName, &str); 3] = [
    (header::ACCESS_CONTROL_ALLOW_METHODS, "POST"),
    (
        header::ACCESS_CONTROL_ALLOW_HEADERS,
        "authorization, content-type, idempotency-key, rkv-act-as, x-request-id, x-requested-with, \
         traceparent, tracestate, baggage, sentry-trace",
    ),
    (header::ACCESS_CONTROL_MAX_AGE, "7200"),
];

const EXPOSED: HeaderValue = HeaderValue::from_static("retry-after, x-request-id");

/// The `Origin` of a request, if the machine allows it.
pub(crate) async fn allowed_origin(
    access: &Access,
    headers: &HeaderMap,
    machine: &str,
) -> Option<HeaderValue> {
    let origin = headers.get(header::ORIGIN)?;
    let (text, auth) = (origin.to_str().ok()?, access.auth());
    // The origin may have just been allowed through another node.
    let is_allowed = auth.allows_origin(machine, text)
        || auth.enabled && access.current().await.allows_origin(machine, text);
    is_allowed.then(|| origin.clone())
}

/// The response to the preflight request of an allowed origin.
pub(crate) fn preflight() -> Response {
    (StatusCode::NO_CONTENT, OF_PREFLIGHT).into_response()
}

/// Lets a page of `origin` read a response.
pub(crate) fn share(answer: &mut HeaderMap, origin: HeaderValue) {
    answer.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    answer.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
    answer.append(header::VARY, HeaderValue::from_static("origin"));
}

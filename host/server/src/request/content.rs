//! Headers that describe or change the meaning of a request or response body.

use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};

use super::headers::Headers;
use super::problem::Problem;

/// Tells nginx not to buffer a streamed response.
pub(crate) const UNBUFFERED: (HeaderName, HeaderValue) = (
    HeaderName::from_static("x-accel-buffering"),
    HeaderValue::from_static("no"),
);

/// Headers that override the request's method.
const OTHER_METHODS: [HeaderName; 3] = [
    HeaderName::from_static("x-http-method-override"),
    HeaderName::from_static("x-http-method"),
    HeaderName::from_static("x-method-override"),
];

/// Refuses headers that would change the meaning of the method or body, instead of silently ignoring them.
pub(crate) fn check(method: &Method, headers: &HeaderMap) -> Result<(), Problem> {
    if let Some(name) = OTHER_METHODS.iter().find(|name| headers.has(name)) {
        let detail = format!("the method is the one of the request: send it without {name}");
        return Err(Problem::bad_request(detail));
    }
    if matches!(*method, Method::GET | Method::HEAD) {
        return Ok(());
    }
    if headers.has(&header::CONTENT_RANGE) {
        let detail = "a value is written as a whole: send all of it, without Content-Range";
        return Err(Problem::bad_request(detail));
    }
    let encoding = headers.find(&header::CONTENT_ENCODING);
    if encoding.is_some_and(|encoding| !encoding.as_bytes().eq_ignore_ascii_case(b"identity")) {
        let detail = "bodies are not decoded here: send it without Content-Encoding";
        return Err(unsupported(detail));
    }
    let content_type = headers
        .find(&header::CONTENT_TYPE)
        .map(HeaderValue::as_bytes);
    let is_form = |kind: &[u8]| {
        kind.get(..10)
            .is_some_and(|start| start.eq_ignore_ascii_case(b"multipart/"))
    };
    if content_type.is_some_and(is_form) {
        let detail = "the body is taken as it is, and a form has several parts: send the file alone \
                      (`curl --data-binary @FILE`, not `-F`)";
        return Err(unsupported(detail));
    }
    Ok(())
}

fn unsupported(detail: &str) -> Problem {
    let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    let title = "The body is of another kind";
    Problem::new(status, "unsupported_body", title, detail).not_applied()
}

/// Strips the byte-order mark that some Windows tools prepend.
pub(crate) fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text)
}

/// Whether a request or a response is one of gRPC.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    let content_type = headers.find(&header::CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(method: Method, name: &'static str, value: &'static str) -> bool {
        let name = HeaderName::from_static(name);
        let headers = HeaderMap::from_iter([(name, HeaderValue::from_static(value))]);
        check(&method, &headers).is_ok()
    }

    #[test]
    fn content_range_compression_multipart_and_method_override_headers_are_refused() {
        for (name, value) in [
            ("content-range", "bytes 10-19/20"),
            ("content-encoding", "gzip"),
            ("content-type", "Multipart/form-data; boundary=x"),
            ("x-http-method-override", "DELETE"),
        ] {
            assert!(!passes(Method::PUT, name, value), "{name}");
        }
        for (name, value) in [
            ("content-encoding", "Identity"),
            ("content-type", "application/x-www-form-urlencoded"),
            ("content-type", "text"),
        ] {
            assert!(passes(Method::PUT, name, value), "{name}");
        }
        assert!(passes(Method::GET, "content-encoding", "gzip"));
        assert!(!passes(Method::GET, "x-http-method", "DELETE"));
    }

    #[test]
    fn a_leading_byte_order_mark_is_stripped() {
        assert_eq!(without_mark(b"\xef\xbb\xbf{}"), b"{}");
        assert_eq!(without_mark(b"{}"), b"{}");
    }
}

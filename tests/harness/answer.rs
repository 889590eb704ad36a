//! A node's response to one request.

use std::fmt;

use bytes::Bytes;
use reqwest::header::{CONTENT_TYPE, HeaderMap, LOCATION};
use serde::de::DeserializeOwned;

use crate::views::Problem;

/// Bytes of the body that a failed assertion prints.
const SHOWN_BYTES: usize = 600;

/// Text that must not appear in a response: it reveals the implementation.
const LEAKS: [&str; 4] = ["panicked at", "stack backtrace", "RUST_BACKTRACE", ".rs:"];

/// Status, headers and body of one response, and the request that it answers.
#[derive(Debug, Clone)]
pub struct Answer {
    /// Method and URL, for messages.
    pub request: String,
    /// The HTTP status.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

impl Answer {
    /// Returns the answer if it has this status.
    ///
    /// # Panics
    ///
    /// If the status differs.
    #[track_caller]
    pub fn expect(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{self}");
        self
    }

    /// Whether the answer has this status. For [`crate::wait::until`].
    ///
    /// # Errors
    ///
    /// The answer as text.
    pub fn has_status(&self, status: u16) -> Result<(), String> {
        crate::wait::check(self.status == status, || self.to_string())
    }

    /// Whether the body contains this text. For [`crate::wait::until`].
    ///
    /// # Errors
    ///
    /// The answer as text.
    pub fn has_text(&self, text: &str) -> Result<(), String> {
        crate::wait::check(self.text().contains(text), || self.to_string())
    }

    /// The id of the module in the answer to an upload. Panics if there is none.
    #[track_caller]
    pub fn module(&self) -> String {
        let uploaded: serde_json::Value = self.json();
        let module = uploaded["module"].as_str();
        module.unwrap_or_else(|| panic!("{self}")).to_owned()
    }

    /// The body as text.
    ///
    /// # Panics
    ///
    /// If it is not UTF-8.
    #[track_caller]
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap_or_else(|error| panic!("{error}: {self}"))
    }

    /// Parses the body as JSON.
    ///
    /// # Panics
    ///
    /// If the body does not match `T`, or the content type is not JSON.
    #[track_caller]
    pub fn json<T: DeserializeOwned>(&self) -> T {
        assert!(
            self.content_type().starts_with("application/json"),
            "{self}"
        );
        self.parse()
    }

    /// The value of a header, empty if it is missing.
    pub fn header(&self, name: impl reqwest::header::AsHeaderName) -> &str {
        self.headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    }

    /// The target of a redirect.
    ///
    /// # Panics
    ///
    /// If the status is not 307, or there is no target.
    #[track_caller]
    pub fn location(&self) -> &str {
        assert_eq!(self.status, 307, "{self}");
        let target = self.header(LOCATION);
        assert!(!target.is_empty(), "a redirect without a target: {self}");
        target
    }

    /// Parses an error body and checks the rules for all errors: the status, which the body
    /// repeats, the content type, no empty text, and no details of the implementation.
    ///
    /// # Panics
    ///
    /// If one of these is violated.
    #[track_caller]
    pub fn problem(&self, status: u16) -> Problem {
        assert_eq!(self.status, status, "{self}");
        assert!(
            self.content_type().starts_with("application/problem+json"),
            "{self}"
        );
        let problem: Problem = self.parse();
        assert_eq!(problem.status, status, "{self}");
        for text in [
            &problem.kind,
            &problem.title,
            &problem.detail,
            &problem.code,
        ] {
            assert!(!text.trim().is_empty(), "an empty field: {self}");
        }
        for leak in LEAKS {
            assert!(!self.text().contains(leak), "'{leak}' leaked out: {self}");
        }
        problem
    }

    fn content_type(&self) -> &str {
        self.header(CONTENT_TYPE)
    }

    /// The body as JSON of any content type.
    #[track_caller]
    pub fn parse<T: DeserializeOwned>(&self) -> T {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self}"))
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = &self.body[..self.body.len().min(SHOWN_BYTES)];
        write!(
            f,
            "{} answered {} {:?}, {} bytes: {}",
            self.request,
            self.status,
            self.content_type(),
            self.body.len(),
            String::from_utf8_lossy(shown)
        )
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn answer(status: u16, content_type: &'static str, body: &'static str) -> Answer {
        let mut headers = HeaderMap::new();
        headers.insert(
            CONTENT_TYPE,
            reqwest::header::HeaderValue::from_static(content_type),
        );
        Answer {
            request: "GET /".to_owned(),
            status,
            headers,
            body: Bytes::from_static(body.as_bytes()),
        }
    }

    const FULL: &str = r#"{"type":"about:blank","title":"Full","status":507,"detail":"no room",
        "code":"full","retryable":false}"#;

    #[test]
    fn a_valid_problem_json_response_is_parsed() {
        let problem = answer(507, "application/problem+json", FULL).problem(507);
        assert_eq!((problem.code.as_str(), problem.outcome), ("full", None));
    }

    #[test]
    #[should_panic(expected = "application/json")]
    fn a_problem_response_with_the_wrong_content_type_fails_the_check() {
        answer(507, "application/json", FULL).problem(507);
    }

    #[test]
    #[should_panic(expected = "leaked out")]
    fn a_problem_response_that_leaks_a_source_location_fails_the_check() {
        let leak = r#"{"type":"t","title":"t","status":500,"detail":"at src/api/keys.rs:7",
            "code":"c","retryable":false}"#;
        answer(500, "application/problem+json", leak).problem(500);
    }

    #[test]
    #[should_panic(expected = "an empty field")]
    fn a_problem_response_with_an_empty_code_fails_the_check() {
        let empty =
            r#"{"type":"t","title":"t","status":500,"detail":"d","code":"","retryable":false}"#;
        answer(500, "application/problem+json", empty).problem(500);
    }
}

//! Errors as RFC 9457 problem documents.

use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use rkv_api::problem::{Problem as Document, Remedy};
use serde_json::{Value, json};

use rkv_types::{Failure, NodeInfo};

/// The `Retry-After` of retryable errors that name no other, in seconds.
const RETRY_AFTER: u64 = 1;

/// An error response. It is stored in the response's extensions until the middleware calls [`Problem::write`].
#[derive(Debug, Clone)]
pub(crate) struct Problem(Box<Document>);

impl Problem {
    pub(crate) fn new(
        status: StatusCode,
        code: &'static str,
        title: &'static str,
        detail: impl Into<String>,
    ) -> Self {
        Self(Box::new(Document {
            r#type: format!("urn:rkv:problem:{code}"),
            title: title.into(),
            status: status.as_u16(),
            detail: detail.into(),
            code: code.into(),
            ..Document::default()
        }))
    }

    /// What happened, in a sentence.
    pub(crate) fn detail(&self) -> &str {
        &self.0.detail
    }

    pub(crate) fn status(&self) -> u16 {
        self.0.status
    }

    pub(crate) fn is_retryable(&self) -> bool {
        self.0.retryable
    }

    /// Whether the write may or may not be applied.
    pub(crate) fn is_unknown(&self) -> bool {
        self.0.outcome.as_deref() == Some("unknown")
    }

    pub(crate) fn bad_request(detail: impl Into<String>) -> Self {
        let status = StatusCode::BAD_REQUEST;
        Self::new(status, "bad_request", "Bad request", detail).not_applied()
    }

    pub(crate) fn precondition_failed(detail: impl Into<String>) -> Self {
        let (status, title) = (
            StatusCode::PRECONDITION_FAILED,
            "The precondition does not hold",
        );
        Self::new(status, "precondition_failed", title, detail).not_applied()
    }

    pub(crate) fn too_large(what: &str, limit: usize) -> Self {
        let detail = format!("{what} is larger than the limit of {limit} bytes");
        Self::above_limit(detail, limit)
    }

    pub(crate) fn above_limit(detail: String, limit: usize) -> Self {
        let status = StatusCode::PAYLOAD_TOO_LARGE;
        Self::new(status, "too_large", "Too large", detail)
            .limit(limit as u64)
            .not_applied()
    }

    pub(crate) fn slow_body(detail: impl Into<String>) -> Self {
        let status = StatusCode::REQUEST_TIMEOUT;
        Self::new(status, "slow_body", "The body came too slowly", detail)
            .retryable()
            .not_applied()
    }

    pub(crate) fn too_many_bodies(limit: usize) -> Self {
        let detail = format!(
            "the bodies of all requests in flight exceed {} MiB",
            limit >> 20
        );
        Self::overloaded(detail, limit).not_applied()
    }

    pub(crate) fn overloaded(detail: impl Into<String>, limit: usize) -> Self {
        Self::busy(detail).limit(limit as u64)
    }

    /// Like [`Self::overloaded`], where no count is the limit.
    pub(crate) fn busy(detail: impl Into<String>) -> Self {
        let status = StatusCode::TOO_MANY_REQUESTS;
        Self::new(status, "overloaded", "Too much in flight", detail).retryable()
    }

    /// A limit for each caller refuses the request for the time `wait`.
    pub(crate) fn rate_limited(reason: &str, wait: Duration) -> Self {
        let seconds = (wait.as_secs_f64().ceil() as u64).max(RETRY_AFTER);
        let detail = format!("{reason}: try again in {seconds} s");
        let status = StatusCode::TOO_MANY_REQUESTS;
        let mut problem = Self::new(status, "rate_limited", "Too many requests", detail);
        problem.0.retry_after = Some(seconds);
        problem.retryable().not_applied()
    }

    pub(crate) fn not_leader(leader: NodeInfo, detail: String) -> Self {
        let (status, title) = (StatusCode::TEMPORARY_REDIRECT, "This node does not lead");
        let mut problem = Self::new(status, "not_leader", title, detail);
        problem.0.leader = Some(leader.http_addr);
        problem.retryable().not_applied()
    }

    pub(crate) fn unavailable(code: &'static str, title: &'static str, detail: String) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, code, title, detail).retryable()
    }

    /// Appends advice to the detail.
    pub(crate) fn advise(mut self, advice: &str) -> Self {
        self.0.detail = format!("{}: {advice}", self.0.detail);
        self
    }

    pub(crate) fn retryable(mut self) -> Self {
        self.0.retryable = true;
        self
    }

    /// The write had no effect.
    pub(crate) fn not_applied(mut self) -> Self {
        self.0.outcome = Some("not_applied".into());
        self
    }

    /// The write may or may not be applied.
    pub(crate) fn outcome_unknown(mut self) -> Self {
        self.0.outcome = Some("unknown".into());
        self
    }

    /// The write was applied.
    pub(crate) fn applied(mut self) -> Self {
        self.0.outcome = Some("applied".into());
        self
    }

    pub(crate) fn revision(mut self, revision: i64) -> Self {
        self.0.revision = Some(revision);
        self
    }

    pub(crate) fn index(mut self, index: Option<u64>) -> Self {
        self.0.index = index;
        self
    }

    pub(crate) fn limit(mut self, limit: u64) -> Self {
        self.0.limit = Some(limit);
        self
    }

    pub(crate) fn failure(mut self, Failure { code, message }: Failure) -> Self {
        self.0.failure = Some(rkv_api::problem::Failure { code, message });
        self
    }

    pub(crate) fn dry_run(mut self, report: Value) -> Self {
        self.0.dry_run = Some(report);
        self
    }

    pub(crate) fn remedy(mut self, remedy: Option<Remedy>) -> Self {
        self.0.remedy = remedy;
        self
    }

    /// Adds a remedy, and makes it the detail.
    pub(crate) fn explain(mut self, remedy: Option<Remedy>) -> Self {
        if let Some(remedy) = &remedy {
            self.0.detail = remedy.detail();
        }
        self.remedy(remedy)
    }

    /// Moves the data in the refusal of a service from its message to `data`.
    pub(crate) fn of_service(mut self) -> Self {
        let document = &mut *self.0;
        if let Some(failure) = &mut document.failure
            && failure.code >= rkv_schema::FIRST_OWN_CODE
            && let Some((text, data)) = rkv_schema::refusal_data(&failure.message)
        {
            let text = text.to_owned();
            document.detail = document.detail.replacen(&failure.message, &text, 1);
            (failure.message, document.data) = (text, Some(data));
        }
        self
    }

    /// What an end user or a visitor may see: the author's refusals, and what is wrong with its own request. Other
    /// details go to the node's log, under `request_id`.
    pub(crate) fn masked(mut self, request_id: &str) -> Self {
        let document = &mut *self.0;
        (document.remedy, document.request_id) = (None, Some(request_id.to_owned()));
        document.index = None;
        let is_shown = match &document.failure {
            Some(failure) => failure.code >= rkv_schema::FIRST_OWN_CODE,
            None if matches!(&*document.code, "too_large_to_watch" | "batch_ended") => true,
            None => matches!(document.status, 400 | 401 | 403 | 408 | 413 | 415 | 429),
        };
        if document.code == "unauthenticated" {
            let detail =
                "sign in and send the token. A function without `allow` stays closed even then";
            detail.clone_into(&mut document.detail);
        }
        if is_shown {
            return self;
        }
        let (code, detail) = (&*document.code, &document.detail);
        tracing::info!(
            request_id,
            code,
            ?detail,
            "a call of an end user or a visitor failed"
        );
        if document.leader.is_some() {
            // A browser would not repeat its token to another node.
            let problem = Self::unavailable("no_leader", "No leader", "try again".to_owned());
            return problem.not_applied();
        }
        document.detail = format!(
            "{}. The node's log has the details under this request id",
            document.title
        );
        if let Some(failure) = &mut document.failure {
            let text = match failure.code {
                rkv_schema::MALFORMED => "the arguments do not fit the function",
                rkv_schema::EXCEPTION => "the function has failed",
                rkv_schema::FORBIDDEN => "the function does not allow this caller",
                rkv_schema::DUPLICATE => "such a row exists already",
                rkv_schema::NOT_FOUND => "a row that the call needs does not exist",
                rkv_schema::TOO_LONG => "a value is too long",
                rkv_schema::BUILDING => "an index is being built: try again later",
                _ => "the service has refused the call",
            };
            text.clone_into(&mut failure.message);
            if failure.code == rkv_schema::FORBIDDEN {
                let status = StatusCode::FORBIDDEN;
                let problem = Self::new(status, "permission_denied", "Permission denied", text);
                return problem.not_applied();
            }
        }
        self
    }

    /// The module's `code` and `message`, with `data` and `request_id` if there are any.
    pub(crate) fn refusal(&self) -> Value {
        let mut refusal = json!(self.0.failure);
        if let Some(data) = &self.0.data {
            refusal["data"] = data.clone();
        }
        if let Some(id) = &self.0.request_id {
            refusal["request_id"] = json!(id);
        }
        refusal
    }

    /// The body that a response would have.
    pub(crate) fn document(self, request_id: &str) -> Value {
        json!(self.into_document(request_id))
    }

    /// The document of one call of a batch.
    pub(crate) fn into_document(mut self, request_id: &str) -> Box<Document> {
        self.0.request_id = Some(request_id.to_owned());
        self.0
    }

    /// Writes the document into the response to a request for `uri`. If it names a leader, the response
    /// redirects to the same path there.
    pub(crate) fn write(mut self, response: &mut Response, uri: &Uri, request_id: &str) {
        if let Ok(status) = StatusCode::from_u16(self.0.status) {
            *response.status_mut() = status;
        }
        let headers = response.headers_mut();
        if let Some(leader) = &self.0.leader {
            let target = uri.path_and_query().map_or("/", |target| target.as_str());
            if let Ok(location) = HeaderValue::try_from(format!("http://{leader}{target}")) {
                headers.insert(header::LOCATION, location);
            }
        } else if self.0.retryable {
            let seconds = self.0.retry_after.unwrap_or(RETRY_AFTER);
            headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        let content_type = HeaderValue::from_static("application/problem+json");
        headers.insert(header::CONTENT_TYPE, content_type);
        self.0.request_id = Some(request_id.to_owned());
        // Serializing strings and numbers cannot fail.
        *response.body_mut() = Body::from(serde_json::to_vec(&self.0).unwrap_or_default());
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.0.status);
        let mut response = status
            .unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
            .into_response();
        response.extensions_mut().insert(self);
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(code: u32, message: &str) -> Value {
        let (status, message) = (StatusCode::UNPROCESSABLE_ENTITY, message.to_owned());
        let problem = Problem::new(status, "refused", "Refused", message.clone());
        let problem = problem.failure(Failure { code, message });
        json!(problem.of_service().masked("id-1").0)
    }

    #[test]
    fn end_users_see_application_errors_but_internal_error_details_are_masked() {
        let own = shown(10, "taken\u{1e}{\"seat\":7}");
        assert_eq!(own["detail"], "taken");
        assert_eq!(own["failure"]["message"], "taken");
        assert_eq!(own["data"], json!({ "seat": 7 }));
        for code in 0..10 {
            let masked = shown(code, "secret\u{1e}\"secret\"");
            assert!(!masked.to_string().contains("secret"), "{masked}");
            assert_eq!(masked["status"], if code == 5 { 403 } else { 422 });
        }
        let missing = shown(rkv_schema::NOT_FOUND, "no row of notes has the key 7");
        assert_eq!(
            missing["failure"]["message"],
            "a row that the call needs does not exist"
        );
        let inner = Problem::unavailable("quarantined", "Quarantined", "secret".to_owned());
        assert!(!inner.masked("id-1").detail().contains("secret"));
    }

    #[test]
    fn the_masked_error_for_an_unsent_command_tells_the_caller_to_resend() {
        let ended = Problem::from(rkv_raft::ProposeError::Unsent).masked("id-1");
        assert!(ended.detail().contains("send the command again"));
    }
}

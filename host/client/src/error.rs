//! Errors of requests.

use serde::Deserialize;
use serde_json::Value;

/// The error code for a retried write that was applied earlier, and whose response the cluster no longer has.
pub(crate) const ALREADY_APPLIED: &str = "already_applied";

/// The reason with which [`Error::Unknown`] reports [`ALREADY_APPLIED`]. A new variant would break callers' exhaustive
/// matches, and `Refused` would make callers write again.
pub(crate) const RESPONSE_GONE: &str = "its response is no longer kept";

/// Why a request failed. The variants differ in what the caller can do next.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The address of a node is malformed.
    #[error("{0} is not HOST:PORT or, for TLS, https://HOST:PORT")]
    Address(String),
    /// The CA certificates cannot be used.
    #[error("cannot use the CA certificates: {0}")]
    Ca(String),
    /// The certificate of the client cannot be used.
    #[error("cannot use the client certificate and its key: {0}")]
    Certificate(String),
    /// The method or the path given to [`Client::api`](crate::Client::api) is malformed.
    #[error(
        "invalid HTTP request: expected a valid method, and a percent-encoded path that begins with /: {0}"
    )]
    Request(String),
    /// The client has no addresses.
    #[error("no address of a node is known: give the client at least one address as HOST:PORT")]
    NoNodes,
    /// The cluster refused the request and would refuse it again. No earlier attempt of it has had an effect.
    #[error("{node} refused the request: {}", .problem.detail)]
    Refused {
        /// Address of the node.
        node: String,
        /// The details of the refusal.
        problem: Box<Problem>,
    },
    /// The request had no effect. It may succeed later.
    #[error("{node} is not available: {reason}")]
    Unavailable {
        /// Address of the node.
        node: String,
        /// Why the node is not available.
        reason: String,
    },
    /// The write may have taken effect, or may still take effect. It certainly has if [`is_applied`](Self::is_applied)
    /// returns `true`.
    #[error("{node} {}: {reason}", what_is_known(.reason))]
    Unknown {
        /// Address of the node.
        node: String,
        /// Why there was no confirmation.
        reason: String,
    },
    /// The node answered a health check and did not pass it.
    #[error("{node} is not healthy: {reason}")]
    Unhealthy {
        /// Address of the node.
        node: String,
        /// The checks that failed.
        reason: String,
    },
    /// The answer is not what this version of the client expects.
    #[error("{node} answered in a way that this client does not understand: {reason}")]
    Answer {
        /// Address of the node.
        node: String,
        /// What is wrong with it.
        reason: String,
    },
}

/// A refusal by the cluster. Match on `code`, which is stable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Problem {
    /// The HTTP status.
    pub status: u16,
    /// The name of the kind of problem, such as `precondition_failed`.
    pub code: String,
    /// What happened, in a sentence.
    pub detail: String,
    /// Whether the same request can succeed later, without the risk of taking effect twice.
    pub retryable: bool,
    /// For a write: `not_applied`, `applied` or `unknown`.
    pub outcome: Option<String>,
    /// After a failed precondition: the present revision of the key, 0 if it does not exist.
    pub revision: Option<i64>,
    /// The module's own reason, if the module refused the request.
    pub failure: Option<Failure>,
}

/// A refusal by the module.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct Failure {
    /// An error code that the module defines.
    pub code: u32,
    /// A human-readable message. If the refusal has [data](Self::data), U+001E and its JSON follow the
    /// [text](Self::text), as the module has written them.
    pub message: String,
}

/// JSON never has this character. A field for the data would break callers that construct or destructure a [`Failure`].
const SEPARATOR: char = '\u{1e}';

/// The data of a refusal, which a node sends apart from its message.
#[derive(Deserialize)]
pub(crate) struct RefusalData {
    pub(crate) data: Option<Value>,
}

impl Failure {
    /// The message without the data.
    pub fn text(&self) -> &str {
        self.parts().map_or(self.message.as_str(), |it| it.0)
    }

    /// The data that a service has added to its refusal.
    pub fn data(&self) -> Option<Value> {
        self.parts().map(|it| it.1)
    }

    fn parts(&self) -> Option<(&str, Value)> {
        let (text, json) = self.message.rsplit_once(SEPARATOR)?;
        Some((text, serde_json::from_str(json).ok()?))
    }

    pub(crate) fn with_data(mut self, data: Option<Value>) -> Self {
        if let Some(data) = data {
            self.message += &format!("{SEPARATOR}{data}");
        }
        self
    }
}

fn what_is_known(reason: &str) -> &'static str {
    match reason {
        RESPONSE_GONE => "has applied the request",
        _ => "did not confirm the request, which may have taken effect",
    }
}

impl Error {
    /// Whether the write was applied exactly once, and only its response is lost. Do not send the write again. Its
    /// result is unknown, such as whether the conditions of a transaction held.
    pub fn is_applied(&self) -> bool {
        matches!(self, Self::Unknown { reason, .. } if reason == RESPONSE_GONE)
    }

    /// The data that a service has added to its refusal.
    pub fn data(&self) -> Option<Value> {
        match self {
            Self::Refused { problem, .. } => problem.failure.as_ref()?.data(),
            _ => None,
        }
    }

    /// The code of a refusal, such as `no_such_key`.
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Refused { problem, .. } => Some(&problem.code),
            _ => self.is_applied().then_some(ALREADY_APPLIED),
        }
    }
}

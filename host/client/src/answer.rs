//! A node's response, and the timeouts for reading it.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, StatusCode, Uri, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::de::DeserializeOwned;

use crate::Error;
use crate::error::{Problem, RefusalData};
use crate::transport::Node;

/// The timeouts of one attempt.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limit {
    /// How long the node may send nothing.
    pub(crate) silence: Duration,
    /// When the answer has to be complete.
    pub(crate) end: Instant,
}

impl Limit {
    pub(crate) fn of(time: Duration) -> Self {
        Self {
            silence: time,
            end: Instant::now() + time,
        }
    }

    /// Shortens the timeouts for one part of the attempt.
    pub(crate) fn at_most(self, time: Duration) -> Self {
        Self::of(self.next().min(time))
    }

    /// Whether an attempt with the limit `other` can run with this one instead.
    pub(crate) fn is_near(self, other: Self) -> bool {
        let slack = self.silence.min(other.silence) / 16;
        let apart = self.end.max(other.end) - self.end.min(other.end);
        apart <= slack && self.silence.abs_diff(other.silence) <= slack
    }

    /// The timeout for the next read.
    pub(crate) fn next(self) -> Duration {
        let left = self.end.saturating_duration_since(Instant::now());
        self.silence.min(left)
    }
}

/// The error message for a timeout of this length.
pub(crate) fn nothing_within(time: Duration) -> String {
    let step_ms = if time.as_secs() == 0 { 10 } else { 100 };
    let ms = (time.as_millis() + step_ms / 2) / step_ms * step_ms;
    let rounded = u64::try_from(ms).map_or(time, Duration::from_millis);
    format!("nothing within {rounded:?}")
}

/// Reads JSON that a node has sent.
pub(crate) fn parse<T: DeserializeOwned>(node: &Node, json: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(json).map_err(|error| Error::Answer {
        node: node.to_string(),
        reason: error.to_string(),
    })
}

/// A complete response, or the beginning of a streamed one.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) node: Node,
    /// The local address of the connection, which identifies the connection.
    pub(crate) connection: Option<SocketAddr>,
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    /// Empty for a stream.
    pub(crate) body: Bytes,
    /// `None` for a call of a batch.
    pub(crate) rest: Option<Incoming>,
}

impl Answer {
    /// The next piece of a stream. `None` at its end.
    ///
    /// # Errors
    /// The reason why the stream was interrupted.
    pub(crate) async fn piece(&mut self, within: Duration) -> Result<Option<Bytes>, String> {
        let Some(rest) = &mut self.rest else {
            return Ok(None);
        };
        match tokio::time::timeout(within, rest.frame()).await {
            Ok(Some(Ok(frame))) => Ok(Some(frame.into_data().unwrap_or_default())),
            Ok(Some(Err(error))) => Err(error.to_string()),
            Ok(None) => Ok(None),
            Err(_) => Err("the rest has not come in time".to_owned()),
        }
    }

    /// Reads the body.
    ///
    /// # Errors
    /// As [`piece`](Self::piece).
    pub(crate) async fn complete(&mut self, limit: Limit) -> Result<(), String> {
        let mut body = Vec::new();
        while let Some(piece) = self.piece(limit.next()).await? {
            body.extend_from_slice(&piece);
            if limit.next().is_zero() {
                return Err("it is not complete in time".to_owned());
            }
        }
        self.body = body.into();
        Ok(())
    }

    /// The error for a stream that has ended too early.
    pub(crate) fn broken(&self, what: &str, reason: &str) -> Error {
        Error::Unavailable {
            node: self.node.to_string(),
            reason: format!("{what} breaks off: {reason}"),
        }
    }

    /// Reads the body, or a part of the stream, as JSON.
    pub(crate) fn parse<T: DeserializeOwned>(&self, json: &[u8]) -> Result<T, Error> {
        parse(&self.node, json)
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        self.parse(&self.body)
    }

    /// The node that the answer redirects to.
    pub(crate) fn redirect(&self) -> Option<Node> {
        let location = self.headers.get(header::LOCATION)?.to_str().ok()?;
        let uri: Uri = location.parse().ok()?;
        self.node.peer(uri.authority()?.as_str())
    }

    /// The node's problem document. `None` if the response came from something else, such as a proxy.
    pub(crate) fn problem(&self) -> Option<Problem> {
        let content_type = self.headers.get(header::CONTENT_TYPE)?.as_bytes();
        let is_problem = content_type.starts_with(b"application/problem+json");
        let mut problem: Problem = self.json().ok().filter(|_| is_problem)?;
        let RefusalData { data } = self.json().ok()?;
        if let Some(data) = &data {
            problem.detail += &format!(" (data: {data})");
        }
        problem.failure = problem.failure.map(|failure| failure.with_data(data));
        Some(problem)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_in_timeout_messages_are_rounded() {
        for (micros, text) in [(14_999_999, "15s"), (3_749_000, "3.7s"), (499_900, "500ms")] {
            let said = nothing_within(Duration::from_micros(micros));
            assert_eq!(said, format!("nothing within {text}"));
        }
    }
}

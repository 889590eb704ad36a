//! The JSON messages of the socket.

use rkv_types::clock;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::machines::MAX_LIVE_ARGUMENTS_BYTES;
use crate::request::Problem;

pub(super) const MAX_MESSAGE_BYTES: usize = 2 * MAX_LIVE_ARGUMENTS_BYTES;

pub(super) const PING: &str = r#"{"type":"ping"}"#;

/// A message of the client. It is no enum, because serde could not keep the text of `args` in one.
#[derive(Deserialize)]
pub(super) struct Message {
    pub(super) r#type: String,
    pub(super) token: Option<String>,
    #[serde(rename = "as")]
    pub(super) subject: Option<String>,
    pub(super) id: Option<u64>,
    pub(super) query: Option<String>,
    pub(super) args: Option<Box<RawValue>>,
}

/// `expires_ms` is the end of the token, in ms since 1970.
pub(super) fn ready(expires_ms: Option<u64>) -> String {
    let left_ms = expires_ms.map(|end_ms| end_ms.saturating_sub(clock::now_ms()));
    json!({ "type": "ready", "expires_in_ms": left_ms }).to_string()
}

pub(super) fn result(id: u64, index: u64, json: &[u8]) -> String {
    let value = String::from_utf8_lossy(json);
    format!(r#"{{"type":"result","id":{id},"index":{index},"value":{value}}}"#)
}

/// Only a refusal of the query has an `index`, and leaves its subscription open.
pub(super) fn error(
    id: Option<u64>,
    problem: Problem,
    index: Option<u64>,
    request_id: &str,
) -> String {
    let mut error: Value = json!({
        "type": "error", "id": id, "status": problem.status(), "ends": index.is_none(),
    });
    error["problem"] = problem.document(request_id);
    if let Some(index) = index {
        error["index"] = index.into();
    }
    error.to_string()
}

pub(super) fn malformed(reason: &str) -> Problem {
    Problem::bad_request(format!(
        "a message is `auth`, `subscribe` or `unsubscribe`, in at most {MAX_MESSAGE_BYTES} bytes of JSON: {reason:.200}"
    ))
}

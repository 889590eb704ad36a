//! One batch to one node. Each call gets the response that it would have had alone.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use rkv_api::batch::{BatchResults, CallResult, MAX_CALLS, MessageResult};
use rkv_api::text::{decode, encode_printable};
use serde_json::json;
use serde_json::value::RawValue;

use crate::Client;
use crate::answer::{Answer, Limit};
use crate::failure::Failed;
use crate::keys::{encoded, to_json};
use crate::machines::MAIN;
use crate::transport::{Call, Node, Silence};

/// The most bytes of the calls in a batch. With their encoding, they stay below 1 MiB, a common limit of proxies.
const MAX_BYTES: usize = 384 << 10;

/// A larger call gains nothing from a batch, and would delay the others.
const MAX_CALL_BYTES: usize = 64 << 10;

/// The outcome of one attempt of a call.
pub(super) type Sent = Result<Answer, Silence>;

/// The kinds of call that a batch can carry.
#[derive(Debug, Clone)]
pub(crate) enum Form {
    Command(String),
    Query(String),
    RawCommand,
    RawQuery,
    Txn,
    Get(String),
}

impl Form {
    pub(super) fn is_query(&self) -> bool {
        matches!(self, Self::Query(_) | Self::RawQuery | Self::Get(_))
    }
}

/// A call as a part of a batch.
#[derive(Debug)]
pub(crate) struct Entry {
    /// `None` for the main one.
    machine: Option<Arc<str>>,
    form: Form,
    body: Bytes,
    idempotency_key: Option<String>,
}

impl Entry {
    fn size(&self) -> usize {
        match &self.form {
            Form::Command(name) | Form::Query(name) | Form::Get(name) => {
                name.len() + self.body.len()
            }
            Form::RawCommand | Form::RawQuery | Form::Txn => self.body.len(),
        }
    }

    /// The JSON of a `BatchCall`. That type would need the body parsed, only to write it again.
    fn json(&self) -> String {
        let body = || String::from_utf8_lossy(&self.body);
        let fields = match &self.form {
            Form::Command(name) | Form::Query(name) => {
                format!(r#""function":{},"arguments":{}"#, json!(name), body())
            }
            Form::RawCommand | Form::RawQuery => match encode_printable(&self.body) {
                (Some(text), _) => format!(r#""text":{}"#, json!(text)),
                (None, base64) => format!(r#""base64":{}"#, json!(base64)),
            },
            Form::Txn => format!(r#""txn":{}"#, body()),
            Form::Get(key) => format!(r#""get":{{"key":{}}}"#, json!(key)),
        };
        match &self.idempotency_key {
            Some(key) => format!(r#"{{{fields},"idempotency_key":"{key}"}}"#),
            None => format!("{{{fields}}}"),
        }
    }

    /// `None` if the call must be sent again in a request of its own.
    fn outcome(&self, node: &Node, CallResult { result, error }: CallResult) -> Option<Sent> {
        let answer = |status, headers, body: Vec<u8>| Answer {
            node: node.clone(),
            connection: None,
            status,
            headers,
            body: body.into(),
            rest: None,
        };
        let json = result.as_deref().map_or("null", RawValue::get);
        let body = match (error, &self.form) {
            // Alone, a get reads by prefix, and so accepts keys that cannot exist.
            (Some(problem), Form::Get(_)) if !problem.retryable => return None,
            (Some(problem), _) => {
                let status = StatusCode::from_u16(problem.status).ok();
                let status = status.filter(|status| status.as_u16() >= 400);
                let status = status.unwrap_or(StatusCode::BAD_GATEWAY);
                let kind = HeaderValue::from_static("application/problem+json");
                let headers = HeaderMap::from_iter([(header::CONTENT_TYPE, kind)]);
                return Some(Ok(answer(status, headers, to_json(&problem))));
            }
            (None, Form::RawCommand | Form::RawQuery) => match serde_json::from_str(json) {
                Ok(MessageResult { text, base64 }) => decode(text, base64),
                Err(error) => return Some(Err(not_understood(error))),
            },
            (None, _) => json.into(),
        };
        Some(Ok(answer(StatusCode::OK, HeaderMap::new(), body)))
    }
}

fn not_understood(reason: impl std::fmt::Display) -> Silence {
    let reason = format!("the answer to a batch is not understood: {reason}");
    Silence::new(false, reason)
}

/// Decides which further calls a batch can take.
#[derive(Debug)]
pub(super) struct Room {
    machine: Option<Arc<str>>,
    is_for_queries: bool,
    calls: usize,
    bytes: usize,
}

impl Room {
    /// An empty batch for calls such as `entry`.
    pub(super) fn of(entry: &Entry) -> Self {
        Self {
            machine: entry.machine.clone(),
            is_for_queries: entry.form.is_query(),
            calls: MAX_CALLS,
            bytes: MAX_BYTES,
        }
    }

    /// Returns whether `entry` fits, and if so counts it.
    pub(super) fn take(&mut self, entry: &Entry) -> bool {
        let is_alike =
            self.machine == entry.machine && self.is_for_queries == entry.form.is_query();
        let fits = is_alike && self.calls > 0 && self.bytes >= entry.size();
        if fits {
            self.calls -= 1;
            self.bytes -= entry.size();
        }
        fits
    }
}

impl Client {
    /// Lets `call` be sent in a batch, unless it is too large, or its arguments would break the batch's JSON.
    pub(crate) fn batchable(&self, call: Call, form: Form) -> Call {
        let is_of_store = matches!(form, Form::Txn | Form::Get(_));
        let is_function = matches!(form, Form::Command(_) | Form::Query(_));
        let entry = Entry {
            machine: self.machine.clone().filter(|_| !is_of_store),
            form,
            body: call.body.clone(),
            idempotency_key: call.idempotency_key().map(str::to_owned),
        };
        let is_object = || {
            serde_json::from_slice::<&RawValue>(&call.body)
                .is_ok_and(|json| json.get().starts_with('{'))
        };
        let fits = entry.size() <= MAX_CALL_BYTES && (!is_function || is_object());
        Call {
            entry: fits.then(|| Arc::new(entry)),
            ..call
        }
    }

    /// Makes one attempt for each of the calls of one [`Room`]. `None` for a call that had no effect, and must be
    /// sent in a request of its own.
    pub(super) async fn send_batch(
        &self,
        node: &Node,
        entries: &[Arc<Entry>],
        limit: Limit,
    ) -> Vec<Option<Sent>> {
        let mut outcomes = Vec::with_capacity(entries.len());
        while let rest @ [first, ..] = &entries[outcomes.len()..] {
            let mut results = match self.post_batch(node, rest, limit).await {
                Ok(results) => results,
                Err(silence) => {
                    outcomes.resize_with(entries.len(), || silence.clone().map(Err));
                    break;
                }
            };
            // A node leaves out the remaining queries once a batch has had its share of time or bytes.
            let is_left_out =
                |result: &CallResult| result.error.as_ref().is_some_and(|error| error.retryable);
            if first.form.is_query()
                && let Some(answered @ 1..) = results.iter().position(is_left_out)
            {
                results.truncate(answered);
            }
            let results = rest.iter().zip(results);
            outcomes.extend(results.map(|(entry, result)| entry.outcome(node, result)));
        }
        outcomes
    }

    /// Returns one result for each entry. The error is `None` if the batch was refused as a whole.
    async fn post_batch(
        &self,
        node: &Node,
        entries: &[Arc<Entry>],
        limit: Limit,
    ) -> Result<Vec<CallResult>, Option<Silence>> {
        // A node asks for a login by the status of a response, which a batch that is partly open to visitors does not get.
        if self.identity.may_need_login() {
            return Err(None);
        }
        let call = self.for_subject(batch_call(entries, limit));
        let answer = self.send(node, &call, limit).await?;
        if answer.status != StatusCode::OK {
            return Err(match Failed::from(&answer) {
                Failed::Unclear(reason) => Some(Silence::new(false, reason)),
                Failed::Refused(_) | Failed::NotDone(_) => None,
            });
        }
        let checked = self.expect_same_cluster(&answer, limit).await;
        checked.map_err(|reason| Silence::new(false, reason))?;
        let BatchResults { results } =
            serde_json::from_slice(&answer.body).map_err(not_understood)?;
        if results.len() != entries.len() {
            return Err(Some(not_understood("it has another number of results")));
        }
        Ok(results)
    }
}

/// `entries` is not empty.
fn batch_call(entries: &[Arc<Entry>], limit: Limit) -> Call {
    let Entry { machine, form, .. } = &*entries[0];
    let machine = encoded(machine.as_deref().unwrap_or(MAIN));
    let kind = if form.is_query() {
        "queries"
    } else {
        "commands"
    };
    let calls: Vec<String> = entries.iter().map(|entry| entry.json()).collect();
    let body = format!(r#"{{"{kind}":[{}]}}"#, calls.join(","));
    // The node must end a long batch while this attempt still waits, or all its outcomes would be unknown.
    let wait_ms = (limit.next() / 10 * 9).as_millis().max(1);
    Call::post(format!("/machines/{machine}/batch?wait={wait_ms}ms"), body)
}

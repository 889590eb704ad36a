//! Serves streams of server-sent events, and ends them.

use std::sync::Arc;
use std::time::Duration;

use axum::response::sse::{self, Sse};
use axum::response::{IntoResponse, Response};
use futures::Stream;
use rkv_raft::RaftMachine;

use super::Api;
use crate::request::content::UNBUFFERED;
use crate::streams::{End, until};

/// The maximum idle time of a stream. Proxies close connections that are idle for a minute.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// The header with the id of the last event that a reconnecting client saw.
pub(crate) const LAST_EVENT_ID: &str = "last-event-id";

/// Streams events until this node stops, becomes unhealthy, or has had no leader for too long.
pub(crate) fn serve(
    api: &Api,
    machine: &RaftMachine,
    events: impl Stream<Item = Result<sse::Event, axum::Error>> + Send + 'static,
) -> Response {
    serve_with(api, machine, events, |reason| reason)
}

/// Like [`serve`]. `shown` decides what the client sees of the reason why this node is unhealthy.
pub(crate) fn serve_with(
    api: &Api,
    machine: &RaftMachine,
    events: impl Stream<Item = Result<sse::Event, axum::Error>> + Send + 'static,
    shown: impl FnOnce(String) -> String + Send + 'static,
) -> Response {
    let last = move |end| match end {
        End::Stopping => None,
        End::NoLeader => Some(Ok(failed("there is no leader"))),
        End::Unfit(reason) => Some(Ok(failed(&shown(reason)))),
    };
    let end = api
        .streams
        .clone()
        .machine_unavailable(machine.handle.clone(), Arc::clone(&api.admin));
    let events = until(events, end, last);
    ([UNBUFFERED], Sse::new(events)).into_response()
}

/// The final event of a stream, with the reason. It is not named `error`, which browsers use for broken connections.
pub(crate) fn failed(detail: &str) -> sse::Event {
    let event = sse::Event::default().event("failed");
    event.data(serde_json::json!({ "detail": detail }).to_string())
}

//! Sends a live query as server-sent events.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::response::Response;
use axum::response::sse::Event;
use futures::stream::{self, StreamExt};
use rkv_raft::{LiveResult, RaftMachine, ReadError};
use tokio::time::sleep;

use crate::functions::{Call, Mask, Subscription};
use crate::http::common::Api;
use crate::http::common::sse::{KEEP_ALIVE, failed, serve_with};
use crate::http::common::target::Target;
use crate::http::gate::identity::Foreign;
use crate::request::body::Received;
use crate::request::{Problem, RequestId};

/// The shortest time between two events about the changes of a whole service.
const CHANGES_INTERVAL: Duration = Duration::from_millis(100);

/// `/machines/{machine}/changes`.
pub(crate) async fn changes(
    api: Api,
    Target(machine): Target,
    Extension(id): Extension<RequestId>,
) -> Result<Response, Problem> {
    let started = api.functions.watch_changes(api.caller(), &machine);
    stream(&api, &machine, started, Some(CHANGES_INTERVAL), id, None).await
}

/// Streams the results of a query.
pub(crate) async fn query(
    api: &Api,
    (call, arguments): (Call, Received),
    id: RequestId,
    foreign: Option<Foreign>,
) -> Result<Response, Problem> {
    let machine = Arc::clone(&call.machine);
    let started = api.functions.watch(call, arguments);
    stream(api, &machine, started, None, id, foreign).await
}

/// `pause` is the shortest time between two events.
async fn stream(
    api: &Api,
    machine: &RaftMachine,
    started: impl Future<Output = Result<(Subscription, LiveResult), Problem>>,
    pause: Option<Duration>,
    id: RequestId,
    foreign: Option<Foreign>,
) -> Result<Response, Problem> {
    // Before the start, so that no change of rights is missed.
    let rights = api.streams.changes();
    let (live, first) = started.await?;
    let mask = Mask::new(api.caller(), &id.text);
    let first = event(&mask, first);
    let open = (live, rights, mask.clone(), foreign);
    let later = stream::unfold(Some(open), move |open| async move {
        let (mut live, mut rights, mask, foreign) = open?;
        if let Some(pause) = pause {
            sleep(pause).await;
        }
        let keep_alive = || Event::default().comment("");
        let next = tokio::select! {
            result = live.next() => result.map(|result| event(&mask, result)),
            Ok(()) = rights.changed() => live.results.expect_right().map(|()| keep_alive()).map_err(Problem::from),
            () = sleep(KEEP_ALIVE) => live.results.expect_right().map(|()| keep_alive()).map_err(Problem::from),
        };
        let allowed = foreign.as_ref().map_or(Ok(()), Foreign::expect_allowed);
        Some(match allowed.and(next) {
            Ok(event) => (event, Some((live, rights, mask, foreign))),
            Err(problem) => (failed(mask.shown(problem).detail()), None),
        })
    });
    let events = stream::iter([first]).chain(later).map(Ok);
    Ok(serve_with(api, machine, events, move |reason| {
        let problem = Problem::from(ReadError::Quarantined(reason.clone()));
        if mask.hides_details() {
            mask.shown(problem).detail().to_owned()
        } else {
            reason
        }
    }))
}

fn event(mask: &Mask, result: LiveResult) -> Event {
    let (kind, json) = match result.answer {
        // In JSON, a line break can only be white space.
        Ok(json) => (
            "result",
            String::from_utf8_lossy(&json).replace(['\r', '\n'], " "),
        ),
        Err(failure) => {
            let problem = mask.shown(ReadError::Refused(failure).into());
            ("refused", problem.refusal().to_string())
        }
    };
    Event::default()
        .event(kind)
        .id(result.index.to_string())
        .data(json)
}

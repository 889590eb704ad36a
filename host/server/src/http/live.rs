//! Starts live queries, and sends one as server-sent events.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::response::Response;
use axum::response::sse::Event;
use futures::stream::{self, StreamExt};
use rkv_raft::{LiveResult, RaftMachine, ReadError};
use tokio::time::sleep;

use super::Api;
use super::events::{KEEP_ALIVE, expect_fit, failed, serve_with};
use super::identity::Foreign;
use super::machines::Target;
use crate::access::{Caller, Held};
use crate::machines::{Error, Results, Watched};
use crate::request::{Problem, RequestId};

/// The shortest time between two events about the changes of a whole service.
const CHANGES_INTERVAL: Duration = Duration::from_millis(100);

/// `/machines/{machine}/changes`.
pub(super) async fn changes(
    api: Api,
    Target(machine): Target,
    Extension(id): Extension<RequestId>,
) -> Result<Response, Problem> {
    machine.wait_loaded().await?;
    stream(&api, &machine, None, id, None).await
}

/// A live query that has started.
pub(super) struct Subscription {
    pub(super) results: Results,
    _held: Option<Held>,
}

/// Starts a live query, and waits for its first result.
pub(super) async fn subscribe(
    api: &Api,
    caller: &Caller,
    machine: &Arc<RaftMachine>,
    query: Option<Watched>,
) -> Result<(Subscription, LiveResult), Problem> {
    expect_fit(api, machine)?;
    let _held = api.access.limits.hold(caller)?;
    let mut results = api.machines.watch(caller, machine, query).await?;
    let first = results.next().await?;
    // No change of the rows can fix wrong arguments.
    if let Err(failure) = &first.answer
        && failure.code == rkv_schema::MALFORMED
    {
        return Err(ReadError::Refused(failure.clone()).into());
    }
    Ok((Subscription { results, _held }, first))
}

/// Streams the results of a query. Without a query, streams the changes of the service.
pub(super) async fn stream(
    api: &Api,
    machine: &Arc<RaftMachine>,
    query: Option<Watched>,
    id: RequestId,
    foreign: Option<Foreign>,
) -> Result<Response, Problem> {
    let pause = query.is_none().then_some(CHANGES_INTERVAL);
    let rights = api.streams.changes();
    let (live, first) = subscribe(api, api.caller(), machine, query).await?;
    let mask = Mask::new(api.caller(), &id.text);
    let first = mask.event(first);
    let open = (live, rights, mask.clone(), foreign);
    let later = stream::unfold(Some(open), move |open| async move {
        let (mut live, mut rights, mask, foreign) = open?;
        let results = &mut live.results;
        if let Some(pause) = pause {
            sleep(pause).await;
        }
        let keep_alive = || Event::default().comment("");
        let next = tokio::select! {
            result = results.next() => result.map(|it| mask.event(it)),
            Ok(()) = rights.changed() => results.expect_right().map(|()| keep_alive()).map_err(Error::from),
            () = sleep(KEEP_ALIVE) => results.expect_right().map(|()| keep_alive()).map_err(Error::from),
        };
        let allowed = foreign.as_ref().map_or(Ok(()), Foreign::expect_allowed);
        Some(match allowed.and(next.map_err(Problem::from)) {
            Ok(event) => (event, Some((live, rights, mask, foreign))),
            Err(problem) => (failed(mask.shown(problem).detail()), None),
        })
    });
    let events = stream::iter([first]).chain(later).map(Ok);
    Ok(serve_with(api, machine, events, move |reason| {
        let problem = Problem::from(ReadError::Quarantined(reason.clone()));
        match mask.0 {
            Some(_) => mask.shown(problem).detail().to_owned(),
            None => reason,
        }
    }))
}

/// The id of the request, if its caller is an end user or a visitor.
#[derive(Clone)]
pub(super) struct Mask(Option<Arc<str>>);

impl Mask {
    pub(super) fn new(caller: &Caller, request_id: &str) -> Self {
        Self(caller.outsider().map(|_| request_id.into()))
    }

    pub(super) fn shown(&self, problem: Problem) -> Problem {
        match &self.0 {
            Some(request_id) => problem.of_service().masked(request_id),
            None => problem.of_service(),
        }
    }

    fn event(&self, result: LiveResult) -> Event {
        let (kind, json) = match result.answer {
            // In JSON, a line break can only be white space.
            Ok(json) => (
                "result",
                String::from_utf8_lossy(&json).replace(['\r', '\n'], " "),
            ),
            Err(failure) => {
                let problem = self.shown(ReadError::Refused(failure).into());
                ("refused", problem.refusal().to_string())
            }
        };
        Event::default()
            .event(kind)
            .id(result.index.to_string())
            .data(json)
    }
}

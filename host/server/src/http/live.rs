//! Live queries as server-sent events.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use axum::response::sse::Event;
use bytes::Bytes;
use futures::stream::{self, StreamExt};
use rkv_raft::{LiveResult, RaftMachine, ReadError};
use tokio::time::sleep;

use super::Api;
use super::events::{KEEP_ALIVE, expect_fit, failed, serve};
use super::machines::Target;
use crate::machines::Error;
use crate::request::Problem;

/// The shortest time between two events about the changes of a whole service.
const CHANGES_INTERVAL: Duration = Duration::from_millis(100);

/// `/machines/{machine}/changes`.
pub(super) async fn changes(api: Api, Target(machine): Target) -> Result<Response, Problem> {
    machine.wait_loaded().await?;
    stream(&api, &machine, None).await
}

/// Streams the results of the query with this name and message. Without a query, streams the changes of the service.
pub(super) async fn stream(
    api: &Api,
    machine: &Arc<RaftMachine>,
    query: Option<(String, Bytes)>,
) -> Result<Response, Problem> {
    expect_fit(api, machine)?;
    let pause = query.is_none().then_some(CHANGES_INTERVAL);
    let rights = api.streams.changes();
    let mut results = api.machines.watch(api.caller(), machine, query).await?;
    let first = results.next().await?;
    // No change of the rows can fix wrong arguments.
    if let Err(failure) = &first.answer
        && failure.code == rkv_schema::MALFORMED
    {
        return Err(ReadError::Refused(failure.clone()).into());
    }
    let later = stream::unfold(Some((results, rights)), move |open| async move {
        let (mut results, mut rights) = open?;
        if let Some(pause) = pause {
            sleep(pause).await;
        }
        let keep_alive = || Event::default().comment("");
        let next = tokio::select! {
            result = results.next() => result.map(event),
            Ok(()) = rights.changed() => results.expect_right().map(|()| keep_alive()).map_err(Error::from),
            () = sleep(KEEP_ALIVE) => Ok(keep_alive()),
        };
        Some(match next {
            Ok(event) => (event, Some((results, rights))),
            Err(error) => (failed(Problem::from(error).detail()), None),
        })
    });
    Ok(serve(
        api,
        machine,
        stream::iter([event(first)]).chain(later).map(Ok),
    ))
}

fn event(result: LiveResult) -> Event {
    let (kind, json) = match result.answer {
        // In JSON, a line break can only be white space.
        Ok(json) => (
            "result",
            String::from_utf8_lossy(&json).replace(['\r', '\n'], " "),
        ),
        // Serializing a string and a number cannot fail.
        Err(failure) => (
            "refused",
            serde_json::to_string(&failure).unwrap_or_default(),
        ),
    };
    Event::default()
        .event(kind)
        .id(result.index.to_string())
        .data(json)
}

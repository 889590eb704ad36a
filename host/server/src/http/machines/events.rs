//! `/machines/{machine}/events`: the events that commands emit, as server-sent events.

use std::collections::VecDeque;
use std::sync::Arc;

use axum::http::HeaderMap;
use axum::response::{Response, sse};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures::stream;
use rkv_api::text::Key;
use rkv_raft::{EmittedEvent, EventId, EventNews, EventReader, KeyRange};
use serde::Serialize;
use tokio::sync::OwnedSemaphorePermit;

use crate::http::common::Api;
use crate::http::common::parameters::Parameters;
use crate::http::common::sse::{KEEP_ALIVE, LAST_EVENT_ID, failed, serve};
use crate::http::common::target::Target;
use crate::request::Problem;

pub(crate) async fn listen(
    api: Api,
    Target(machine): Target,
    parameters: Parameters,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let range = key_range(&parameters)?;
    let after = starting_point(&parameters, &headers)?;
    api.streams.expect_fit(&api.admin, &machine.handle)?;
    let listening = api.machines.listen(api.caller(), &machine, range, after);
    let (reader, permit, grant) = listening.await?;
    let listener = (Feed::new(reader, permit), grant);
    let events = stream::unfold(Some(listener), async |listener| {
        let (mut feed, grant) = listener?;
        let event = feed.next().await?;
        Some(match grant.expect_valid() {
            Ok(()) => (event, Some((feed, grant))),
            Err(refused) => (Ok(failed(&refused.to_string())), None),
        })
    });
    Ok(serve(&api, &machine, events))
}

/// The keys whose events the client wants.
pub(crate) fn key_range(parameters: &Parameters) -> Result<KeyRange, Problem> {
    match (parameters.bytes("key"), parameters.bytes("prefix")) {
        (Some(key), None) => Ok(KeyRange::key(key)),
        (None, prefix) => Ok(KeyRange::prefix(prefix.unwrap_or_default())),
        (Some(_), Some(_)) => Err(Problem::bad_request("send either key or prefix, not both")),
    }
}

/// The id after which the client wants events. The header takes precedence: a reconnecting browser sends both, and the
/// parameter still has the value from its first request.
pub(crate) fn starting_point(
    parameters: &Parameters,
    headers: &HeaderMap,
) -> Result<Option<EventId>, Problem> {
    let header = headers
        .get(LAST_EVENT_ID)
        .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
        .filter(|id| !id.is_empty());
    let (name, text) = match header {
        Some(id) => ("the header Last-Event-ID", id),
        None => match parameters.text("after")? {
            Some(id) => ("the parameter after", id),
            None => return Ok(None),
        },
    };
    match text.parse() {
        Ok(id) => Ok(Some(id)),
        Err(error) => Err(Problem::bad_request(format!("{name} is `{text}`: {error}"))),
    }
}

/// One client's stream of events.
struct Feed {
    reader: EventReader,
    /// Events to send.
    ready: VecDeque<Arc<EmittedEvent>>,
    /// The last id that was sent, from which the client resumes.
    sent: Option<EventId>,
    _permit: OwnedSemaphorePermit,
}

impl Feed {
    fn new(reader: EventReader, permit: OwnedSemaphorePermit) -> Self {
        Self {
            reader,
            ready: VecDeque::new(),
            sent: None,
            _permit: permit,
        }
    }

    async fn next(&mut self) -> Option<Result<sse::Event, axum::Error>> {
        if self.sent.is_none() {
            // Send the position immediately, so that a client that disconnects before the first event can resume.
            return Some(Ok(self.bookmark()));
        }
        if self.ready.is_empty() {
            match self.reader.next(KEEP_ALIVE).await {
                Some(EventNews::Events(events)) => self.ready = events.into(),
                Some(EventNews::Missed(after)) => {
                    self.sent = Some(after);
                    return Some(Ok(missed(after)));
                }
                None => return Some(Ok(self.bookmark())),
            }
        }
        let event = self.ready.pop_front()?;
        self.sent = Some(event.id);
        Some(message(&event))
    }

    /// Sends the stream's position as an id without data. Clients remember the id but raise no event. Without this, a
    /// client that watches a quiet key would resume from an id that the node has already discarded.
    fn bookmark(&mut self) -> sse::Event {
        let cursor = self.reader.cursor();
        if self.sent == Some(cursor) {
            return sse::Event::default().comment("");
        }
        self.sent = Some(cursor);
        sse::Event::default().id(cursor.to_string())
    }
}

#[derive(Serialize)]
struct Message<'a> {
    #[serde(flatten)]
    key: Key,
    index: u64,
    time_ms: u64,
    #[serde(flatten)]
    data: Data<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Data<'a> {
    Text(&'a str),
    /// For data that is not UTF-8.
    Base64(String),
}

fn message(event: &EmittedEvent) -> Result<sse::Event, axum::Error> {
    let data = match std::str::from_utf8(&event.data) {
        Ok(text) => Data::Text(text),
        Err(_) => Data::Base64(BASE64_STANDARD.encode(&event.data)),
    };
    sse::Event::default()
        .id(event.id.to_string())
        .json_data(Message {
            key: event.key.as_slice().into(),
            index: event.id.index(),
            time_ms: event.time_ms,
            data,
        })
}

/// Reports that events up to `after` were dropped before they were sent.
fn missed(after: EventId) -> sse::Event {
    let event = sse::Event::default().event("missed").id(after.to_string());
    event.data(format!(r#"{{"after":"{after}"}}"#))
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;
    use http_body_util::BodyExt;

    use axum::response::IntoResponse;
    use axum::response::sse::Sse;

    use super::*;

    fn start(query: &str, header: Option<&'static str>) -> Result<Option<String>, Problem> {
        let mut headers = HeaderMap::new();
        if let Some(id) = header {
            headers.insert(LAST_EVENT_ID, HeaderValue::from_static(id));
        }
        let after = starting_point(&Parameters::new(Some(query)), &headers)?;
        Ok(after.map(|id| id.to_string()))
    }

    #[test]
    fn the_last_event_id_header_takes_precedence_over_the_after_parameter() {
        assert_eq!(start("key=a", None).unwrap(), None);
        assert_eq!(start("after=7.1", None).unwrap().unwrap(), "7.1");
        assert_eq!(start("after=7", Some("")).unwrap().unwrap(), "7");
        assert_eq!(start("after=7", Some("9.0")).unwrap().unwrap(), "9.0");
        for bad in [start("after=", None), start("after=7", Some("x"))] {
            assert!(bad.is_err());
        }
    }

    async fn sent(event: sse::Event) -> String {
        let one = stream::iter([Ok::<_, axum::Error>(event)]);
        let body = Sse::new(one).into_response().into_body();
        String::from_utf8(body.collect().await.unwrap().to_bytes().to_vec()).unwrap()
    }

    #[tokio::test]
    async fn event_data_is_text_if_utf8_and_base64_otherwise() {
        let mut event = EmittedEvent {
            id: "12.3".parse().unwrap(),
            time_ms: 5,
            key: b"a \"b\"\n".to_vec(),
            data: b"{\"lock\":1}\n".to_vec(),
        };
        let text = sent(message(&event).unwrap()).await;
        let json = r#"{"key":"a \"b\"\n","index":12,"time_ms":5,"text":"{\"lock\":1}\n"}"#;
        assert_eq!(text, format!("id: 12.3\ndata: {json}\n\n"));

        event.data = vec![0xff, 0];
        let bytes = sent(message(&event).unwrap()).await;
        assert!(bytes.ends_with("\"base64\":\"/wA=\"}\n\n"), "{bytes}");
    }

    #[tokio::test]
    async fn a_gap_in_the_event_stream_sends_an_event_named_missed_with_the_id_to_resume_from() {
        let text = sent(missed("12.3".parse().unwrap())).await;
        assert_eq!(
            text,
            "event: missed\nid: 12.3\ndata: {\"after\":\"12.3\"}\n\n"
        );
    }
}

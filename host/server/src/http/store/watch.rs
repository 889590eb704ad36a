//! Watching keys, as server-sent events: the present state, and then each change.

use std::collections::VecDeque;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::response::sse::Event;
use futures::stream;
use rkv_api::store::Changes;
use serde::Serialize;

use crate::http::common::Api;
use crate::http::common::json::{self, Values};
use crate::http::common::parameters::Parameters;
use crate::http::common::route::Names;
use crate::http::common::sse::{KEEP_ALIVE, LAST_EVENT_ID, failed, serve};
use crate::kv::{self, Range, Revision, Watch};
use crate::machines::Consistency;
use crate::request::Problem;

/// Parameters of the same routes that have no meaning for a watch.
const OF_SINGLE_READS: Names = &[
    "consistency",
    "limit",
    "revision",
    "wait",
    "delimiter",
    "search",
    "in",
    "count",
];

/// The revision up to which a client has seen all changes. As the id of an event, it is written `REVISION-CLUSTER`.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    revision: i64,
    /// `None` if the client has given only a revision.
    cluster: Option<u64>,
}

impl Position {
    fn parse(text: &str) -> Option<Self> {
        let (revision, cluster) = match text
            .split_once('-')
            .filter(|(revision, _)| !revision.is_empty())
        {
            Some((revision, cluster)) => (revision, Some(u64::from_str_radix(cluster, 16).ok()?)),
            None => (text, None),
        };
        let revision = revision.parse().ok()?;
        Some(Self { revision, cluster })
    }

    /// Fails unless the position is in the history of this cluster. A watch would otherwise wait, and keep outdated keys.
    async fn expect_own(self, api: &Api) -> Result<(), Problem> {
        let mut is_own = self
            .cluster
            .is_none_or(|cluster| cluster == api.admin.identity().cluster);
        if is_own && self.revision > api.kv.revision().await? {
            api.kv.catch_up().await?;
            is_own = self.revision <= api.kv.revision().await?;
        }
        if is_own {
            return Ok(());
        }
        let detail = "that position is of another cluster, or of a state that was replaced: watch again without it";
        Err(Problem::new(
            StatusCode::GONE,
            "compacted",
            "The revision is gone",
            detail,
        ))
    }
}

/// The position in `Last-Event-ID` (sent by a reconnecting browser) or `?after=`. `None` if the client wants the current state
/// first.
pub(crate) fn starting_point(
    parameters: &Parameters,
    headers: &HeaderMap,
) -> Result<Option<Position>, Problem> {
    parameters.exclude(OF_SINGLE_READS, "watch=true")?;
    let text = match headers.get(LAST_EVENT_ID).filter(|id| !id.is_empty()) {
        Some(id) => Some(id.to_str().unwrap_or_default().to_owned()),
        None => parameters.text("after")?,
    };
    let invalid =
        || Problem::bad_request("`after` and Last-Event-ID take the id of an event, or a revision");
    text.map(|text| Position::parse(&text).ok_or_else(invalid))
        .transpose()
}

/// Streams a key, or all keys with a prefix.
pub(crate) async fn stream(
    api: Api,
    key: &[u8],
    is_prefix: bool,
    after: Option<Position>,
    values: Values,
) -> Result<Response, Problem> {
    api.streams
        .expect_fit(&api.admin, &api.consensus.main.handle)?;
    let watch = if is_prefix {
        api.kv.watch_prefix(key).await?
    } else {
        api.kv.watch(key.to_vec(), Vec::new(), false).await?
    };
    // A node of 0.4.0 could not resume at a longer id.
    let id_suffix = if api.consensus.node.log_version() >= 13 {
        format!("-{:016x}", api.admin.identity().cluster)
    } else {
        String::new()
    };
    let mut feed = Feed {
        id_suffix,
        watch,
        values,
        state: None,
        ready: VecDeque::new(),
        is_broken: false,
        api,
    };
    // Do the first read before responding, so that a failure can still set the HTTP status.
    match after {
        Some(position) => {
            position.expect_own(&feed.api).await?;
            feed.watch.seek(position.revision.saturating_add(1));
            feed.read_changes(Duration::ZERO).await?;
        }
        None => feed.begin_with_state(key, is_prefix).await?,
    }
    let api = feed.api.clone();
    let events = stream::unfold(feed, async |mut feed| Some((feed.next().await?, feed)));
    Ok(serve(&api, &api.consensus.main, events))
}

/// One client's stream.
struct Feed {
    api: Api,
    watch: Watch,
    values: Values,
    /// Follows the revision in the id of an event.
    id_suffix: String,
    /// The part of the initial state that has not been read yet.
    state: Option<Range>,
    ready: VecDeque<Event>,
    /// Whether the stream ends after the events in `ready`.
    is_broken: bool,
}

impl Feed {
    /// Reads the first page of the initial state. The watch continues from that page's revision.
    async fn begin_with_state(&mut self, key: &[u8], is_prefix: bool) -> Result<(), kv::Error> {
        let range = Range {
            prefix: key.to_vec(),
            is_key: !is_prefix,
            keys_only: self.values == Values::None,
            ..Range::default()
        };
        self.read_state(range, Consistency::Linearizable).await
    }

    async fn read_state(
        &mut self,
        range: Range,
        consistency: Consistency,
    ) -> Result<(), kv::Error> {
        let page = self.api.kv.list(&range, consistency).await?;
        self.ready.extend(page.kvs.into_iter().map(|kv| {
            let event = Event::default().event("put");
            with_json(event, &json::item(kv, self.values))
        }));
        self.state = page.next;
        if self.state.is_none() {
            let revision = page.revision;
            self.watch.seek(revision + 1);
            self.ready.push_back(synced(revision, self.id(revision)));
        }
        Ok(())
    }

    async fn read_changes(&mut self, timeout: Duration) -> Result<(), kv::Error> {
        let changes = self.api.kv.next_changes(&mut self.watch, timeout).await?;
        let events: Option<Vec<_>> = changes
            .iter()
            .map(|changes| change(changes, self.values, self.id(changes.revision)))
            .collect();
        self.ready.extend(events.ok_or(kv::Error::BrokenModule)?);
        Ok(())
    }

    /// The next event. `None` if this node cannot continue; the client then resumes on another node.
    async fn next(&mut self) -> Option<Result<Event, axum::Error>> {
        if let Some(event) = self.ready.pop_front() {
            return Some(Ok(event));
        }
        if self.is_broken {
            return None;
        }
        let read = match self.state.take() {
            Some(range) => self.read_state(range, Consistency::Stale).await,
            None => self.read_changes(KEEP_ALIVE).await,
        };
        if let Err(error) = read {
            self.is_broken = true;
            return Some(Ok(failed(&error.to_string())));
        }
        // An id without data raises no event, but the client remembers it and resumes from there.
        let ready = self.ready.pop_front();
        Some(Ok(ready.unwrap_or_else(|| {
            Event::default().id(self.id(self.watch.next_revision() - 1))
        })))
    }

    fn id(&self, revision: i64) -> String {
        format!("{revision}{}", self.id_suffix)
    }
}

fn synced(revision: i64, id: String) -> Event {
    let event = Event::default().event("synced").id(id);
    with_json(event, &serde_json::json!({ "revision": revision }))
}

/// All changes of a revision, in one event. `None` if a change is malformed.
fn change(changes: &Revision, values: Values, id: String) -> Option<Event> {
    let revision = changes.revision;
    let event = Event::default().event("change").id(id);
    let decoded: Option<Vec<_>> = changes.events.iter().map(|event| event.decode()).collect();
    let changes = decoded?
        .into_iter()
        .filter_map(|event| json::change(event, values, false))
        .collect();
    Some(with_json(event, &Changes { revision, changes }))
}

fn with_json(event: Event, data: &impl Serialize) -> Event {
    // Serializing strings and numbers cannot fail.
    event.data(serde_json::to_string(data).unwrap_or_default())
}

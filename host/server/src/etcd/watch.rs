//! etcd's Watch service. One stream carries any number of watches, which the client creates and cancels.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use futures::future::{AbortHandle, Abortable};
use futures::stream::{self, BoxStream, SelectAll, StreamExt};
use rkv_etcd_api::server::watch_request::RequestUnion;
use rkv_etcd_api::server::watch_server::Watch;
use rkv_etcd_api::server::{WatchCreateRequest, WatchRequest, WatchResponse};
use tonic::{Request, Response, Status, Streaming};

use super::watch_feed::WatchFeed;
use super::{Etcd, Reply, wants_leader};
use crate::access::Refused;
use crate::kv::{Error, Progress};

/// The watch id in responses that do not belong to a single watch.
const NO_WATCH: i64 = -1;

/// How often a stream checks whether its watches have caught up, while a progress request is pending.
const PROGRESS_PAUSE: Duration = Duration::from_millis(20);

#[tonic::async_trait]
impl Watch for Etcd {
    type WatchStream = BoxStream<'static, Result<WatchResponse, Status>>;

    async fn watch(&self, request: Request<Streaming<WatchRequest>>) -> Reply<Self::WatchStream> {
        self.client(&request)?;
        self.expect_fit()?;
        let wants_leader = wants_leader(request.metadata());
        let session = Session {
            etcd: self.clone(),
            requests: Some(request.into_inner()),
            watches: HashMap::new(),
            feeds: SelectAll::new(),
            next_id: 0,
            ready: VecDeque::new(),
            owes_progress: false,
        };
        let responses = stream::unfold(session, async |mut session| {
            Some((session.next().await?, session))
        });
        Ok(Response::new(self.bounded(responses, wants_leader)))
    }
}

type Feed = BoxStream<'static, Result<Vec<WatchResponse>, Status>>;

/// The reason for cancelling a watch. A denial is formatted like a Go gRPC status, because etcd's clients compare the
/// text.
fn cancel_reason(error: Error) -> String {
    let is_refusal = matches!(error, Error::Access(_));
    let status = Status::from(error);
    let (code, message) = (status.code(), status.message());
    if is_refusal {
        return format!("rpc error: code = {code:?} desc = {message}");
    }
    message.to_owned()
}

/// A stream with its watches.
struct Session {
    etcd: Etcd,
    /// `None` after the client has closed its side of the stream.
    requests: Option<Streaming<WatchRequest>>,
    watches: HashMap<i64, (AbortHandle, Progress)>,
    feeds: SelectAll<Abortable<Feed>>,
    next_id: i64,
    ready: VecDeque<WatchResponse>,
    /// Whether a progress request is pending.
    owes_progress: bool,
}

impl Session {
    async fn next(&mut self) -> Option<Result<WatchResponse, Status>> {
        loop {
            if let Some(response) = self.ready.pop_front() {
                if response.canceled {
                    self.watches.remove(&response.watch_id);
                }
                return Some(Ok(response));
            }
            if self.owes_progress
                && let Some(response) = self.progress()
            {
                self.owes_progress = false;
                return Some(Ok(response));
            }
            let requests = self.requests.as_mut();
            if requests.is_none() && self.feeds.is_empty() {
                return None;
            }
            let request = async {
                match requests {
                    Some(requests) => requests.message().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                request = request => match request {
                    Ok(Some(request)) => {
                        if let Err(status) = self.handle(request).await {
                            return Some(Err(status));
                        }
                    }
                    Ok(None) => self.requests = None,
                    Err(status) => return Some(Err(status)),
                },
                responses = self.feeds.next(), if !self.feeds.is_empty() => match responses {
                    Some(Ok(responses)) => self.ready.extend(responses),
                    Some(Err(status)) => return Some(Err(status)),
                    // The last watch has ended.
                    None => {}
                },
                () = tokio::time::sleep(PROGRESS_PAUSE),
                    if self.owes_progress && !self.watches.is_empty() => {}
            }
        }
    }

    async fn handle(&mut self, request: WatchRequest) -> Result<(), Status> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => self.create(request).await?,
            Some(RequestUnion::CancelRequest(request)) => {
                if let Some((feed, _)) = self.watches.remove(&request.watch_id) {
                    feed.abort();
                    let header = self.etcd.header(self.etcd.kv.revision().await?);
                    self.ready.push_back(WatchResponse {
                        header,
                        watch_id: request.watch_id,
                        canceled: true,
                        ..WatchResponse::default()
                    });
                }
            }
            Some(RequestUnion::ProgressRequest(_)) => self.owes_progress = true,
            None => {}
        }
        Ok(())
    }

    async fn create(&mut self, request: WatchCreateRequest) -> Result<(), Status> {
        let revision = self.etcd.kv.revision().await?;
        let mut response = WatchResponse {
            header: self.etcd.header(revision),
            created: true,
            ..WatchResponse::default()
        };
        match self.begin(&request, revision).await? {
            Ok(id) => response.watch_id = id,
            Err(reason) => {
                response.watch_id = NO_WATCH;
                response.canceled = true;
                response.cancel_reason = reason;
            }
        }
        self.ready.push_back(response);
        Ok(())
    }

    /// Starts a watch. Returns its id, or the reason for refusing it. The outer error ends the stream, so that the
    /// client tries another node.
    async fn begin(
        &mut self,
        request: &WatchCreateRequest,
        revision: i64,
    ) -> Result<Result<i64, String>, Status> {
        let end = &request.range_end[..];
        let is_empty = !matches!(end, [] | [0]) && &request.key[..] >= end;
        if is_empty {
            return Ok(Err("mvcc: watcher range is empty".to_owned()));
        }
        if self.watches.contains_key(&request.watch_id) && request.watch_id != 0 {
            return Ok(Err(
                "mvcc: duplicate watch ID provided on the WatchStream".to_owned()
            ));
        }
        // An empty key means the smallest possible key.
        let key = match &request.key[..] {
            [] => vec![0],
            key => key.to_vec(),
        };
        let watch = match self.etcd.kv.watch(key, end.to_vec(), request.prev_kv).await {
            Ok(watch) => watch,
            Err(error @ Error::Access(Refused::Behind)) => return Err(error.into()),
            Err(error) => return Ok(Err(cancel_reason(error))),
        };
        let id = match request.watch_id {
            0 => self.free_id(),
            id => id,
        };
        let start = match request.start_revision {
            0 => revision + 1,
            start => start,
        };
        let progress = watch.progress();
        let feed = WatchFeed::new(self.etcd.clone(), watch, id, start, request);
        let feed = stream::unfold(feed, async |mut feed| Some((feed.next().await?, feed)));
        let (handle, registration) = AbortHandle::new_pair();
        self.feeds.push(Abortable::new(feed.boxed(), registration));
        self.watches.insert(id, (handle, progress));
        Ok(Ok(id))
    }

    fn free_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// The response to a progress request, once every watch has sent all changes up to a common revision.
    fn progress(&self) -> Option<WatchResponse> {
        let watches = self.watches.values().map(|(_, progress)| progress);
        let revision = self.etcd.kv.watched_revision(watches)?;
        Some(WatchResponse {
            header: self.etcd.header(revision),
            watch_id: NO_WATCH,
            ..WatchResponse::default()
        })
    }
}

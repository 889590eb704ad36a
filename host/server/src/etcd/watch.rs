//! etcd's Watch service. One stream carries any number of watches, which the client creates and cancels.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{AbortHandle, Abortable, BoxFuture, FutureExt, abortable};
use futures::stream::{self, BoxStream, FuturesUnordered, StreamExt};
use rkv_etcd_api::server::watch_request::RequestUnion;
use rkv_etcd_api::server::watch_server::Watch;
use rkv_etcd_api::server::{WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::time::{Instant, Sleep, sleep, timeout};
use tonic::{Request, Response, Status, Streaming};

use super::watch_feed::WatchFeed;
use super::{Etcd, Reply, wants_leader};
use crate::access::Refused;
use crate::kv::{Error, Wakeup, Wakeups};

/// The watch id in responses that do not belong to a single watch.
const NO_WATCH: i64 = -1;

/// How often a stream checks whether its watches have caught up, while a progress request is pending.
const PROGRESS_PAUSE: Duration = Duration::from_millis(20);

/// How long the first watch of a stream waits for this node to catch up. As in etcd, a watch also begins without a majority.
const CATCH_UP: Duration = Duration::from_millis(250);

#[tonic::async_trait]
impl Watch for Etcd {
    type WatchStream = BoxStream<'static, Result<WatchResponse, Status>>;

    async fn watch(&self, request: Request<Streaming<WatchRequest>>) -> Reply<Self::WatchStream> {
        self.client(&request)?;
        self.expect_fit()?;
        let wants_leader = wants_leader(request.metadata());
        let session = Box::new(Session {
            etcd: self.clone(),
            requests: Some(request.into_inner()),
            watches: HashMap::new(),
            wakeups: Arc::default(),
            due: BTreeSet::new(),
            reads: FuturesUnordered::new(),
            next_id: 0,
            ready: VecDeque::new(),
            owes_progress: false,
            tick: Box::pin(sleep(Duration::ZERO)),
        });
        let responses = stream::unfold(session, async |mut session| {
            Some((session.next().await?, session))
        });
        Ok(Response::new(self.bounded(responses, wants_leader)))
    }
}

/// A watch of a stream.
enum Feed {
    /// Waits for new changes, at no cost.
    Live(Box<WatchFeed>),
    /// Reads a page of the history, in [`Session::reads`].
    Behind(AbortHandle),
}

/// A watch, with the responses for a page of the history.
type Read = Result<(Box<WatchFeed>, Vec<WatchResponse>), Status>;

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
    watches: HashMap<i64, Feed>,
    wakeups: Arc<Wakeups>,
    /// The watches that may have a response. Each gets its turn before any gets another.
    due: BTreeSet<i64>,
    reads: FuturesUnordered<Abortable<BoxFuture<'static, Read>>>,
    next_id: i64,
    ready: VecDeque<WatchResponse>,
    /// Whether a progress request is pending.
    owes_progress: bool,
    /// The end of the current interval of progress notifications.
    tick: Pin<Box<Sleep>>,
}

impl Session {
    async fn next(&mut self) -> Option<Result<WatchResponse, Status>> {
        loop {
            if let Some(response) = self.ready.pop_front() {
                return Some(Ok(response));
            }
            let step = if let Some(id) = self.due.pop_first() {
                self.serve(id)
            } else if self.owes_progress
                && let Some(response) = self.progress()
            {
                self.owes_progress = false;
                return Some(Ok(response));
            } else if self.requests.is_none() && self.watches.is_empty() {
                return None;
            } else {
                // Boxed to keep the future of the common path small.
                Box::pin(self.wait()).await
            };
            if let Err(status) = step {
                return Some(Err(status));
            }
        }
    }

    /// Takes the responses of one watch. The changes of the others stay in the shared queues, whose memory is bounded.
    fn serve(&mut self, id: i64) -> Result<(), Status> {
        let Some(Feed::Live(feed)) = self.watches.get_mut(&id) else {
            return Ok(());
        };
        if let Some(responses) = feed.take()? {
            self.ready.extend(responses);
        } else if let Some(Feed::Live(mut feed)) = self.watches.remove(&id) {
            let read = async move {
                let responses = feed.read_history().await?;
                Ok((feed, responses))
            };
            let (read, handle) = abortable(read.boxed());
            self.reads.push(read);
            self.watches.insert(id, Feed::Behind(handle));
        }
        Ok(())
    }

    /// Waits for a request, for changes or for a timer.
    async fn wait(&mut self) -> Result<(), Status> {
        let requests = self.requests.as_mut();
        let request = async {
            match requests {
                Some(requests) => requests.message().await,
                None => std::future::pending().await,
            }
        };
        let has_watches = !self.watches.is_empty();
        tokio::select! {
            request = request => match request? {
                Some(request) => self.handle(request).await?,
                None => self.requests = None,
            },
            due = self.wakeups.next() => self.due = due,
            // The read of a cancelled watch is aborted.
            Some(read) = self.reads.next() => if let Ok(read) = read {
                let (feed, responses) = read?;
                if responses.iter().any(|response| response.canceled) {
                    self.watches.remove(&feed.id);
                } else {
                    self.add(feed);
                }
                self.ready.extend(responses);
            },
            () = self.tick.as_mut(), if has_watches => self.begin_interval(),
            () = sleep(PROGRESS_PAUSE), if self.owes_progress && has_watches => {}
        }
        Ok(())
    }

    fn add(&mut self, feed: Box<WatchFeed>) {
        self.due.insert(feed.id);
        self.watches.insert(feed.id, Feed::Live(feed));
    }

    /// Gives all watches a turn, in which idle ones also check the caller's rights again.
    fn begin_interval(&mut self) {
        let interval = self.etcd.shared.limits.watch_progress_interval;
        self.tick.as_mut().reset(Instant::now() + interval);
        for (id, feed) in &mut self.watches {
            if let Feed::Live(feed) = feed {
                feed.tick();
                self.due.insert(*id);
            }
        }
    }

    async fn handle(&mut self, request: WatchRequest) -> Result<(), Status> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => self.create(request).await?,
            Some(RequestUnion::CancelRequest(request)) => {
                if let Some(feed) = self.watches.remove(&request.watch_id) {
                    if let Feed::Behind(read) = feed {
                        read.abort();
                    }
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
        // A follower without listeners learns of commits late, and would report an acknowledged write as a new change.
        if request.start_revision == 0 && self.watches.is_empty() {
            let _ = timeout(CATCH_UP, self.etcd.kv.catch_up()).await;
        }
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
        let mut watch = match self.etcd.kv.watch(key, end.to_vec(), request.prev_kv).await {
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
        if self.watches.is_empty() {
            self.begin_interval();
        }
        let reader = Arc::clone(&self.wakeups);
        watch.wake_through(Wakeup { reader, id });
        let feed = WatchFeed::new(self.etcd.clone(), watch, id, start, request);
        self.add(Box::new(feed));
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
        let watches = self.watches.values().map(|feed| match feed {
            Feed::Live(feed) => Some(&feed.watch),
            Feed::Behind(_) => None,
        });
        let revision = self.etcd.kv.watched_revision(watches)?;
        Some(WatchResponse {
            header: self.etcd.header(revision),
            watch_id: NO_WATCH,
            ..WatchResponse::default()
        })
    }
}

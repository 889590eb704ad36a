//! `/machines/{machine}/live`: many live queries on one WebSocket.
//!
//! One task serves a socket, and queues nothing. While it waits for a slow reader, each query keeps only its newest result.
//! While its caller is above the rate of messages, the task sends results, but reads nothing.

mod messages;

use std::future::pending;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::ws::{Message as Frame, WebSocket, WebSocketUpgrade};
use axum::extract::{FromRequestParts, Request};
use axum::http::StatusCode;
use axum::response::Response;
use futures::future::{BoxFuture, select_all};
use rkv_net::limiter::Slot;
use rkv_raft::{LiveResult, MAX_LIVE_BYTES, ReadError};
use rkv_schema::Kind;
use serde_json::value::RawValue;
use tokio::time::{Instant, sleep_until, timeout};

use super::functions::max_live_arguments;
use crate::access::{Caller, Credentials, Held, Outsider, Presented, confirmed};
use crate::functions::{Mask, Subscription};
use crate::http::common::Api;
use crate::http::common::target::find_for;
use crate::http::gate::identity::{Foreign, expect_outsider, machine_in};
use crate::machines::expiry;
use crate::request::{Problem, RequestId};
use crate::streams::End;
use messages::{MAX_MESSAGE_BYTES, Message, malformed};

/// The time between two pings. The first `auth` must come before the first ping is due.
const PING_INTERVAL: Duration = Duration::from_secs(10);

/// How long a socket that is closed waits for the client to confirm. Unread messages would reset the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

const MAX_SUBSCRIPTIONS: usize = 256;
const READ_BUFFER_BYTES: usize = 2 << 10;

pub(crate) async fn open(
    api: Api,
    Extension(id): Extension<RequestId>,
    Extension(peer): Extension<SocketAddr>,
    request: Request,
) -> Result<Response, Problem> {
    let (mut parts, _) = request.into_parts();
    let upgrade = WebSocketUpgrade::from_request_parts(&mut parts, &()).await;
    let upgrade = upgrade.map_err(|_| {
        Problem::bad_request(
            "this route is a WebSocket: connect with HTTP/1.1, and let proxies pass on the upgrade",
        )
    })?;
    let upgrade = upgrade
        .read_buffer_size(READ_BUFFER_BYTES)
        .write_buffer_size(0)
        .max_write_buffer_size(2 * MAX_LIVE_BYTES)
        .max_frame_size(MAX_MESSAGE_BYTES)
        .max_message_size(MAX_MESSAGE_BYTES);
    let machine = machine_in(parts.uri.path()).to_owned();
    let address = api.access.address_of(peer, &parts.headers);
    let foreign = parts.extensions.remove::<Foreign>();
    let slot = parts.extensions.remove::<Arc<Slot>>();
    Ok(upgrade.on_upgrade(move |socket| {
        let session = Session {
            end: Box::pin(api.streams.clone().stopped()),
            api,
            socket,
            machine,
            request_id: id.text,
            address,
            foreign,
            caller: None,
            subscriptions: Vec::new(),
            held: None,
            read_at: None,
            _slot: slot,
        };
        session.serve()
    }))
}

/// Why a socket ends.
enum Over {
    /// The client has left, or does not read.
    Gone,
    Failed(Problem),
}

impl From<Problem> for Over {
    fn from(problem: Problem) -> Self {
        Self::Failed(problem)
    }
}

enum Event {
    Received(Option<Result<Frame, axum::Error>>),
    /// Of the subscription at this position.
    Changed(usize, Result<LiveResult, Problem>),
    RightsMayHaveChanged,
    PingIsDue,
    Ended(End),
}

struct Session {
    api: Api,
    socket: WebSocket,
    machine: String,
    request_id: String,
    address: IpAddr,
    foreign: Option<Foreign>,
    /// `None` before the first `auth`.
    caller: Option<Caller>,
    /// With their ids. The one that has waited longest comes first.
    subscriptions: Vec<(u64, Subscription)>,
    /// Follows the machine only from the first subscription on, so that `auth` does not tell which machines exist.
    end: BoxFuture<'static, End>,
    held: Option<Held>,
    /// When the caller will have paid for its messages.
    read_at: Option<Instant>,
    /// Counts the socket as a connection.
    _slot: Option<Arc<Slot>>,
}

impl Session {
    async fn serve(mut self) {
        let over = self.converse().await;
        self.subscriptions.clear();
        if let Over::Failed(problem) = over {
            self.api.access.limits.pace_refusal(&self.payer()).await;
            let last = self.error(None, problem, None);
            if self.send(last).await.is_err() {
                return;
            }
        }
        let close = async {
            // Fails if the client has closed the socket.
            let _ = self.socket.send(Frame::Close(None)).await;
            while let Some(Ok(_)) = self.socket.recv().await {}
        };
        let _ = timeout(CLOSE_TIMEOUT, close).await;
    }

    async fn converse(&mut self) -> Over {
        let mut rights = self.api.streams.changes();
        let mut ping_at = Instant::now() + PING_INTERVAL;
        loop {
            let expires_ms = self.outsider().and_then(Outsider::expires_ms);
            let event = tokio::select! {
                frame = read(&mut self.socket, self.read_at) => Event::Received(frame),
                (at, result) = next_of(&mut self.subscriptions) => Event::Changed(at, result),
                Ok(()) = rights.changed() => Event::RightsMayHaveChanged,
                () = expiry(expires_ms) => Event::RightsMayHaveChanged,
                () = sleep_until(ping_at) => Event::PingIsDue,
                end = &mut self.end => Event::Ended(end),
            };
            if matches!(event, Event::PingIsDue) {
                ping_at = Instant::now() + PING_INTERVAL;
            }
            // Boxed to keep an idle socket small.
            if let Err(over) = Box::pin(self.handle(event)).await {
                return over;
            }
        }
    }

    async fn handle(&mut self, event: Event) -> Result<(), Over> {
        match event {
            Event::Received(None | Some(Ok(Frame::Close(_)))) => Err(Over::Gone),
            Event::Received(Some(Ok(frame))) => self.receive(frame).await,
            Event::Received(Some(Err(error))) => Err(malformed(&error.to_string()).into()),
            Event::Changed(at, result) => {
                let (id, subscription) = self.subscriptions.remove(at);
                match result {
                    Ok(result) => self.deliver(id, subscription, result).await,
                    Err(problem) => self.fail(id, problem).await,
                }
            }
            Event::RightsMayHaveChanged => self.check_rights().await,
            Event::PingIsDue if self.caller.is_none() => Err(no_auth().into()),
            Event::PingIsDue => {
                self.check_rights().await?;
                self.send(messages::PING.to_owned()).await
            }
            Event::Ended(end) => Err(Over::Failed(Problem::from(match end {
                End::Stopping => ReadError::Stopped("it is shutting down".to_owned()),
                End::NoLeader => ReadError::NoLeader,
                End::Unfit(reason) => ReadError::Quarantined(reason),
            }))),
        }
    }

    async fn receive(&mut self, frame: Frame) -> Result<(), Over> {
        let is_control = matches!(frame, Frame::Ping(_) | Frame::Pong(_));
        let bytes = frame.into_data();
        if !is_control {
            self.obey(&bytes).await?;
        }
        // Afterwards, so that the caller of the first `auth` pays for it, and not the visitors at its address.
        let wait = (self.api.access.limits).count_message(&self.payer(), bytes.len());
        self.read_at = (!wait.is_zero()).then(|| Instant::now() + wait);
        Ok(())
    }

    async fn obey(&mut self, bytes: &[u8]) -> Result<(), Over> {
        self.expect_origin()?;
        let message: Message =
            serde_json::from_slice(bytes).map_err(|error| malformed(&error.to_string()))?;
        if message.r#type == "auth" {
            return self.authenticate(message.token, message.subject).await;
        }
        let caller = self.caller.clone().ok_or_else(no_auth)?;
        match (message.r#type.as_str(), message.id, message.query) {
            ("subscribe", Some(id), Some(query)) => {
                self.unsubscribe(id);
                match self.start(caller, query, message.args).await {
                    Ok((subscription, first)) => self.deliver(id, subscription, first).await,
                    Err(problem) => self.fail(id, problem).await,
                }
            }
            ("unsubscribe", Some(id), _) => {
                self.unsubscribe(id);
                Ok(())
            }
            _ => Err(malformed("its `type` is unknown, or it lacks `id` or `query`").into()),
        }
    }

    async fn authenticate(
        &mut self,
        token: Option<String>,
        subject: Option<String>,
    ) -> Result<(), Over> {
        let api = self.api.clone();
        let presented = Presented {
            credentials: token.map(Credentials::Token),
            certificate: None,
            subject: subject.as_deref(),
            machine: Some(&self.machine),
            address: Some(self.address),
        };
        let caller = api.access.identify(presented).await?;
        let valid = confirmed(&api.consensus, |auth| caller.expect_valid(&auth)).await;
        valid.map_err(Problem::from)?;
        if self.foreign.is_some() {
            expect_outsider(&caller)?;
        }
        match &self.caller {
            None => {
                api.access.limits.admit(&caller)?;
                self.held = api.access.limits.hold(&caller)?;
            }
            Some(earlier) if earlier.of_live_queries() == caller.of_live_queries() => {}
            Some(_) => {
                let detail = "the token is that of another caller: open another socket for it";
                let (status, title) = (StatusCode::FORBIDDEN, "Permission denied");
                return Err(Problem::new(status, "permission_denied", title, detail).into());
            }
        }
        let has_same_claims =
            self.outsider().map(Outsider::claims) == caller.outsider().map(Outsider::claims);
        let expires_ms = caller.outsider().and_then(Outsider::expires_ms);
        for (_, subscription) in &mut self.subscriptions {
            subscription.results.renew(&caller);
        }
        self.caller = Some(caller);
        self.send(messages::ready(expires_ms)).await?;
        // The claims are part of each query.
        while !has_same_claims && let Some((id, _)) = self.subscriptions.pop() {
            let detail = "the new token has other claims: subscribe again";
            let (status, title) = (StatusCode::UNAUTHORIZED, "The claims have changed");
            let problem = Problem::new(status, "claims_changed", title, detail).retryable();
            self.fail(id, problem).await?;
        }
        Ok(())
    }

    async fn start(
        &mut self,
        caller: Caller,
        query: String,
        args: Option<Box<RawValue>>,
    ) -> Result<(Subscription, LiveResult), Problem> {
        if self.subscriptions.len() >= MAX_SUBSCRIPTIONS {
            let detail = "this socket has too many live queries: end some, or open another socket";
            return Err(Problem::overloaded(detail, MAX_SUBSCRIPTIONS));
        }
        let arguments = args.map(|json| json.get().to_owned()).unwrap_or_default();
        let limit = max_live_arguments(&self.api);
        if arguments.len() > limit {
            return Err(Problem::too_large("the live query", limit));
        }
        let machine = find_for(&self.api, &caller, &self.machine).await?;
        let handle = machine.handle.clone();
        let functions = &self.api.functions;
        let call = functions
            .admit(&caller, machine, (Kind::Query, query))
            .await?;
        let started = functions.watch(call, arguments.into()).await?;
        let (streams, admin) = (self.api.streams.clone(), Arc::clone(&self.api.admin));
        self.end = Box::pin(streams.machine_unavailable(handle, admin));
        Ok(started)
    }

    fn unsubscribe(&mut self, id: u64) {
        self.subscriptions.retain(|(other, _)| *other != id);
    }

    async fn check_rights(&mut self) -> Result<(), Over> {
        self.expect_caller()?;
        let mut lost = Vec::new();
        for (id, subscription) in &self.subscriptions {
            if let Err(refused) = subscription.results.expect_right() {
                lost.push((*id, refused));
            }
        }
        for (id, refused) in lost {
            self.unsubscribe(id);
            self.fail(id, refused.into()).await?;
        }
        Ok(())
    }

    fn expect_origin(&self) -> Result<(), Problem> {
        self.foreign
            .as_ref()
            .map_or(Ok(()), Foreign::expect_allowed)
    }

    fn expect_caller(&self) -> Result<(), Problem> {
        self.expect_origin()?;
        match &self.caller {
            Some(caller) => Ok(caller.expect_valid(&self.api.access.auth())?),
            None => Ok(()),
        }
    }

    fn outsider(&self) -> Option<&Outsider> {
        self.caller.as_ref()?.outsider()
    }

    /// Sends a result, and keeps its subscription.
    async fn deliver(
        &mut self,
        id: u64,
        subscription: Subscription,
        result: LiveResult,
    ) -> Result<(), Over> {
        self.subscriptions.push((id, subscription));
        let index = result.index;
        let text = match result.answer {
            Ok(json) => messages::result(id, index, &json),
            Err(failure) => self.error(Some(id), ReadError::Refused(failure).into(), Some(index)),
        };
        self.send(text).await
    }

    /// Reports the end of a subscription. Ends the socket instead if the client needs another token or another node.
    async fn fail(&mut self, id: u64, problem: Problem) -> Result<(), Over> {
        self.expect_caller()?;
        if problem.status() == StatusCode::SERVICE_UNAVAILABLE.as_u16() {
            return Err(problem.into());
        }
        let text = self.error(Some(id), problem, None);
        self.send(text).await
    }

    /// The caller, or the visitor at the client's address before the first `auth`.
    fn payer(&self) -> Caller {
        let caller = self.caller.clone();
        caller.unwrap_or_else(|| Caller::visitor(self.address))
    }

    fn error(&self, id: Option<u64>, problem: Problem, index: Option<u64>) -> String {
        let problem = Mask::new(&self.payer(), &self.request_id).shown(problem);
        messages::error(id, problem, index, &self.request_id)
    }

    async fn send(&mut self, text: String) -> Result<(), Over> {
        let patience = self.api.limits.body_timeout;
        match timeout(patience, self.socket.send(Frame::Text(text.into()))).await {
            Ok(Ok(())) => Ok(()),
            _ => Err(Over::Gone),
        }
    }
}

/// Reads the next frame, but not before `at`. Cancel safe.
async fn read(socket: &mut WebSocket, at: Option<Instant>) -> Option<Result<Frame, axum::Error>> {
    if let Some(at) = at {
        sleep_until(at).await;
    }
    socket.recv().await
}

/// Waits for the next result of any subscription, and returns it with the position. Cancel safe.
async fn next_of(
    subscriptions: &mut [(u64, Subscription)],
) -> (usize, Result<LiveResult, Problem>) {
    if subscriptions.is_empty() {
        return pending().await;
    }
    let mut waits = Vec::with_capacity(subscriptions.len());
    for (_, subscription) in subscriptions {
        waits.push(Box::pin(subscription.next()));
    }
    let (result, at, _) = select_all(waits).await;
    (at, result)
}

fn no_auth() -> Problem {
    Problem::bad_request(format!(
        r#"first send {{"type":"auth","token":TOKEN}}, within {PING_INTERVAL:?}. A visitor's token is null"#
    ))
}

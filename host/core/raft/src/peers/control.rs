//! The control lane: short requests, each with a deadline, over a few reused connections.

use std::collections::HashMap;
use std::fmt;
use std::io;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout, timeout_at};

use super::dial::{DialError, Target, dial};
use super::frame::{Connection, invalid_data, receive, send};
use super::handshake::Lane;
use super::message::{ControlRequest, ControlResponse, Envelope, HeartbeatResponse};
use super::probe::Probes;
use super::round_trips::RoundTrips;
use super::witness::Witness;
use crate::base::{Local, NodeStatus, SetBack};

/// Idle connections that are kept open. Each of the overlapping rounds of reads needs one.
const MAX_IDLE: usize = 16;

/// Why a request has no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("{addr}: {source}")]
    Io { addr: String, source: io::Error },
    #[error("no answer from {addr} within {deadline:?}")]
    Deadline { addr: String, deadline: Duration },
    #[error("{addr} could not answer: {reason}")]
    Failed { addr: String, reason: String },
}

/// The control lane to one peer.
#[derive(Debug)]
pub(crate) struct ControlLane {
    /// What this node has seen the peer store.
    pub(crate) witness: Arc<Witness>,
    /// Measured with reports, which all members exchange regularly and answer without their disks.
    pub(crate) round_trips: RoundTrips,
    /// Whether requests reach the peer.
    pub(crate) probes: Probes,
    local: Arc<Local>,
    target: Mutex<Target>,
    idle: Mutex<Vec<ControlConnection>>,
    /// Connections that still expect late answers. The peer answers in order, so only a request of the same kind may use
    /// such a connection: a vote check must not wait behind a heartbeat, which waits for the peer's disk.
    /// Also has the connections of the requests that [keep theirs](ControlRequest::keeps_connection).
    reserved: Mutex<HashMap<Discriminant<ControlRequest>, ControlConnection>>,
    /// Each call in progress holds a clone.
    calls: Arc<()>,
    /// The dial that the last request timed out on.
    unfinished: Mutex<Option<Dialling>>,
}

#[derive(Debug)]
struct ControlConnection {
    connection: Connection,
    next_id: u64,
    /// The id of the oldest request without an answer.
    next_answer: u64,
}

impl ControlConnection {
    /// Reads the answer to the last request, and discards late answers to earlier requests. Cancel safe.
    async fn last_answer(&mut self) -> io::Result<ControlResponse> {
        loop {
            let answer: Envelope<ControlResponse> = receive(&mut self.connection).await?;
            let (id, expected) = (answer.id, self.next_answer);
            if id != expected {
                return Err(invalid_data(format!("answer {id} to request {expected}")));
            }
            self.next_answer += 1;
            if self.next_answer == self.next_id {
                return Ok(answer.message);
            }
        }
    }
}

/// A connection whose request is sent. When dropped, also by a timeout, it returns to its lane if it can be used again.
struct Awaited<'a> {
    lane: &'a ControlLane,
    target: &'a Target,
    request: &'a ControlRequest,
    /// `None` after an error.
    control: Option<ControlConnection>,
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        // Keep the lock, so that `retarget` cannot miss this connection.
        let target = self.lane.target.lock();
        let Some(control) = self.control.take().filter(|_| *target == *self.target) else {
            return;
        };
        let unanswered = control.next_id - control.next_answer;
        let is_heartbeat = matches!(self.request, ControlRequest::Heartbeat(_));
        if matches!(self.request, ControlRequest::Probe { padding } if !padding.is_empty()) {
            // Each full probe opens a connection, so keeping them would only fill the pool.
        } else if unanswered == 0 && !self.request.keeps_connection() {
            let mut idle = self.lane.idle.lock();
            if idle.len() < MAX_IDLE {
                idle.push(control);
            }
        } else if unanswered <= self.request.max_late_answers() {
            let kind = discriminant(self.request);
            self.lane.reserved.lock().insert(kind, control);
        } else if is_heartbeat {
            // A firewall may have forgotten the idle connections too. Trying each would outlast the follower's lease.
            self.lane.idle.lock().clear();
        }
    }
}

/// A dial in progress.
///
/// Vote requests time out after a fraction of a second, and on a busy machine name resolution alone
/// may take that long. If each request started a new dial, no leader could be elected while
/// resolution is slow. So the next request continues the unfinished dial.
struct Dialling(BoxFuture<'static, Result<ControlConnection, DialError>>);

impl fmt::Debug for Dialling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Dialling").finish_non_exhaustive()
    }
}

impl ControlLane {
    pub(crate) fn new(local: Arc<Local>, target: Target) -> Self {
        Self {
            witness: Arc::new(Witness::new(target.id)),
            round_trips: RoundTrips::default(),
            probes: Probes::default(),
            local,
            target: Mutex::new(target),
            idle: Mutex::new(Vec::new()),
            reserved: Mutex::default(),
            calls: Arc::default(),
            unfinished: Mutex::new(None),
        }
    }

    /// The node that this lane calls.
    pub(crate) fn target(&self) -> Target {
        self.target.lock().clone()
    }

    /// Updates the peer's address. If the address has changed, drops the open connections to the old address.
    pub(crate) fn retarget(&self, target: Target) {
        let mut current = self.target.lock();
        if *current != target {
            tracing::info!(peer = target.id, addr = %target.addr, "the address of a peer has changed");
            *current = target;
            self.idle.lock().clear();
            self.reserved.lock().clear();
            *self.unfinished.lock() = None;
        }
    }

    /// Whether the calls in progress need more connections than the lane keeps. Rounds then stop overlapping, because the
    /// peer limits the connections of a node, however many machines that node has.
    pub(crate) fn is_crowded(&self) -> bool {
        Arc::strong_count(&self.calls) > MAX_IDLE
    }

    /// Counts a failed request for the metrics. A late answer is not a failure: the round-trip times show a slow peer.
    pub(super) fn count_failure(&self, error: &CallError) {
        if matches!(error, CallError::Dial(_) | CallError::Io { .. }) {
            let counters = self.local.traffic.of(self.witness.peer);
            counters.failures.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Asks the peer for its status.
    pub(crate) async fn status(&self, deadline: Duration) -> Result<NodeStatus, CallError> {
        match self.call(ControlRequest::Status, deadline).await? {
            ControlResponse::Status(status) => Ok(*status),
            _ => Err(CallError::Failed {
                addr: self.target().addr,
                reason: "it sent an answer of the wrong kind".to_owned(),
            }),
        }
    }

    /// Sends a request and waits for the answer until the deadline. A request that fails on a reused connection
    /// is repeated on a new one, because the peer may have restarted. So every request must be repeatable.
    pub(crate) async fn call(
        &self,
        request: ControlRequest,
        deadline: Duration,
    ) -> Result<ControlResponse, CallError> {
        let target = self.target();
        let _call = Arc::clone(&self.calls);
        let until = Instant::now() + deadline;
        let addr = || target.addr.clone();
        let failed = |reason| CallError::Failed {
            addr: addr(),
            reason,
        };
        let set_back = || failed("its data directory was set back".to_owned());
        // The peer may not know yet that it was set back, and would still answer.
        if request.relies_on_votes() && self.witness.set_back().is_some() {
            return Err(set_back());
        }
        let answer = self.ask(&target, &request, until).await;
        // A busy peer often misses the short deadlines of the requests that accept late answers.
        if matches!(answer, Ok(Err(_))) || answer.is_err() && request.max_late_answers() == 0 {
            self.probes.suspect();
        }
        match answer {
            Err(Elapsed { .. }) => Err(CallError::Deadline {
                addr: addr(),
                deadline,
            }),
            Ok(Ok(ControlResponse::Failed(reason))) => Err(failed(reason)),
            // openraft would count this answer towards the quorum of the leader.
            Ok(Ok(ControlResponse::Heartbeat(HeartbeatResponse::Conflict))) => {
                self.witness.note_set_back(Some(SetBack::Node));
                Err(set_back())
            }
            Ok(answer) => answer,
        }
    }

    /// Sends a request that must not be repeated, on a new connection. After [`CallError::Dial`], nothing was sent.
    pub(crate) async fn call_once(
        &self,
        request: ControlRequest,
        deadline: Duration,
    ) -> Result<ControlResponse, CallError> {
        let target = self.target();
        let connection = self.dial(&target).0.await?;
        let answer = timeout(deadline, self.exchange(connection, &target, &request)).await;
        let addr = target.addr;
        match answer {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(source)) => Err(CallError::Io { addr, source }),
            Err(_) => Err(CallError::Deadline { addr, deadline }),
        }
    }

    async fn ask(
        &self,
        target: &Target,
        request: &ControlRequest,
        until: Instant,
    ) -> Result<Result<ControlResponse, CallError>, Elapsed> {
        if let Some(connection) = self.ready(request, until).await?
            && let Ok(answer) =
                timeout_at(until, self.exchange(connection, target, request)).await?
        {
            return Ok(Ok(answer));
        }
        let connection = match self.finish(self.dial(target), until).await? {
            Ok(connection) => connection,
            Err(error) => return Ok(Err(error.into())),
        };
        let answer = timeout_at(until, self.exchange(connection, target, request)).await?;
        Ok(answer.map_err(|source| CallError::Io {
            addr: target.addr.clone(),
            source,
        }))
    }

    /// A connection from earlier requests: a reserved or an idle one, or the result of an unfinished dial.
    async fn ready(
        &self,
        request: &ControlRequest,
        until: Instant,
    ) -> Result<Option<ControlConnection>, Elapsed> {
        let reserved = self.reserved.lock().remove(&discriminant(request));
        if let Some(control) = reserved.or_else(|| self.idle.lock().pop()) {
            return Ok(Some(control));
        }
        let unfinished = self.unfinished.lock().take();
        match unfinished {
            Some(dialling) => Ok(self.finish(dialling, until).await?.ok()),
            None => Ok(None),
        }
    }

    fn dial(&self, target: &Target) -> Dialling {
        let (local, target) = (Arc::clone(&self.local), target.clone());
        Dialling(Box::pin(async move {
            let (connection, _) = dial(&local, &target, Lane::Control).await?;
            Ok(ControlConnection {
                connection,
                next_id: 0,
                next_answer: 0,
            })
        }))
    }

    /// Waits for a dial, and leaves it to the next request on a timeout.
    async fn finish(
        &self,
        mut dialling: Dialling,
        until: Instant,
    ) -> Result<Result<ControlConnection, DialError>, Elapsed> {
        let finished = timeout_at(until, &mut dialling.0).await;
        if finished.is_err() {
            *self.unfinished.lock() = Some(dialling);
        }
        finished
    }

    async fn exchange(
        &self,
        mut control: ControlConnection,
        target: &Target,
        request: &ControlRequest,
    ) -> io::Result<ControlResponse> {
        let id = control.next_id;
        control.next_id += 1;
        let sent = Instant::now();
        let message = request.clone();
        send(&mut control.connection, &Envelope { id, message }).await?;
        let mut awaited = Awaited {
            lane: self,
            target,
            request,
            control: None,
        };
        let answer = awaited.control.insert(control).last_answer().await;
        awaited.control.take_if(|_| answer.is_err());
        if answer.is_ok() && matches!(request, ControlRequest::Report { .. }) {
            self.round_trips.note(sent.elapsed());
        }
        answer
    }
}

#[cfg(test)]
mod tests;

//! The control lane: short requests, each with a deadline, over a few reused connections.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use openraft::raft::AppendEntriesResponse;
use parking_lot::Mutex;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use super::dial::{DialError, Target, dial};
use super::frame::{Connection, decode_message, invalid_data, send};
use super::handshake::Lane;
use super::message::{ControlRequest, ControlResponse, Envelope};
use super::witness::Witness;
use crate::base::{Local, NodeStatus, SetBack};
use rkv_net::stream::NetStream;

/// Idle connections that are kept open: one each for heartbeats, reads and an election.
const MAX_IDLE: usize = 3;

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
    local: Arc<Local>,
    target: Mutex<Target>,
    idle: Mutex<Vec<ControlConnection>>,
    /// The dial that the last request timed out on.
    unfinished: Mutex<Option<Dialling>>,
}

#[derive(Debug)]
struct ControlConnection {
    connection: Connection<NetStream>,
    next_id: u64,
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
            local,
            target: Mutex::new(target),
            idle: Mutex::new(Vec::new()),
            unfinished: Mutex::new(None),
        }
    }

    /// The node that this lane calls.
    pub(crate) fn target(&self) -> Target {
        self.target.lock().clone()
    }

    /// Updates the peer's address. If the address has changed, drops the idle connections.
    pub(crate) fn retarget(&self, target: Target) {
        let mut current = self.target.lock();
        if *current != target {
            tracing::info!(peer = target.id, addr = %target.addr, "the address of a peer has changed");
            *current = target;
            self.idle.lock().clear();
            *self.unfinished.lock() = None;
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
        let until = Instant::now() + deadline;
        let addr = || target.addr.clone();
        let set_back = || CallError::Failed {
            addr: addr(),
            reason: "its data directory was set back".to_owned(),
        };
        // Refuse here, because a peer with an older build would still answer.
        if request.relies_on_votes() && self.witness.set_back().is_some() {
            return Err(set_back());
        }
        match self.ask(&target, &request, until).await {
            Err(Elapsed { .. }) => Err(CallError::Deadline {
                addr: addr(),
                deadline,
            }),
            Ok(Ok(ControlResponse::Failed(reason))) => Err(CallError::Failed {
                addr: addr(),
                reason,
            }),
            // openraft would count this answer towards the quorum of the leader.
            Ok(Ok(ControlResponse::Heartbeat(AppendEntriesResponse::Conflict))) => {
                self.witness.note_set_back(Some(SetBack::Node));
                Err(set_back())
            }
            Ok(answer) => answer,
        }
    }

    async fn ask(
        &self,
        target: &Target,
        request: &ControlRequest,
        until: Instant,
    ) -> Result<Result<ControlResponse, CallError>, Elapsed> {
        if let Some(connection) = self.ready(until).await?
            && let Ok(answer) = timeout_at(until, self.exchange(connection, request)).await?
        {
            return Ok(Ok(answer));
        }
        let connection = match self.finish(self.dial(target), until).await? {
            Ok(connection) => connection,
            Err(error) => return Ok(Err(error.into())),
        };
        let answer = timeout_at(until, self.exchange(connection, request)).await?;
        Ok(answer.map_err(|source| CallError::Io {
            addr: target.addr.clone(),
            source,
        }))
    }

    /// A connection from earlier requests: an idle one, or the result of an unfinished dial.
    async fn ready(&self, until: Instant) -> Result<Option<ControlConnection>, Elapsed> {
        let idle = self.idle.lock().pop();
        if idle.is_some() {
            return Ok(idle);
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
        request: &ControlRequest,
    ) -> io::Result<ControlResponse> {
        let id = control.next_id;
        control.next_id += 1;
        send(
            &mut control.connection,
            &Envelope {
                id,
                message: request.clone(),
            },
        )
        .await?;
        let frame = control
            .connection
            .next()
            .await
            .ok_or(io::ErrorKind::UnexpectedEof)??;
        let answer: Envelope<ControlResponse> = decode_message(frame)?;
        if answer.id != id {
            return Err(invalid_data(format!(
                "answer {} to request {id}",
                answer.id
            )));
        }
        let mut idle = self.idle.lock();
        if idle.len() < MAX_IDLE {
            idle.push(control);
        }
        Ok(answer.message)
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio::sync::Notify;

    use super::super::frame::connection;
    use super::super::handshake::{Support, Welcome, receive};
    use super::*;
    use rkv_types::NodeInfo;

    fn lane_to(addr: String, dir: &std::path::Path) -> ControlLane {
        let target = Target {
            id: 2,
            addr,
            instance: None,
        };
        ControlLane::new(Arc::new(Local::for_test(dir)), target)
    }

    #[tokio::test]
    async fn a_request_continues_the_dial_of_one_that_timed_out() {
        let dir = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let lane = lane_to(listener.local_addr().unwrap().to_string(), dir.path());
        let is_late = Notify::new();
        let slow_peer = async {
            let (stream, _) = listener.accept().await.unwrap();
            // A second dial would be refused.
            drop(listener);
            let mut connection = connection(stream);
            let welcomed = receive(&mut connection, async |_| {
                is_late.notified().await;
                Ok(Welcome {
                    support: Support::own(),
                    id: 2,
                    node: NodeInfo::default(),
                })
            });
            welcomed.await.unwrap().unwrap();
            let frame = connection.next().await.unwrap().unwrap();
            let asked: Envelope<ControlRequest> = decode_message(frame).unwrap();
            let answer = Envelope {
                id: asked.id,
                message: ControlResponse::ReadIndex(7),
            };
            send(&mut connection, &answer).await.unwrap();
        };
        let requests = async {
            let ask = |deadline| lane.call(ControlRequest::ReadIndex, deadline);
            let first = ask(Duration::from_millis(20)).await;
            assert!(
                matches!(first, Err(CallError::Deadline { .. })),
                "{first:?}"
            );
            is_late.notify_one();
            let second = ask(Duration::from_secs(60)).await;
            assert!(
                matches!(second, Ok(ControlResponse::ReadIndex(7))),
                "{second:?}"
            );
        };
        tokio::join!(slow_peer, requests);
    }
}

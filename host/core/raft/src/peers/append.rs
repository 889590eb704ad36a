//! The append lane: pipelined replication over one connection.
//!
//! One task sends the requests of openraft and reads the answers, without waiting for one answer before it sends
//! the next request.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use futures::stream::BoxStream;
use openraft::errors::{NetworkError, RPCError, Timeout};
use openraft::network::RPCTypes;
use openraft::raft::{AppendEntriesRequest, AppendResult, StreamAppendError, StreamAppendResult};
use tokio::time::{Instant, timeout};

use super::dial::keys;
use super::frame::{Connection, invalid_data, receive, send};
use super::message::{Append, AppendResponse, Envelope};
use super::notices::Outgoing;
use super::witness::Witness;
use crate::base::SetBack;
use rkv_types::{NodeId, failpoint};
use rkv_wire::{LogId, TypeConfig};

/// Requests in flight to one follower. Each has about 1 MiB of entries at most, so this limits what a leader buffers
/// for a slow follower.
const MAX_INFLIGHT: usize = 16;

/// If a follower takes longer than this for one append, replication to it starts again, with backoff.
const PROGRESS_DEADLINE: Duration = Duration::from_secs(5);

/// With the failpoint `quorum-not-awaited`, a follower that is silent for this long counts as having stored a request.
const UNSAFE_DEADLINE: Duration = Duration::from_millis(200);

/// The result of a call that openraft has asked for.
pub(super) type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

/// The answers to a stream of appends.
pub(super) type Answers<'s> = BoxStream<'s, RpcResult<AppendResult<TypeConfig>>>;

/// An open connection of the append lane.
#[derive(Debug)]
pub(super) struct AppendConnection {
    connection: Connection,
    next_id: u64,
    next_session: u64,
}

impl AppendConnection {
    pub(super) fn new(connection: Connection) -> Self {
        Self {
            connection,
            next_id: 0,
            next_session: 0,
        }
    }
}

/// Streams `input` over `connection`. When the stream has ended normally, the connection is put into `slot` for the
/// next one. Otherwise it is closed, because half a frame may have been sent.
pub(super) fn stream<'s, S>(
    slot: &'s mut Option<AppendConnection>,
    mut connection: AppendConnection,
    input: S,
    local: NodeId,
    target: Arc<Witness>,
) -> Answers<'s>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let session = Session {
        number: connection.next_session,
        first_id: connection.next_id,
        inflight: VecDeque::new(),
        outgoing: Outgoing::new(input),
        local,
        target,
    };
    connection.next_session += 1;
    let state = Some((slot, connection, session));
    Box::pin(futures::stream::unfold(state, async |state| {
        let (slot, mut connection, mut session) = state?;
        match session.step(&mut connection).await {
            Ok(Some(Ok(acked))) => Some((Ok(Ok(acked)), Some((slot, connection, session)))),
            Ok(Some(Err(rejected))) => {
                *slot = Some(connection);
                Some((Ok(Err(rejected.into())), None))
            }
            Ok(None) => {
                *slot = Some(connection);
                None
            }
            Err(error) => Some((Err(error), None)),
        }
    }))
}

/// A request without an answer so far.
struct InFlight {
    id: u64,
    /// The term of the leader.
    term: u64,
    last: Option<LogId>,
}

struct Session<S> {
    number: u64,
    /// Answers to earlier ids belong to an earlier session.
    first_id: u64,
    inflight: VecDeque<InFlight>,
    outgoing: Outgoing<S>,
    local: NodeId,
    target: Arc<Witness>,
}

impl<S> Session<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    /// Sends and receives until there is an answer. `None` if everything was sent and answered.
    async fn step(
        &mut self,
        lane: &mut AppendConnection,
    ) -> RpcResult<Option<StreamAppendResult<TypeConfig>>> {
        let is_unsafe = failpoint::is_armed("quorum-not-awaited");
        let patience = if is_unsafe {
            UNSAFE_DEADLINE
        } else {
            PROGRESS_DEADLINE
        };
        let mut deadline = Instant::now() + patience;
        loop {
            if self.outgoing.has_ended() && self.inflight.is_empty() {
                return Ok(None);
            }
            let may_send = self.inflight.len() < MAX_INFLIGHT && !self.outgoing.has_ended();
            tokio::select! {
                biased;
                answer = receive(&mut lane.connection), if !self.inflight.is_empty() => {
                    let answer = answer.map_err(|error| network(&error))?;
                    if let Some(result) = self.settle(answer)? {
                        return Ok(Some(result));
                    }
                    deadline = Instant::now() + patience;
                }
                request = self.outgoing.next(), if may_send => {
                    let Some(request) = request else { continue };
                    if self.inflight.is_empty() {
                        deadline = Instant::now() + patience;
                    }
                    // openraft never cancels a session, so a follower that stops reading must not block one.
                    let sent = timeout(PROGRESS_DEADLINE, self.send(lane, request)).await;
                    sent.map_err(|_| self.timed_out())?.map_err(|error| network(&error))?;
                }
                () = tokio::time::sleep_until(deadline), if !self.inflight.is_empty() => {
                    let sent = self.inflight.pop_front().filter(|_| is_unsafe);
                    let sent = sent.ok_or_else(|| self.timed_out())?;
                    self.first_id = sent.id + 1;
                    return Ok(Some(Ok(sent.last)));
                }
            }
        }
    }

    fn timed_out(&self) -> RPCError<TypeConfig> {
        RPCError::Timeout(Timeout {
            action: RPCTypes::AppendEntries,
            id: self.local,
            target: self.target.peer,
            timeout: PROGRESS_DEADLINE,
        })
    }

    async fn send(
        &mut self,
        lane: &mut AppendConnection,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> io::Result<()> {
        keys::check_entries(lane.connection.get_ref(), &request.entries)?;
        let id = lane.next_id;
        lane.next_id += 1;
        let (term, last) = (request.vote.leader_id.term, request.last_log_id());
        self.inflight.push_back(InFlight { id, term, last });
        let message = Append {
            session: self.number,
            request,
        };
        send(&mut lane.connection, &Envelope { id, message }).await
    }

    /// Matches an answer with its request. `None` if it belongs to an earlier session.
    fn settle(
        &mut self,
        answer: Envelope<AppendResponse>,
    ) -> RpcResult<Option<StreamAppendResult<TypeConfig>>> {
        if answer.id < self.first_id {
            return Ok(None);
        }
        let request = self.inflight.pop_front();
        let Some(InFlight { term, .. }) = request.filter(|request| request.id == answer.id) else {
            let error = invalid_data(format!("answer {} out of order", answer.id));
            return Err(network(&error));
        };
        self.outgoing.can_wait = answer.message.can_wait;
        if let Ok(Ok(Some(matching))) = &answer.message.result {
            self.target.note_acknowledged(term, matching.index);
        }
        match answer.message.result {
            // openraft must not see this: it assumes that a follower keeps what it has acknowledged.
            Ok(Err(StreamAppendError::Conflict(id)))
                if self.target.has_acknowledged(term, id.index) =>
            {
                self.target.note_set_back(Some(SetBack::Node));
                Err(NetworkError::from_string("the follower has lost entries").into())
            }
            Ok(result) => Ok(Some(result)),
            Err(reason) => Err(NetworkError::from_string(reason).into()),
        }
    }
}

fn network(error: &io::Error) -> RPCError<TypeConfig> {
    NetworkError::new(error).into()
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;

    use super::*;
    use crate::peers::testing::{append_request as request, connections};

    fn id(index: u64) -> LogId {
        LogId::new_term_index(1, index)
    }

    async fn connected() -> (AppendConnection, Connection) {
        let (leader, follower) = connections().await;
        (AppendConnection::new(leader), follower)
    }

    async fn answer(follower: &mut Connection, id: u64, matching: u64) {
        respond(follower, id, Ok(Some(self::id(matching)))).await;
    }

    async fn respond(follower: &mut Connection, id: u64, result: StreamAppendResult<TypeConfig>) {
        let message = AppendResponse {
            result: Ok(result),
            can_wait: false,
        };
        send(follower, &Envelope { id, message }).await.unwrap();
    }

    #[tokio::test]
    async fn each_request_gets_its_answer_in_order() {
        let (leader, mut follower) = connected().await;
        // Entries, the commit index alone, more entries.
        let input = futures::stream::iter([request(8, 10), request(10, 10), request(10, 11)]);
        let serve = async {
            for _ in 0..3 {
                follower.next().await.unwrap().unwrap();
            }
            for (id, matching) in [(0, 10), (1, 10), (2, 11)] {
                answer(&mut follower, id, matching).await;
            }
        };
        let mut slot = None;
        let answers = stream(&mut slot, leader, input, 1, Arc::new(Witness::new(2)));
        let answers = answers.map(|answer| answer.unwrap().unwrap());
        let (answers, ()) = tokio::join!(answers.collect::<Vec<_>>(), serve);
        assert_eq!(answers, [10, 10, 11].map(|index| Some(id(index))));
        assert!(slot.is_some(), "the session ended in order");
    }

    #[tokio::test]
    async fn sending_an_entry_with_ca_private_keys_without_tls_fails_and_transmits_nothing() {
        let (leader, mut follower) = connected().await;
        let next = Some(rkv_auth::AuthorityPair::default());
        let rotate = rkv_auth::Kind::Rotate(rkv_auth::Rotation { after: 0, next });
        let proposal = rkv_wire::Proposal::Auth(rotate.into());
        let mut request = request(8, 10);
        request.entries[1].payload = openraft::EntryPayload::Normal(proposal.into());
        let (mut slot, input) = (None, futures::stream::iter([request]));
        let answers = stream(&mut slot, leader, input, 1, Arc::new(Witness::new(2)));
        let answers = answers.collect::<Vec<_>>().await;
        assert!(matches!(answers[..], [Err(RPCError::Network(_))]));
        assert!(follower.next().await.is_none());
    }

    #[tokio::test]
    async fn a_follower_that_stops_reading_ends_the_session() {
        let (mut leader, _follower) = connected().await;
        leader.connection.codec_mut().set_max_bytes(usize::MAX);
        tokio::time::pause();
        // More than the buffers of both sockets hold.
        let input = futures::stream::repeat(request(0, 100_000));
        let mut slot = None;
        let answers = stream(&mut slot, leader, input, 1, Arc::new(Witness::new(2)));
        let answers = timeout(100 * PROGRESS_DEADLINE, answers.collect::<Vec<_>>()).await;
        assert!(matches!(answers.unwrap()[..], [Err(RPCError::Timeout(_))]));
    }

    #[tokio::test]
    async fn only_a_conflict_at_an_acknowledged_entry_marks_a_follower_as_having_lost_data() {
        for (prev, is_set_back) in [(11, false), (10, true)] {
            let (leader, mut follower) = connected().await;
            let input = futures::stream::iter([request(8, 10), request(prev, 12)]);
            let serve = async {
                for _ in 0..2 {
                    follower.next().await.unwrap().unwrap();
                }
                answer(&mut follower, 0, 10).await;
                respond(&mut follower, 1, Err(StreamAppendError::Conflict(id(prev)))).await;
            };
            let (mut slot, witness) = (None, Arc::new(Witness::new(2)));
            let answers = stream(&mut slot, leader, input, 1, Arc::clone(&witness));
            let (answers, ()) = tokio::join!(answers.collect::<Vec<_>>(), serve);
            assert_eq!(answers[1].is_err(), is_set_back);
            assert_eq!(witness.set_back().is_some(), is_set_back);
        }
    }
}

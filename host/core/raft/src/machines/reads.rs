//! Queries of a state machine.
//!
//! A linearizable query needs a read index, and queries that wait together share one. A query never joins a
//! request for a read index that began before it: the index could miss a write that was acknowledged in
//! between. The next request may begin before the previous one has ended: see [`serve_in_rounds`].

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{Mutex, mpsc, oneshot};

use super::ticks::ahead_ms;
use crate::base::{Pace, serve_in_rounds};
use crate::node::{RaftNode, ReadError};
use rkv_machine::{MachineHandle, QueryError};

/// The most queries of each kind that may wait on this node. More are refused: they would be
/// answered too late.
const MAX_WAITING: usize = 16_384;

/// The most queries that share a read index.
const MAX_BATCH: usize = 256;

/// The most queries that share a call into the module. Commands wait until the call ends, and each
/// answer can take a megabyte.
const MAX_CALL: usize = 32;

/// A query that waits for its answer.
#[derive(Debug)]
struct Query {
    caller: Option<Arc<str>>,
    /// `None` if the client only waits for this node to catch up.
    query: Option<Bytes>,
    answer: Client,
}

type Client = oneshot::Sender<Result<Bytes, ReadError>>;

/// Answers queries of one state machine.
#[derive(Debug, Clone)]
pub struct Reads {
    linearizable: mpsc::Sender<Query>,
    stale: mpsc::Sender<Query>,
    handle: MachineHandle,
    /// Locked during a batch of queries, so that commands wait for one batch at most.
    batch_turn: Arc<Mutex<()>>,
}

/// Answers the queries that wait.
struct Reader {
    node: Arc<RaftNode>,
    handle: MachineHandle,
    consistency: Consistency,
    /// Locked for a call into the module, so that commands do not queue behind a call of each round.
    turn: Mutex<()>,
}

/// Which writes a query must see.
#[derive(Debug, Clone, Copy)]
enum Consistency {
    /// The query sees every write that was acknowledged before it began.
    Linearizable,
    /// The query may miss writes that this node has not applied yet.
    Stale,
}

impl Reads {
    /// Answers queries until the last clone is dropped, or the tasks of the node end.
    pub(super) fn start(node: &Arc<RaftNode>, handle: MachineHandle) -> Self {
        let (linearizable, waiting) = mpsc::channel(MAX_WAITING);
        let (stale, waiting_stale) = mpsc::channel(MAX_WAITING);
        for (name, queue, consistency) in [
            ("reads", waiting, Consistency::Linearizable),
            ("stale reads", waiting_stale, Consistency::Stale),
        ] {
            let reader = Arc::new(Reader {
                node: Arc::clone(node),
                handle: handle.clone(),
                consistency,
                turn: Mutex::default(),
            });
            let paced = Arc::clone(node);
            let pace = move || match consistency {
                Consistency::Linearizable => paced.pace(MAX_BATCH),
                Consistency::Stale => Pace::serial(MAX_BATCH),
            };
            let round = move |batch: Vec<Query>| Arc::clone(&reader).serve(batch);
            let serve = serve_in_rounds(node.tasks.clone(), queue, pace, round);
            node.tasks.spawn(name, serve);
        }
        Self {
            linearizable,
            stale,
            handle,
            batch_turn: Arc::default(),
        }
    }

    /// Runs queries on one state of this node. If they would delay commands too long, only the first ones get an answer.
    pub async fn stale_batch(
        &self,
        caller: Option<&str>,
        queries: &[Bytes],
    ) -> Result<Vec<Result<Bytes, ReadError>>, ReadError> {
        let _turn = self.batch_turn.lock().await;
        let ahead_ms = ahead_ms(&self.handle.view());
        let (caller, queries) = (caller.map(Arc::from), queries.to_vec());
        let answers = self.handle.query_batch(caller, queries, ahead_ms).await?;
        let converted = |answer: Result<_, QueryError>| answer.map_err(ReadError::from);
        Ok(answers.into_iter().map(converted).collect())
    }

    /// Queries a state that contains every write acknowledged before this call. The module learns the `caller`.
    pub async fn linearizable(
        &self,
        caller: Option<Arc<str>>,
        query: Bytes,
    ) -> Result<Bytes, ReadError> {
        answer(&self.linearizable, caller, Some(query)).await
    }

    /// Queries the state of this node, which may be behind the leader's.
    pub async fn stale(&self, caller: Option<Arc<str>>, query: Bytes) -> Result<Bytes, ReadError> {
        answer(&self.stale, caller, Some(query)).await
    }

    /// Waits until the state of this node contains every write acknowledged before this call.
    pub async fn catch_up(&self) -> Result<(), ReadError> {
        answer(&self.linearizable, None, None).await.map(drop)
    }
}

impl Reader {
    async fn serve(self: Arc<Self>, mut batch: Vec<Query>) {
        // A closed channel means that the client has gone.
        batch.retain(|query| !query.answer.is_closed());
        if batch.is_empty() {
            return;
        }
        let caught_up = match self.consistency {
            Consistency::Linearizable => {
                let applied = |index| self.handle.wait_applied(index);
                self.node.reach_read_index(applied).await
            }
            Consistency::Stale => Ok(()),
        };
        for waiting in batch.extract_if(.., |query| query.query.is_none()) {
            // The client may have gone.
            let _ = waiting
                .answer
                .send(caught_up.clone().map(|()| Bytes::new()));
        }
        while let Some(first) = batch.first() {
            let caller = first.caller.clone();
            let same = batch.iter().take(MAX_CALL);
            let same = same.take_while(|query| query.caller == caller).count();
            let (queries, clients): (Vec<_>, Vec<_>) = batch
                .drain(..same)
                .map(|query| (query.query.unwrap_or_default(), query.answer))
                .unzip();
            let answers = match &caught_up {
                Ok(()) => {
                    let _turn = self.turn.lock().await;
                    let ahead_ms = ahead_ms(&self.handle.view());
                    let answers = self.handle.query(caller, queries, ahead_ms).await;
                    answers.map_err(ReadError::from)
                }
                Err(error) => Err(error.clone()),
            };
            reply(clients, answers);
        }
    }
}

/// Sends each client its answer, or the same error to all. Clients that have gone are ignored.
fn reply(clients: Vec<Client>, answers: Result<Vec<Result<Bytes, QueryError>>, ReadError>) {
    match answers {
        Ok(answers) => {
            for (client, answer) in clients.into_iter().zip(answers) {
                let _ = client.send(answer.map_err(ReadError::from));
            }
        }
        Err(error) => {
            for client in clients {
                let _ = client.send(Err(error.clone()));
            }
        }
    }
}

async fn answer(
    queue: &mpsc::Sender<Query>,
    caller: Option<Arc<str>>,
    query: Option<Bytes>,
) -> Result<Bytes, ReadError> {
    let (answer, answered) = oneshot::channel();
    queue.try_send(Query {
        caller,
        query,
        answer,
    })?;
    answered.await?
}

//! Hands proposals to openraft, in batches: each batch is written to the log and replicated as one.

use futures::FutureExt;
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use openraft::impls::ProgressResponder;
use openraft::raft::{ClientWriteResponse, ClientWriteResult};
use openraft::type_config::alias::WriteResponderOf;
use tokio::sync::mpsc;

use crate::base::receive_batch;
use rkv_machine::StateMachine;
use rkv_net::tasks::Tasks;
use rkv_wire::{Content, LogId, TypeConfig};

/// Proposals in one batch.
const MAX_BATCH: usize = 256;

/// The content of an entry, and where openraft sends its result.
type Queued = (Content, WriteResponderOf<TypeConfig>);

/// The result of a proposal.
pub(super) type Written = Result<
    ClientWriteResponse<TypeConfig>,
    Box<RaftError<TypeConfig, ClientWriteError<TypeConfig>>>,
>;

/// Proposes entries.
#[derive(Debug)]
pub(super) struct Proposer {
    raft: Raft<TypeConfig, StateMachine>,
    queue: mpsc::Sender<Queued>,
}

impl Proposer {
    /// Starts the batching task on `tasks`. `limit` is the number of proposals that are expected at
    /// once.
    pub(super) fn start(raft: Raft<TypeConfig, StateMachine>, limit: usize, tasks: &Tasks) -> Self {
        let (queue, queued) = mpsc::channel(limit.max(1));
        tasks.spawn("proposals", propose_all(raft.clone(), queued));
        Self { raft, queue }
    }

    /// Proposes an entry and waits until it is applied.
    pub(super) fn propose(&self, content: Content) -> impl Future<Output = Written> {
        self.enqueue(content).flatten()
    }

    /// Queues an entry behind all earlier ones. The returned future waits until the entry is applied.
    pub(super) async fn enqueue(&self, content: Content) -> impl Future<Output = Written> {
        let (responder, applied) = ProgressResponder::complete_only();
        // Use `reserve`, because the future of `send` would contain a second copy of the content.
        match self.queue.reserve().await {
            Ok(place) => place.send((content, responder)),
            // A dropped responder reports that openraft has stopped.
            Err(_) => drop(responder),
        }
        applied.map(|sent| self.written(sent))
    }

    /// As [`Self::propose`], but refused unless this node is the leader of `term`. May overtake other proposals.
    pub(super) async fn propose_in_term(&self, content: Content, term: u64) -> Written {
        let (responder, applied) = ProgressResponder::complete_only();
        let leader = *LogId::new_term_index(term, 0).committed_leader_id();
        let write = self.raft.write(content).with_leader(leader);
        write.responder(responder).await.map_err(RaftError::Fatal)?;
        self.written(applied.await)
    }

    /// Converts the result that a responder sent. If openraft stops, it drops the responder without
    /// sending a result.
    fn written<E>(&self, sent: Result<ClientWriteResult<TypeConfig>, E>) -> Written {
        match sent {
            Ok(result) => result.map_err(|error| RaftError::APIError(error).into()),
            Err(_) => {
                let state = self.raft.metrics().borrow_watched().running_state.clone();
                Err(RaftError::Fatal(state.err().unwrap_or(Fatal::Stopped)).into())
            }
        }
    }
}

async fn propose_all(raft: Raft<TypeConfig, StateMachine>, mut queue: mpsc::Receiver<Queued>) {
    let mut batch = Vec::with_capacity(MAX_BATCH);
    while receive_batch(&mut queue, &mut batch, MAX_BATCH).await {
        for (content, responder) in batch.drain(..) {
            // openraft's core merges what is in its queue. A dropped responder reports a failure.
            let _ = raft.client_write_ff(content, Some(responder)).await;
        }
    }
}

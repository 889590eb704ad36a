//! The append lane on the accepting side.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::SplitStream;
use futures::{Sink, SinkExt, Stream, StreamExt};
use openraft::errors::Fatal;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use parking_lot::Mutex;

use crate::consensus::Consensus;
use crate::peers::frame::{Connection, decode_message};
use crate::peers::message::{Append, AppendResponse, Envelope};
use rkv_wire::{TypeConfig, Wire};

/// The most answers that are sent together. Each has about a dozen bytes.
const MAX_BATCH: usize = 64;

/// The reading half of an append connection, which the streams of successive sessions share.
struct Requests {
    frames: SplitStream<Connection>,
    /// The first request of the next session, read by the session before it.
    ahead: Option<Envelope<Append>>,
    /// The error that ended the last session. Nothing after it can be read.
    broken: Option<io::Error>,
}

impl Requests {
    async fn peek(&mut self) -> io::Result<Option<&Envelope<Append>>> {
        if let Some(error) = self.broken.take() {
            return Err(error);
        }
        if self.ahead.is_none() {
            self.ahead = match self.frames.next().await {
                Some(frame) => Some(decode_message(frame?)?),
                None => None,
            };
        }
        Ok(self.ahead.as_ref())
    }

    /// The next request of `session`; `None` when the session or the connection is over.
    async fn next(&mut self, session: u64) -> Option<Envelope<Append>> {
        match self.peek().await {
            Ok(Some(append)) if append.message.session == session => self.ahead.take(),
            Ok(_) => None,
            Err(error) => {
                self.broken = Some(error);
                None
            }
        }
    }
}

/// Passes requests to openraft as they arrive, one session after the other, and answers in their order.
pub(super) async fn serve_appends(connection: Connection, consensus: &Consensus) -> io::Result<()> {
    let node = &consensus.node;
    let (mut answers, frames) = connection.split();
    let requests = Arc::new(tokio::sync::Mutex::new(Requests {
        frames,
        ahead: None,
        broken: None,
    }));
    loop {
        let session = match requests.lock().await.peek().await? {
            Some(append) => append.message.session,
            None => return Ok(()),
        };
        let ids = Arc::new(Mutex::new(VecDeque::new()));
        let stream = session_stream(session, Arc::clone(&requests), Arc::clone(&ids));
        let guard = Arc::clone(node);
        let stream = stream.take_while(move |request| std::future::ready(guard.admits(request)));
        let results = node.raft.stream_append(stream);
        answer(results, &ids, &mut answers, || {
            !consensus.waits_for_commits()
        })
        .await?;
    }
}

/// Sends the answers with the ids of their requests, in order. Answers that are ready together,
/// such as those that waited for the same log commit, are sent together, so that they wake the
/// leader only once.
async fn answer(
    results: impl Stream<Item = Result<AppendResult<TypeConfig>, Fatal<TypeConfig>>>,
    ids: &Mutex<VecDeque<u64>>,
    answers: &mut (impl Sink<Bytes, Error = io::Error> + Unpin),
    can_wait: impl Fn() -> bool,
) -> io::Result<()> {
    let mut results = std::pin::pin!(results.ready_chunks(MAX_BATCH));
    while let Some(ready) = results.next().await {
        let can_wait = can_wait();
        for result in ready {
            let id = ids.lock().pop_front();
            let Some(id) = id else {
                return Err(io::Error::other("an answer without a request"));
            };
            let result = result.map(|appended| appended.map_err(Into::into));
            let result = result.map_err(|fatal| fatal.to_string());
            let message = AppendResponse { result, can_wait };
            let frame = Bytes::from(Envelope { id, message }.to_wire());
            answers.feed(frame).await?;
        }
        answers.flush().await?;
    }
    Ok(())
}

fn session_stream(
    session: u64,
    requests: Arc<tokio::sync::Mutex<Requests>>,
    ids: Arc<Mutex<VecDeque<u64>>>,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static {
    futures::stream::unfold((requests, ids), move |(requests, ids)| async move {
        let append = requests.lock().await.next(session).await?;
        ids.lock().push_back(append.id);
        Some((append.message.request, (requests, ids)))
    })
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Poll};

    use tokio::sync::mpsc;

    use super::*;
    use rkv_wire::LogId;

    /// Records the frames, and their number at each flush.
    #[derive(Default)]
    struct Recorder {
        fed: Vec<Bytes>,
        flushed: Vec<usize>,
    }

    impl Sink<Bytes> for Recorder {
        type Error = io::Error;

        fn poll_ready(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn start_send(mut self: Pin<&mut Self>, frame: Bytes) -> io::Result<()> {
            self.fed.push(frame);
            Ok(())
        }

        fn poll_flush(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            let fed = self.fed.len();
            self.flushed.push(fed);
            Poll::Ready(Ok(()))
        }

        fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    fn matching(index: u64) -> Option<LogId> {
        Some(LogId::new_term_index(1, index))
    }

    #[tokio::test]
    async fn answers_that_are_ready_together_are_sent_together_and_in_order() {
        let ids = Mutex::new(VecDeque::from([7, 8, 9]));
        let (sender, mut results) = mpsc::channel(8);
        let results = futures::stream::poll_fn(move |context| results.poll_recv(context));
        let mut wire = Recorder::default();
        for index in [1, 2] {
            sender.try_send(Ok(Ok(matching(index)))).unwrap();
        }
        let later = async move {
            tokio::task::yield_now().await;
            sender.try_send(Ok(Ok(matching(3)))).unwrap();
        };
        let (answered, ()) = tokio::join!(answer(results, &ids, &mut wire, || true), later);
        answered.unwrap();
        assert_eq!(wire.flushed, [2, 3]);
        for (frame, (id, index)) in wire.fed.iter().zip([(7, 1), (8, 2), (9, 3)]) {
            let answer: Envelope<AppendResponse> = decode_message(frame.clone()).unwrap();
            assert_eq!(answer.id, id);
            assert!(answer.message.can_wait);
            assert!(matches!(answer.message.result, Ok(Ok(last)) if last == matching(index)));
        }
    }

    #[tokio::test]
    async fn an_answer_without_a_request_is_an_error() {
        let results = futures::stream::iter([Ok(Ok(matching(1)))]);
        let (ids, mut wire) = (Mutex::default(), Recorder::default());
        assert!(answer(results, &ids, &mut wire, || true).await.is_err());
    }
}

//! Holds back commit notices, which are appends without entries, from a follower that can wait for them.
//!
//! Every append carries the commit index, so the next entries make a notice needless. That saves a lone writer half of its
//! messages.

use std::pin::Pin;
use std::time::Duration;

use futures::stream::Fuse;
use futures::{Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, Sleep, sleep_until};

use rkv_wire::TypeConfig;

/// How long a notice is held at most. The first read on a follower may wait this long.
const MAX_DELAY: Duration = Duration::from_millis(5);

type Request = AppendEntriesRequest<TypeConfig>;

/// The requests of openraft, without the notices that later requests have replaced.
pub(super) struct Outgoing<S> {
    /// From the follower's last answer.
    pub(super) can_wait: bool,
    input: Fuse<S>,
    held: Option<Request>,
    /// Not restarted for each notice, because setting a short timer costs two system calls.
    timer: Pin<Box<Sleep>>,
}

impl<S: Stream<Item = Request> + Unpin> Outgoing<S> {
    pub(super) fn new(input: S) -> Self {
        Self {
            can_wait: false,
            input: input.fuse(),
            held: None,
            timer: Box::pin(sleep_until(Instant::now())),
        }
    }

    /// Whether every request has been returned or replaced.
    pub(super) fn has_ended(&self) -> bool {
        self.input.is_done()
    }

    /// The next request to send. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Request> {
        while self.can_wait || self.held.is_none() {
            let request = tokio::select! {
                biased;
                request = self.input.next() => request,
                () = &mut self.timer, if self.held.is_some() => None,
            };
            let Some(request) = request else { break };
            let has_entries = !request.entries.is_empty();
            self.held = Some(request);
            if has_entries || !self.can_wait {
                break;
            }
            let now = Instant::now();
            if self.timer.deadline() <= now {
                self.timer.as_mut().reset(now + MAX_DELAY);
            }
        }
        self.held.take()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::stream::{iter, pending};

    use super::*;
    use crate::peers::testing::append_request;

    /// The requests after which a leader falls silent, each as its previous and its last index.
    fn outgoing(requests: &[(u64, u64)]) -> Outgoing<impl Stream<Item = Request> + Unpin> {
        let requests = iter(requests).map(|&(prev, last)| append_request(prev, last));
        let mut outgoing = Outgoing::new(requests.chain(pending()));
        outgoing.can_wait = true;
        outgoing
    }

    fn sent_at_once(outgoing: &mut Outgoing<impl Stream<Item = Request> + Unpin>) -> Vec<usize> {
        let requests = std::iter::from_fn(|| outgoing.next().now_or_never().flatten());
        requests.map(|request| request.entries.len()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_index_update_is_sent_with_the_next_entries_or_alone_after_the_maximum_delay()
    {
        let mut outgoing = outgoing(&[(1, 2), (2, 2), (2, 4), (4, 4)]);
        assert_eq!(sent_at_once(&mut outgoing), [1, 2]);
        let held_since = Instant::now();
        assert!(outgoing.next().await.unwrap().entries.is_empty());
        assert_eq!(held_since.elapsed(), MAX_DELAY);
    }

    #[tokio::test(start_paused = true)]
    async fn a_delayed_commit_index_update_is_sent_at_once_when_the_follower_starts_waiting() {
        let mut outgoing = outgoing(&[(1, 2), (2, 2)]);
        assert_eq!(sent_at_once(&mut outgoing), [1]);
        outgoing.can_wait = false;
        assert_eq!(sent_at_once(&mut outgoing), [0]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_delayed_commit_index_update_is_sent_when_the_replication_session_ends() {
        let mut outgoing = Outgoing::new(iter([append_request(2, 2)]));
        outgoing.can_wait = true;
        assert_eq!(sent_at_once(&mut outgoing), [0]);
        assert!(outgoing.has_ended());
    }
}

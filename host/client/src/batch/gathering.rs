//! Puts the attempts that begin in one turn of the scheduler into one batch.
//!
//! Only attempts are shared. Each call keeps its own retry loop, and so its own deadline and errors. No task sends a
//! batch: all its callers poll one future, so the request continues as long as any caller waits.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::{BoxFuture, FutureExt, Shared, WeakShared};
use tokio::sync::oneshot;

use super::wire::{Entry, Room, Sent};
use crate::Client;
use crate::answer::Limit;
use crate::identity::Identity;
use crate::transport::{Call, Node};

/// Each call searches the open batches. If there are this many and none fits, the call goes alone.
const MAX_OPEN: usize = 64;

type Sending = BoxFuture<'static, ()>;

/// The batches that calls can still join.
#[derive(Debug, Default)]
pub(crate) struct Gathering(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    open: Vec<Open>,
    last_id: u64,
}

#[derive(Debug)]
struct Open {
    id: u64,
    node: Node,
    identity: Arc<Identity>,
    subject: Option<Arc<str>>,
    limit: Limit,
    room: Room,
    /// A call whose sender is dropped goes alone.
    calls: Vec<(Arc<Entry>, oneshot::Sender<Sent>)>,
    /// Weak, because the future owns a client.
    sending: Option<WeakShared<Sending>>,
}

impl Gathering {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn close(&self, id: u64) -> Option<Open> {
        let open = &mut self.state().open;
        Some(open.remove(open.iter().position(|batch| batch.id == id)?))
    }
}

impl Client {
    /// Returns a client that sends each call in a request of its own, so that no call waits for a slower one.
    #[must_use]
    pub fn without_batches(&self) -> Self {
        Self {
            gathers: false,
            ..self.clone()
        }
    }

    /// Like [`Self::send`], but shares the request with other calls of this turn.
    pub(crate) async fn send_together(&self, node: &Node, call: &Call, limit: Limit) -> Sent {
        if let Some(entry) = &call.entry
            && let Some((sending, mut outcome)) = self.join(node, entry, limit)
        {
            tokio::task::yield_now().await;
            sending.await;
            if let Ok(sent) = outcome.try_recv() {
                return sent;
            }
        }
        self.send(node, call, limit).await
    }

    /// Adds a call to a batch. The first poll of the returned future closes the batch.
    fn join(
        &self,
        node: &Node,
        entry: &Arc<Entry>,
        limit: Limit,
    ) -> Option<(Shared<Sending>, oneshot::Receiver<Sent>)> {
        let (sender, outcome) = oneshot::channel();
        let call = (Arc::clone(entry), sender);
        let mut state = self.shared.gathering.state();
        for batch in &mut state.open {
            if Arc::ptr_eq(&batch.identity, &self.identity)
                && batch.subject == self.subject
                && batch.node == *node
                && batch.limit.is_near(limit)
                && batch.room.take(entry)
                && let Some(sending) = batch.sending.as_ref().and_then(WeakShared::upgrade)
            {
                batch.calls.push(call);
                return Some((sending, outcome));
            }
        }
        let is_awaited = |batch: &Open| batch.calls.iter().any(|(_, sender)| !sender.is_closed());
        state.open.retain(is_awaited);
        if state.open.len() >= MAX_OPEN {
            return None;
        }
        state.last_id += 1;
        let id = state.last_id;
        let sending = self.clone().send_gathered(id).boxed().shared();
        let mut room = Room::of(entry);
        room.take(entry);
        state.open.push(Open {
            id,
            node: node.clone(),
            identity: Arc::clone(&self.identity),
            subject: self.subject.clone(),
            limit,
            room,
            calls: vec![call],
            sending: sending.downgrade(),
        });
        Some((sending, outcome))
    }

    async fn send_gathered(self, id: u64) {
        let Some(mut batch) = self.shared.gathering.close(id) else {
            return;
        };
        batch.calls.retain(|(_, sender)| !sender.is_closed());
        if batch.calls.len() < 2 {
            return;
        }
        let (entries, senders): (Vec<_>, Vec<_>) = batch.calls.into_iter().unzip();
        // Boxed, so that a lone call allocates little.
        let outcomes = Box::pin(self.send_batch(&batch.node, &entries, batch.limit)).await;
        for (sender, sent) in senders.into_iter().zip(outcomes) {
            if let Some(sent) = sent {
                // The caller may have gone.
                let _ = sender.send(sent);
            }
        }
    }
}

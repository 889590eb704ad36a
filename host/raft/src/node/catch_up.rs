//! Waits until the cluster state (members, users, modules and the list of machines) is up to date.
//! A slow machine does not delay this wait.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use super::RaftNode;
use super::read_index::{ReadError, ReadIndex};
use crate::base::receive_batch;

/// Requests that may wait on this node. More are refused: they would be answered too late.
const MAX_WAITING: usize = 16_384;

type Client = oneshot::Sender<Result<(), ReadError>>;

/// Lets requests that wait together share a read index.
#[derive(Debug, Clone)]
pub(crate) struct CatchUp(mpsc::Sender<Client>);

impl CatchUp {
    pub(crate) fn start(node: &Arc<RaftNode>) -> Self {
        let (queue, waiting) = mpsc::channel(MAX_WAITING);
        node.tasks
            .spawn("catch-up", serve(Arc::clone(node), waiting));
        Self(queue)
    }

    /// Waits until the cluster's state on this node has every change that was acknowledged before this call.
    pub(crate) async fn wait(&self) -> Result<(), ReadError> {
        let (answer, answered) = oneshot::channel();
        self.0.try_send(answer)?;
        answered.await?
    }
}

async fn serve(node: Arc<RaftNode>, mut waiting: mpsc::Receiver<Client>) {
    let read_index = ReadIndex::new(Arc::clone(&node));
    let mut batch: Vec<Client> = Vec::new();
    while receive_batch(&mut waiting, &mut batch, MAX_WAITING).await {
        batch.retain(|client| !client.is_closed());
        if batch.is_empty() {
            continue;
        }
        let caught_up = read_index
            .reach(|index| node.machines.wait_dispatched(index))
            .await;
        for client in batch.drain(..) {
            // The client may have gone.
            let _ = client.send(caught_up.clone());
        }
    }
}

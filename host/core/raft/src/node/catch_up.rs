//! Waits until the cluster state (members, users, modules and the list of machines) is up to date.
//! A slow machine does not delay this wait.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use super::RaftNode;
use super::read_index::ReadError;
use crate::base::serve_in_rounds;

/// Requests that may wait on this node. More are refused: they would be answered too late.
const MAX_WAITING: usize = 16_384;

type Client = oneshot::Sender<Result<(), ReadError>>;

/// Lets requests that wait together share a read index.
#[derive(Debug, Clone)]
pub(crate) struct CatchUp(mpsc::Sender<Client>);

impl CatchUp {
    pub(crate) fn start(node: &Arc<RaftNode>) -> Self {
        let (queue, waiting) = mpsc::channel(MAX_WAITING);
        let (paced, served) = (Arc::clone(node), Arc::clone(node));
        let pace = move || paced.pace(MAX_WAITING);
        let round = move |batch: Vec<Client>| serve(Arc::clone(&served), batch);
        let rounds = serve_in_rounds(node.tasks.clone(), waiting, pace, round);
        node.tasks.spawn("catch-up", rounds);
        Self(queue)
    }

    /// Waits until the cluster's state on this node has every change that was acknowledged before this call.
    pub(crate) async fn wait(&self) -> Result<(), ReadError> {
        let (answer, answered) = oneshot::channel();
        self.0.try_send(answer)?;
        answered.await?
    }
}

async fn serve(node: Arc<RaftNode>, mut batch: Vec<Client>) {
    batch.retain(|client| !client.is_closed());
    if batch.is_empty() {
        return;
    }
    let dispatched = |index| node.machines.wait_dispatched(index);
    let caught_up = node.reach_read_index(dispatched).await;
    for client in batch {
        // The client may have gone.
        let _ = client.send(caught_up.clone());
    }
}

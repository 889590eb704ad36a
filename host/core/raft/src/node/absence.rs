//! Tracks whether a node is still catching up after an absence: a period without a leader, because
//! the node was suspended or disconnected.
//!
//! The node's own commit index is no evidence: the first messages that it gets may have waited in
//! its sockets all that time. So the node asks the leader for a read index, and is not ready until
//! it has applied that index.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use super::RaftNode;

/// The pause after a read index was refused.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How long machines other than `main` may delay readiness. A machine that is slow on all nodes
/// must not take the whole cluster out of service after an election.
const OTHER_MACHINES_DEADLINE: Duration = Duration::from_secs(10);

/// Counts the times that this node has lost contact with its leader.
#[derive(Debug, Default)]
pub(crate) struct Absences {
    ended: watch::Sender<u64>,
    /// The number of absences after which the node has caught up.
    made_up: AtomicU64,
}

impl Absences {
    /// Records that an absence has ended, because a leader has called.
    pub(super) fn note_return(&self) {
        self.ended.send_modify(|count| *count += 1);
    }

    /// Whether the node may still lack writes from its last absence.
    pub(crate) fn is_catching_up(&self) -> bool {
        self.made_up.load(Ordering::Relaxed) < *self.ended.borrow()
    }
}

/// Notes when the node has caught up after each absence.
pub(crate) async fn follow_absences(node: Arc<RaftNode>) {
    let mut ended = node.absences.ended.subscribe();
    loop {
        let count = *ended.borrow_and_update();
        if node.absences.is_catching_up() {
            let Ok(index) = node.read_index().await else {
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            };
            node.machines.main().wait_applied(index).await;
            let others = node.machines.wait_applied(index);
            let _ = tokio::time::timeout(OTHER_MACHINES_DEADLINE, others).await;
            node.absences.made_up.store(count, Ordering::Relaxed);
        }
        if ended.changed().await.is_err() {
            return;
        }
    }
}

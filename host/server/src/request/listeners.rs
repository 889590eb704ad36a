//! Limits the number of clients that wait for key changes or machine events.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The node's limit on watches, long polls and event streams together. Clones share the count.
#[derive(Debug, Clone)]
pub(crate) struct Listeners {
    permits: Arc<Semaphore>,
    limit: usize,
}

#[derive(Debug, thiserror::Error)]
#[error("too many clients wait for changes or events on this node: the limit is {limit}")]
pub(crate) struct TooManyListeners {
    pub(crate) limit: usize,
}

impl Listeners {
    pub(crate) fn new(limit: usize) -> Self {
        let permits = Arc::new(Semaphore::new(limit));
        Self { permits, limit }
    }

    /// Counts one more listener until the permit is dropped.
    pub(crate) fn admit(&self) -> Result<OwnedSemaphorePermit, TooManyListeners> {
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        permit.map_err(|_| TooManyListeners { limit: self.limit })
    }

    pub(crate) fn count(&self) -> usize {
        self.limit - self.permits.available_permits()
    }
}

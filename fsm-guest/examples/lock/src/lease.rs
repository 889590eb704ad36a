//! A lease on a lock.

use rkv_fsm::Context;
use serde::{Deserialize, Serialize};

/// The lease of a lock that is held.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(crate) owner: String,
    /// The log index of the command that acquired the lock. So later holders always have higher
    /// tokens, even if the state was restored from a backup.
    pub(crate) token: u64,
    /// When the lease expires, in steady time.
    pub(crate) ends_ms: u64,
}

impl Lease {
    /// The remaining time in ms.
    pub(crate) fn ttl_ms(&self, now: &Context) -> u64 {
        self.ends_ms.saturating_sub(now.steady_ms)
    }
}

//! Leader changes and failed proposals.

use prometheus::IntCounter;

use super::{Page, counter};

/// Consensus metrics. Clones share the values.
#[derive(Debug, Clone)]
pub struct ConsensusMetrics {
    /// Changes of the leader, the first leader included.
    pub leader_changes: IntCounter,
    /// Proposals of this node that were not acknowledged, excluding redirects to the leader.
    pub failed_proposals: IntCounter,
}

impl Default for ConsensusMetrics {
    fn default() -> Self {
        Self {
            leader_changes: counter(
                "rkv_raft_leader_changes_total",
                "Changes of the leader that this node has seen.",
            ),
            failed_proposals: counter(
                "rkv_raft_proposals_failed_total",
                "Proposals made here that were not acknowledged, without those for another leader.",
            ),
        }
    }
}

impl ConsensusMetrics {
    /// Adds everything recorded to `page`.
    pub fn write(&self, page: &mut Page) {
        page.record(&self.leader_changes);
        page.record(&self.failed_proposals);
    }
}

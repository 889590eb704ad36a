//! Adapts the rounds of reads and renewals to the distance of the peers.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;

use super::RaftNode;
use crate::base::Pace;
use crate::peers::ControlLane;

impl RaftNode {
    /// The pace for rounds that wait for the leader or, on the leader, for a majority.
    pub fn pace(&self, max_batch: usize) -> Pace {
        match self.lane_to_leader().or_else(|| self.lane_to_majority()) {
            Some(lane) if !lane.is_crowded() => {
                Pace::at_distance(lane.round_trips.distance(), max_batch)
            }
            _ => Pace::serial(max_batch),
        }
    }

    /// The lane to the most distant voter of the nearest majority. `None` if there is no other voter.
    fn lane_to_majority(&self) -> Option<Arc<ControlLane>> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let others = membership.voter_ids().filter(|id| *id != self.local.id);
        let mut lanes: Vec<Arc<ControlLane>> = others
            .filter_map(|id| Some(self.network.control(id, membership.get_node(&id)?)))
            .collect();
        // Cached, because a new sample must not change a key during the sort.
        lanes.sort_by_cached_key(|lane| lane.round_trips.distance());
        let needed = lanes.len().div_ceil(2);
        lanes.into_iter().take(needed).next_back()
    }
}

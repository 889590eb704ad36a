//! Limits the open connections of each peer.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::peers::forward;
use rkv_types::NodeId;

/// The most connections of one member: those for forwarded commands, and some for the other lanes.
const MAX_OF_MEMBER: usize = forward::MAX_CONNECTIONS + 64;

/// The most connections of all non-members together. A new node counts as a non-member until its
/// membership is applied here.
const MAX_OF_UNKNOWN: usize = 64;

/// Counts the connections that have completed their handshake.
#[derive(Debug, Default)]
pub(super) struct Peers {
    /// The free slots of each member. Non-members share those under `None`.
    slots: Mutex<HashMap<Option<NodeId>, Arc<Semaphore>>>,
}

/// A counted connection. Dropping it makes room for another one.
pub(super) type PeerSlot = OwnedSemaphorePermit;

impl Peers {
    /// Counts a connection of a member, or of an unknown node.
    ///
    /// # Errors
    /// The limit, if it is reached.
    pub(super) fn admit(&self, member: Option<NodeId>) -> Result<PeerSlot, usize> {
        let limit = member.map_or(MAX_OF_UNKNOWN, |_| MAX_OF_MEMBER);
        let mut slots = self.slots.lock();
        slots.retain(|_, free| Arc::strong_count(free) > 1);
        let free = slots
            .entry(member)
            .or_insert_with(|| Semaphore::new(limit).into());
        Arc::clone(free).try_acquire_owned().map_err(|_| limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_peer_has_its_own_connection_limit() {
        let peers = Peers::default();
        // The second round needs the slots that the first has given back.
        for _ in 0..2 {
            let mut open = Vec::new();
            for (member, limit) in [(Some(1), MAX_OF_MEMBER), (None, MAX_OF_UNKNOWN)] {
                open.extend((0..limit).map(|_| peers.admit(member).unwrap()));
                assert_eq!(peers.admit(member).unwrap_err(), limit);
            }
            assert!(peers.admit(Some(2)).is_ok());
        }
    }
}

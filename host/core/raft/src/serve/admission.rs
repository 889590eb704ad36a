//! Limits the open connections of each peer.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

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
    /// The number of connections of each member. Those of non-members are counted under `None`.
    open: Mutex<HashMap<Option<NodeId>, usize>>,
}

/// A counted connection. Dropping it makes room for another one.
#[derive(Debug)]
pub(super) struct PeerSlot {
    peers: Arc<Peers>,
    member: Option<NodeId>,
}

impl Peers {
    /// Counts a connection of a member, or of an unknown node.
    ///
    /// # Errors
    /// The limit, if it is reached.
    pub(super) fn admit(self: &Arc<Self>, member: Option<NodeId>) -> Result<PeerSlot, usize> {
        let limit = match member {
            Some(_) => MAX_OF_MEMBER,
            None => MAX_OF_UNKNOWN,
        };
        let mut open = self.open.lock();
        let count = open.entry(member).or_insert(0);
        if *count >= limit {
            return Err(limit);
        }
        *count += 1;
        Ok(PeerSlot {
            peers: Arc::clone(self),
            member,
        })
    }
}

impl Drop for PeerSlot {
    fn drop(&mut self) {
        let mut open = self.peers.open.lock();
        if let Some(count) = open.get_mut(&self.member) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.member);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_has_a_limit_of_its_own() {
        let peers = Arc::new(Peers::default());
        let of_one: Vec<_> = (0..MAX_OF_MEMBER)
            .map(|_| peers.admit(Some(1)).unwrap())
            .collect();
        assert_eq!(peers.admit(Some(1)).unwrap_err(), MAX_OF_MEMBER);
        let of_unknown: Vec<_> = (0..MAX_OF_UNKNOWN)
            .map(|_| peers.admit(None).unwrap())
            .collect();
        assert_eq!(peers.admit(None).unwrap_err(), MAX_OF_UNKNOWN);
        assert!(peers.admit(Some(2)).is_ok());
        drop((of_one, of_unknown));
        assert!(peers.open.lock().is_empty());
    }
}

//! How a node learns that it was removed from its cluster.
//!
//! The leader stops replicating to a node as soon as the membership without it is in effect, so a
//! removed node may never get that entry. But members refuse its handshakes. One refusal is no
//! proof, since a single peer may be wrong. A node considers itself removed if the voters that do
//! not refuse it are not a majority, because it could not win an election anyway. The conclusion is
//! not stored, and is dropped once a leader calls.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;

use crate::node::RaftNode;
use crate::peers::{DialError, HandshakeError, Lane, Refusal, Target, dial};
use rkv_types::{NodeId, NodeInfo};

/// How often a node without a leader asks its peers.
const ASK_INTERVAL: Duration = Duration::from_secs(2);

/// How long a peer may take to answer.
const ASK_DEADLINE: Duration = Duration::from_secs(2);

/// Checks whether this node was removed whenever it has no leader, and logs it once. Never returns.
pub async fn watch_for_removal(node: Arc<RaftNode>) {
    let mut is_logged = false;
    loop {
        tokio::time::sleep(ASK_INTERVAL).await;
        let before = node.is_refused.load(Ordering::Relaxed);
        let is_refused = is_without_leader(&node) && ask(&node).await.unwrap_or(before);
        node.is_refused.store(is_refused, Ordering::Relaxed);
        let removal = node.removal();
        match &removal {
            Some(reason) if !is_logged => tracing::error!("{reason}"),
            None if is_logged => tracing::warn!("this node is a member after all"),
            _ => {}
        }
        is_logged = removal.is_some();
    }
}

fn is_without_leader(node: &RaftNode) -> bool {
    !node.view().is_leader() && node.leader_contact_age() > node.quorum_deadline
}

/// Asks the voters that this node knows whether it was removed. `None` if too few of them answer.
async fn ask(node: &RaftNode) -> Option<bool> {
    let view = node.view();
    let voters = view.voters();
    let others = voters.iter().filter(|id| **id != node.local.id);
    let others = others.filter_map(|id| Some((*id, view.membership().get_node(id)?)));
    let answers = join_all(others.map(|(id, peer)| refuses(node, id, peer))).await;
    judge(&answers, voters.len())
}

/// Whether so many voters refused this node that the rest are not a majority. `None` if too few
/// refused it and none accepted it.
fn judge(refused: &[Option<bool>], voters: usize) -> Option<bool> {
    let count = |answer| {
        refused
            .iter()
            .filter(|refusal| **refusal == Some(answer))
            .count()
    };
    let (refusals, acceptances) = (count(true), count(false));
    if refusals > 0 && refusals * 2 >= voters {
        return Some(true);
    }
    (acceptances > 0).then_some(false)
}

/// Whether a peer refuses the handshake because this node was removed. `None` if the peer does not
/// answer, or refuses for another reason.
async fn refuses(node: &RaftNode, id: NodeId, peer: &NodeInfo) -> Option<bool> {
    let target = Target {
        instance: None,
        ..Target::of(id, peer)
    };
    let dialled = dial(&node.local, &target, Lane::Control);
    match tokio::time::timeout(ASK_DEADLINE, dialled).await.ok()? {
        Ok(_) => Some(false),
        Err(DialError::Handshake(HandshakeError::Refused { refusal, .. })) => {
            (refusal == Refusal::Retired(node.local.id)).then_some(true)
        }
        Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_considers_itself_removed_once_at_least_half_of_the_voters_refuse_it() {
        for (voters, enough) in [(1, 1), (2, 1), (3, 2), (4, 2), (5, 3), (7, 4)] {
            let refused = vec![Some(true); enough];
            assert_eq!(judge(&refused, voters), Some(true), "{enough} of {voters}");
            assert_eq!(judge(&refused[1..], voters), None, "{voters}");
        }
    }

    #[test]
    fn a_single_refusal_or_unresponsive_peers_do_not_mark_a_node_as_removed() {
        assert_eq!(judge(&[Some(true), Some(false)], 3), Some(false));
        assert_eq!(judge(&[Some(true), None], 3), None);
        assert_eq!(judge(&[None, None], 3), None);
        assert_eq!(judge(&[], 0), None);
    }
}

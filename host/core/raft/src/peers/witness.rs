//! Records what this node has seen a peer store, for [`crate::node::set_back`].

use parking_lot::Mutex;

use crate::base::SetBack;
use rkv_types::{LogIndex, NodeId};

/// A lower bound of what a node has on its disk. Neither number decreases during the life of a data directory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Durable {
    /// The term of the node's vote.
    pub(crate) term: u64,
    /// A committed entry that the node has stored.
    pub(crate) index: Option<LogIndex>,
}

impl Durable {
    /// Whether this includes all of `other`.
    pub(crate) fn covers(self, other: Self) -> bool {
        self.term >= other.term && self.index >= other.index
    }
}

/// What this process knows about the disk of one peer.
#[derive(Debug)]
pub(crate) struct Witness {
    pub(crate) peer: NodeId,
    seen: Mutex<Seen>,
}

#[derive(Debug, Default)]
struct Seen {
    durable: Durable,
    /// The last term in which this node led, and the last entry that the peer acknowledged in that term.
    acknowledged: Option<(u64, LogIndex)>,
    set_back: Option<SetBack>,
}

impl Witness {
    pub(crate) fn new(peer: NodeId) -> Self {
        Self {
            peer,
            seen: Mutex::default(),
        }
    }

    /// Records what the peer has stored. Returns the highest term and index seen so far.
    pub(crate) fn note_durable(&self, durable: Durable) -> Durable {
        let most = &mut self.seen.lock().durable;
        most.term = most.term.max(durable.term);
        most.index = most.index.max(durable.index);
        *most
    }

    /// Records that the peer has acknowledged the log up to `index`, which this node sent as the leader of `term`.
    pub(super) fn note_acknowledged(&self, term: u64, index: LogIndex) {
        let acknowledged = &mut self.seen.lock().acknowledged;
        *acknowledged = (*acknowledged).max(Some((term, index)));
    }

    /// Whether the peer has acknowledged this entry in `term`. Earlier terms prove nothing: another leader may have
    /// replaced their entries.
    pub(super) fn has_acknowledged(&self, term: u64, index: LogIndex) -> bool {
        let acknowledged = self.seen.lock().acknowledged;
        acknowledged.is_some_and(|last| last.0 == term && last.1 >= index)
    }

    /// Why the peer must not take part any more, if that is known.
    pub(crate) fn set_back(&self) -> Option<SetBack> {
        self.seen.lock().set_back
    }

    /// Records whether the peer must not take part any more, and logs it when that begins.
    pub(crate) fn note_set_back(&self, set_back: Option<SetBack>) {
        let before = std::mem::replace(&mut self.seen.lock().set_back, set_back);
        if let Some(found) = set_back.filter(|_| set_back != before) {
            tracing::error!("{}", found.reason(self.peer));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn durable(term: u64, index: LogIndex) -> Durable {
        let index = Some(index);
        Durable { term, index }
    }

    #[test]
    fn a_peer_that_reports_an_older_vote_or_a_shorter_log_than_before_is_detected() {
        let witness = Witness::new(2);
        witness.note_durable(durable(3, 10));
        witness.note_durable(durable(2, 39));
        let most = witness.note_durable(Durable::default());
        assert!(durable(3, 39).covers(most));
        assert!(!durable(2, 50).covers(most));
        assert!(!durable(4, 38).covers(most));
    }

    #[test]
    fn an_acknowledgement_counts_only_in_its_term() {
        let witness = Witness::new(2);
        witness.note_acknowledged(1, 39);
        assert!(witness.has_acknowledged(1, 39));
        assert!(!witness.has_acknowledged(1, 40));
        assert!(!witness.has_acknowledged(3, 20));
        witness.note_acknowledged(3, 15);
        assert!(!witness.has_acknowledged(3, 20));
    }
}

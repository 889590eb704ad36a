//! Detects a member whose data directory was set back to an earlier copy, such as a snapshot of its virtual machine.
//!
//! Raft assumes that a node forgets neither a vote nor an entry that it has acknowledged. A node that does can help to elect
//! a second leader in one term, or a leader that lacks committed entries. So it leaves the cluster, like a node that has lost
//! its disk. The directory itself looks intact, and only other nodes can tell:
//!
//! - Each member regularly reports its term and last durable entry to all other members. They
//!   answer with the highest values that they have seen from it ([`Witness`]). A starting node
//!   reports before it votes or accepts entries.
//! - A heartbeat names the last entry that its receiver has acknowledged. A conflict shows both nodes that the entry is lost.
//!
//! Witnesses keep nothing on disk, so that a whole cluster can start from copies of its directories. A majority that was set
//! back unnoticed can therefore elect a leader that lacks committed entries. A node that still has those entries stops as well,
//! because openraft would mix the two histories, and a snapshot would replace the entries.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;

use super::RaftNode;
use crate::base::{ClusterView, SetBack};
use crate::peers::{ControlLane, ControlRequest, ControlResponse, Durable, Witness, term_changes};
use rkv_types::NodeId;
use rkv_wire::{LogId, TypeConfig, Vote};

/// The pause between two reports to the other members.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// How long a member may take to answer a report. A silent member delays the start of a node by
/// this long.
const REPORT_DEADLINE: Duration = Duration::from_secs(1);

/// What a node knows about its own data directory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Directory {
    /// The other members have not been asked yet.
    #[default]
    Unchecked,
    /// No member has seen a later term or entry on this node than the directory contains.
    Current,
    /// A data directory was set back. The state never changes again.
    SetBack(SetBack),
}

impl RaftNode {
    /// Waits until the other members have been asked once, and returns whether this node may vote and accept entries.
    pub async fn may_take_part(&self) -> bool {
        let mut directory = self.directory.subscribe();
        let checked = directory
            .wait_for(|state| *state != Directory::Unchecked)
            .await;
        checked.is_ok_and(|checked| *checked == Directory::Current)
    }

    /// Waits until this node finds that a data directory was set back.
    pub async fn wait_set_back(&self) -> SetBack {
        let mut directory = self.directory.subscribe();
        loop {
            if let Some(found) = self.set_back() {
                return found;
            }
            // Cannot fail, because `self` owns the sender.
            let _ = directory.changed().await;
        }
    }

    /// From now on this node does not vote, stand for election or accept entries.
    pub fn declare_set_back(&self, found: SetBack) {
        self.directory.send_modify(|directory| {
            if !matches!(directory, Directory::SetBack(_)) {
                *directory = Directory::SetBack(found);
            }
        });
    }

    /// Whose data directory was found to be set back, if any.
    pub fn set_back(&self) -> Option<SetBack> {
        match *self.directory.borrow() {
            Directory::SetBack(found) => Some(found),
            Directory::Unchecked | Directory::Current => None,
        }
    }

    /// Whether this request may be passed to openraft. If the request contradicts a committed
    /// entry, this node stops taking part.
    pub(crate) fn admits(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let entries = request.entries.iter().map(|entry| entry.log_id);
        self.admits_history(request.vote, request.prev_log_id.into_iter().chain(entries))
    }

    /// Like [`Self::admits`], for some `ids` from the history of the node with this vote.
    pub(crate) fn admits_history(&self, vote: Vote, mut ids: impl Iterator<Item = LogId>) -> bool {
        let (term, committed) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_term, metrics.local_committed)
        };
        // A leader of an earlier term may lack committed entries. openraft refuses it.
        let committed = committed.filter(|_| vote.leader_id.term >= term);
        let is_contradicted = committed.is_some_and(|own| ids.any(|id| contradict(own, id)));
        if is_contradicted {
            self.declare_set_back(SetBack::Majority);
        }
        !is_contradicted
    }

    /// Tells the other members what this node has found, so that their logs and status show it.
    pub async fn announce_set_back(&self) {
        self.report_to_members().await;
    }

    /// Compares the data directory with what the other members have seen of it, until it turns out to be set back.
    pub async fn watch_directory(self: Arc<Self>) {
        while self.set_back().is_none() {
            let seen = match self.removal() {
                None => self.report_to_members().await,
                Some(_) => Vec::new(),
            };
            // Read the log's end after the answers arrive, because they may include this node's
            // latest acknowledgements. The metrics could lag behind those acknowledgements.
            let last = self
                .raft
                .with_raft_state(|state| state.log_ids.last().map(|id| id.index));
            let Ok(index) = last.await else {
                // Raft has stopped, so there is nothing left to guard.
                self.pass_first_check();
                return;
            };
            let own = Durable {
                index,
                ..self.durable()
            };
            if let Some(seen) = seen.into_iter().find(|seen| !own.covers(*seen)) {
                tracing::warn!(?own, ?seen, "a member has seen this node store more");
                self.declare_set_back(SetBack::Node);
                return;
            }
            self.pass_first_check();
            self.record_term_changes().await;
            tokio::time::sleep(REPORT_INTERVAL).await;
        }
    }

    /// Stores where the terms of the committed entries change. Call this before purging the log.
    pub async fn record_term_changes(&self) {
        let read_log = async {
            let committed = self.raft.metrics().borrow_watched().local_committed;
            let found = self.raft.with_raft_state(move |state| {
                let purged = state.log_ids.purged().map(|id| id.index);
                let last = committed.map_or(0, |id| id.index);
                let get = |index| state.log_ids.get(index);
                (purged, term_changes(purged.unwrap_or_default(), last, get))
            });
            found.await.ok()
        };
        self.network.history.update(read_log).await;
    }

    fn pass_first_check(&self) {
        self.directory.send_if_modified(|directory| {
            let is_first = *directory == Directory::Unchecked;
            if is_first {
                *directory = Directory::Current;
            }
            is_first
        });
    }

    /// Returns what the members that answer have seen this node store.
    async fn report_to_members(&self) -> Vec<Durable> {
        let view = self.view();
        let request = ControlRequest::Report {
            durable: self.durable(),
            set_back: self.set_back(),
        };
        let lanes = self.other_members(&view);
        for lane in &lanes {
            note_replicated(&view, &lane.witness);
        }
        let calls = lanes
            .iter()
            .map(|lane| lane.call(request.clone(), REPORT_DEADLINE));
        let answers = join_all(calls).await.into_iter();
        let seen = answers.filter_map(|answer| match answer {
            Ok(ControlResponse::Seen(seen)) => Some(seen),
            _ => None,
        });
        seen.collect()
    }

    /// Records the report of a member, and returns the most that this node has seen it store.
    pub(crate) fn answer_report(
        &self,
        from: NodeId,
        durable: Durable,
        set_back: Option<SetBack>,
    ) -> Durable {
        let view = self.view();
        let Some(member) = view.membership().get_node(&from) else {
            return Durable::default();
        };
        let witness = &self.network.control(from, member).witness;
        note_replicated(&view, witness);
        witness.note_set_back(set_back);
        witness.note_durable(durable)
    }

    /// A warning for each member that must not take part any more.
    pub fn set_back_warnings(&self) -> Vec<String> {
        let lanes = self.other_members(&self.view());
        let others = lanes
            .iter()
            .map(|lane| (lane.witness.peer, lane.witness.set_back()));
        let all = others.chain([(self.local.id, self.set_back())]);
        all.filter_map(|(id, found)| Some(format!("members: {}", found?.reason(id))))
            .collect()
    }

    fn other_members(&self, view: &ClusterView) -> Vec<Arc<ControlLane>> {
        let members = view.membership().nodes();
        let others = members.filter(|(id, _)| **id != self.local.id);
        others
            .map(|(id, node)| self.network.control(*id, node))
            .collect()
    }

    /// The term and the last committed entry that are safely on this node's disk.
    fn durable(&self) -> Durable {
        let committed = self.raft.metrics().borrow_watched().local_committed;
        let flushed = self.raft.watch_log_progress().get();
        let both = committed.zip(flushed.and_then(|point| point.last_log_id));
        // If their terms differ, the disk may still have entries that the leader is replacing.
        let both =
            both.filter(|(one, other)| one.committed_leader_id() == other.committed_leader_id());
        Durable {
            term: self.log.vote().map_or(0, |vote| vote.leader_id.term),
            index: both.map(|(committed, flushed)| committed.index.min(flushed.index)),
        }
    }
}

/// Whether two entries cannot be in one log, where terms never decrease.
fn contradict(one: LogId, other: LogId) -> bool {
    let term = |id: LogId| **id.committed_leader_id();
    let is_out_of_order =
        |first: LogId, second: LogId| first.index <= second.index && term(first) > term(second);
    is_out_of_order(one, other) || is_out_of_order(other, one)
}

/// On the leader, records the committed entries that a member has acknowledged. Acknowledgements
/// are more recent than the member's reports.
fn note_replicated(view: &ClusterView, witness: &Witness) {
    let committed = view.metrics.local_committed.map(|id| id.index);
    let index = view.matched(witness.peer).min(committed);
    witness.note_durable(Durable { term: 0, index });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_ids_conflict_if_their_term_order_contradicts_their_index_order() {
        let committed = LogId::new_term_index(2, 70);
        for (term, index, expected) in [
            (1, 69, false),
            (2, 70, false),
            (2, 90, false),
            (3, 71, false),
            (3, 70, true),
            (3, 51, true),
            (1, 70, true),
            (1, 90, true),
        ] {
            let other = LogId::new_term_index(term, index);
            assert_eq!(contradict(committed, other), expected, "{other}");
        }
    }
}

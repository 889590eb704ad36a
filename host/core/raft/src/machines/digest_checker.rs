//! Finds and repairs wrong state.
//!
//! Nodes compare digests of their results at checkpoints, which the leader proposes. A node that differs from a
//! majority is quarantined: it answers no client, and takes its state from a node of that majority.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::divergence_count::DivergenceCount;
use super::repairs::Repairs;
use crate::node::{Checkpoints, RaftNode};
use crate::peers::{ControlRequest, ControlResponse};
use rkv_machine::{Divergence, MachineHandle, Quarantine, Subject};
use rkv_types::{LogIndex, MachineName, NodeId, StateDigest};

/// How long a peer may take to send a digest.
const DIGEST_DEADLINE: Duration = Duration::from_secs(1);

/// The number of checkpoints after the last command: one that covers the command, and one that
/// carries the digest that the leader computed at the first.
const CHECKPOINTS_AFTER_A_COMMAND: u8 = 2;

/// The reported cause if this node diverges again after repairs, or if no majority agrees.
const DIFFERENT_RESULTS: &str = "the active module gives different results on different nodes: check it \
                                 with `rkvd fsm check`";

/// The result of comparing a digest with those of the other voters.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Verdict {
    /// A majority has the same digest, or without a majority the leader has.
    Confirmed,
    /// All nodes that answered have the same digest, but they are no majority.
    Unopposed,
    /// These nodes have another digest, and are a majority or, if there is no majority, include the
    /// leader.
    Differs(Vec<NodeId>),
    /// No majority agrees, and this node leads: the others take its state.
    Leads,
    /// The nodes that answered differ, and those that did not could decide who is right.
    Undecided,
}

/// The state of the checker between two checks.
#[derive(Debug, Default)]
struct Findings {
    commands: u64,
    state: Option<LogIndex>,
    /// Checkpoints that this leader still has to propose.
    checkpoints_due: u8,
    /// The activation of a module that writes different snapshots of the same state.
    not_canonical: Option<LogIndex>,
    /// The activation under which a differing snapshot was repaired once.
    repaired_state_of: Option<LogIndex>,
    differences: DivergenceCount,
    /// Which digest differs from that of the other nodes, while this node is quarantined for it.
    differs_in: Option<Subject>,
    /// The last comparison results, for outcomes and for state. Each checkpoint repeats them, so
    /// only changes are logged.
    logged: [Option<Verdict>; 2],
}

/// Compares this node's results with those of the other voters, and repairs its state.
#[derive(Debug, Clone)]
pub struct DigestChecker {
    pub(super) node: Arc<RaftNode>,
    pub(super) handle: MachineHandle,
    pub(super) checkpoints: Checkpoints,
    pub(super) repairs: Repairs,
}

impl DigestChecker {
    /// Proposes checkpoints as the leader, compares digests, and repairs this node's state. Returns only when
    /// the state machine has ended or was removed.
    pub async fn run(self, interval: Duration) {
        let mut doubts = self.handle.divergences();
        let mut tick = tokio::time::interval(interval);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut findings = Findings::default();
        while self.handle.is_alive() {
            let doubt = tokio::select! {
                _ = tick.tick() => None,
                changed = doubts.changed() => match changed {
                    Ok(()) => *doubts.borrow_and_update(),
                    Err(_) => return,
                },
            };
            if let Some(quarantine) = self.handle.quarantine() {
                self.end_quarantine(quarantine, &mut findings).await;
            } else if let Some(doubt) = doubt {
                self.investigate(doubt, &mut findings).await;
            } else if self.node.view().is_leader() {
                self.check_as_leader(&mut findings).await;
            }
        }
    }

    /// Tries to end a quarantine, by comparing digests again or by a repair.
    async fn end_quarantine(&self, quarantine: Quarantine, findings: &mut Findings) {
        let handle = &self.handle;
        let differs = !handle.view().is_halted() && findings.differs_in == Some(Subject::Outcomes);
        if differs && let Some(mark) = handle.view().newest_checkpoint() {
            let verdict = self.compare(Subject::Outcomes, mark.index).await;
            if verdict == Verdict::Confirmed {
                tracing::info!("this node agrees with the majority again: its quarantine is over");
                handle.set_diverged(None);
                return;
            }
        }
        let Some(blamed) = findings.differences.blamed().filter(|_| differs) else {
            return self.repairs.recover(&quarantine, &[]).await;
        };
        if handle.active().map(|active| active.since) != Some(blamed) {
            findings.differences = DivergenceCount::default();
            let quarantine = Quarantine {
                reason: "its results differed under the previous module; it is taking the state of another \
                         node"
                    .to_owned(),
                repairable: true,
                crash: None,
                needs: None,
            };
            handle.set_diverged(Some(quarantine.clone()));
            self.repairs.recover(&quarantine, &[]).await;
        } else if self.node.view().is_leader() && self.repairs.donors().await.is_empty() {
            tracing::warn!(
                "no other node has a better state than this leader: its quarantine is over"
            );
            handle.set_diverged(None);
        } else {
            self.repairs.recover(&quarantine, &[]).await;
        }
    }

    async fn check_as_leader(&self, findings: &mut Findings) {
        let handle = &self.handle;
        let commands = handle.view().commands;
        let state = handle.view().newest_snapshot().map(|mark| mark.index);
        if commands != findings.commands {
            findings.checkpoints_due = CHECKPOINTS_AFTER_A_COMMAND;
        } else if state != findings.state {
            findings.checkpoints_due = findings.checkpoints_due.max(1);
        }
        (findings.commands, findings.state) = (commands, state);
        if findings.checkpoints_due == 0 {
            return;
        }
        // Followers check themselves against the leader, so the leader must check itself against them.
        if let Some(mark) = handle.view().newest_checkpoint() {
            let (subject, index) = (Subject::Outcomes, mark.index);
            self.investigate(Divergence { subject, index }, findings)
                .await;
        }
        if let Some(index) = state {
            let subject = Subject::State;
            self.investigate(Divergence { subject, index }, findings)
                .await;
        }
        if handle.quarantine().is_some() {
            return;
        }
        match self.checkpoints.propose(false).await {
            Ok(()) => findings.checkpoints_due -= 1,
            Err(error) => tracing::debug!(%error, "no checkpoint"),
        }
    }

    /// Compares a digest with the other voters, and quarantines and repairs this node if it is wrong.
    async fn investigate(&self, doubt: Divergence, findings: &mut Findings) {
        let Divergence { subject, index } = doubt;
        let since = self.handle.active().map(|active| active.since);
        if subject == Subject::State && findings.not_canonical == since {
            return;
        }
        let verdict = self.compare(subject, index).await;
        let logged = &mut findings.logged[usize::from(subject == Subject::State)];
        let is_news = logged.replace(verdict.clone()).as_ref() != Some(&verdict);
        match verdict {
            Verdict::Unopposed if self.contradicts_log(doubt) => self.stand_back(index, findings),
            Verdict::Confirmed | Verdict::Unopposed => {}
            Verdict::Undecided | Verdict::Leads if !is_news => {}
            Verdict::Undecided => tracing::error!(
                ?subject,
                index,
                "the nodes differ, and too few answer to tell which of them are right: start the others"
            ),
            Verdict::Leads => tracing::error!(
                ?subject,
                index,
                "{DIFFERENT_RESULTS}. No majority agrees, so the others take the state of this leader"
            ),
            Verdict::Differs(_)
                if subject == Subject::State && findings.repaired_state_of == since =>
            {
                // Even a repaired state gives a different snapshot, so the module is at fault and
                // not this node.
                tracing::error!(
                    index,
                    "the active module writes different snapshots of the same state: check it with `rkvd \
                     fsm check`"
                );
                findings.not_canonical = since;
            }
            Verdict::Differs(donors) => {
                findings.differs_in = Some(subject);
                let delay = match subject {
                    Subject::Outcomes => findings.differences.add(since, index, Instant::now()),
                    Subject::State => {
                        findings.repaired_state_of = since;
                        Some(Duration::ZERO)
                    }
                };
                let Some(delay) = delay else {
                    return self.give_up(&donors, findings);
                };
                if subject == Subject::Outcomes && findings.differences.are_repeated() {
                    // Replaying the log after an older snapshot would cause the same difference.
                    self.repairs.require_covered(index);
                }
                let what = match subject {
                    Subject::Outcomes => "outcomes",
                    Subject::State => "snapshot",
                };
                let reason = format!(
                    "its {what} up to log index {index} differ from those of nodes {donors:?}; it is taking its state from one \
                     of them"
                );
                let quarantine = self.quarantine(reason, true, None);
                tokio::time::sleep(delay).await;
                self.repairs.recover(&quarantine, &donors).await;
            }
        }
    }

    /// Whether the log has another digest of a memory machine's outcomes than this node.
    fn contradicts_log(&self, doubt: Divergence) -> bool {
        doubt.subject == Subject::Outcomes
            && !self.handle.view().is_stored()
            && *self.handle.divergences().borrow() == Some(doubt)
            && self.digest(doubt.subject, doubt.index).is_some()
    }

    /// Quarantines this node although no other node differs: those that had the leader's results may have lost them in a restart.
    fn stand_back(&self, index: LogIndex, findings: &mut Findings) {
        findings.differs_in = Some(Subject::Outcomes);
        let reason = format!(
            "its outcomes up to log index {index} differ from those of the node that led then, and no majority confirms them: \
             start the other nodes. If they have stopped this machine, activate a corrected module with from=snapshot"
        );
        self.quarantine(reason, true, Some(index));
    }

    fn quarantine(&self, reason: String, repairable: bool, needs: Option<LogIndex>) -> Quarantine {
        let machine = self.handle.name().beside_main().map(MachineName::as_str);
        tracing::error!(machine, reason, "this node is quarantined");
        let quarantine = Quarantine {
            reason,
            repairable,
            crash: None,
            needs,
        };
        self.handle.set_diverged(Some(quarantine.clone()));
        quarantine
    }

    /// Keeps this node out of service, because it would diverge again after another repair.
    fn give_up(&self, donors: &[NodeId], findings: &Findings) {
        let first = findings.differences.first();
        let reason = format!(
            "{DIFFERENT_RESULTS}. This node differs from nodes {donors:?} again after it took their state \
             several times, for the first time at or before log index {first}. It is out of service until \
             another module is activated"
        );
        self.quarantine(reason, false, None);
    }

    async fn compare(&self, subject: Subject, index: LogIndex) -> Verdict {
        let view = self.node.view();
        let own = self.node.local.id;
        let Some(mine) = self.digest(subject, index) else {
            return Verdict::Unopposed;
        };
        let voters = view.voters();
        let asked = voters.iter().filter(|id| **id != own).map(async |id| {
            let node = view.membership().get_node(id)?;
            let control = self.node.network.control(*id, node);
            let request = ControlRequest::Digest {
                subject,
                index,
                machine: self.handle.name().beside_main().cloned(),
            };
            match control.call(request, DIGEST_DEADLINE).await {
                Ok(ControlResponse::Digest(digest)) => digest.map(|digest| (*id, digest)),
                _ => None,
            }
        });
        let answers = futures::future::join_all(asked).await;
        let leader = view.metrics.current_leader;
        let answers = answers.into_iter().flatten();
        judge(mine, answers, voters.len(), leader, own)
    }

    /// The digest that this node computed at `index`; `None` if the digest is not known.
    pub(crate) fn digest(&self, subject: Subject, index: LogIndex) -> Option<StateDigest> {
        let view = self.handle.view();
        // A quarantined node with a state answers as well: its digest is needed to find the majority.
        if view.is_halted() {
            return None;
        }
        match subject {
            Subject::Outcomes => view.checkpoint_digest(index),
            Subject::State => view.snapshot_digest(index),
        }
    }
}

/// Compares digests. `others` are the digests of the voters that answered.
fn judge(
    mine: StateDigest,
    others: impl Iterator<Item = (NodeId, StateDigest)>,
    voters: usize,
    leader: Option<NodeId>,
    own: NodeId,
) -> Verdict {
    let mut holders: BTreeMap<StateDigest, Vec<NodeId>> = BTreeMap::new();
    holders.entry(mine).or_default().push(own);
    let mut answers = 1;
    for (id, digest) in others {
        holders.entry(digest).or_default().push(id);
        answers += 1;
    }
    if let Some(majority) = holders.values().find(|ids| 2 * ids.len() > voters) {
        if majority.contains(&own) {
            return Verdict::Confirmed;
        }
        return Verdict::Differs(majority.clone());
    }
    if holders.len() == 1 {
        return Verdict::Unopposed;
    }
    if answers < voters {
        return Verdict::Undecided;
    }
    // There is no majority. The leader counts as right, because clients got its answers.
    let led = |ids: &&Vec<NodeId>| leader.is_some_and(|id| ids.contains(&id));
    match holders.values().find(led) {
        _ if leader == Some(own) => Verdict::Leads,
        Some(ids) if ids.contains(&own) => Verdict::Confirmed,
        Some(ids) => Verdict::Differs(ids.clone()),
        None => Verdict::Undecided,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: StateDigest = StateDigest([1; 32]);
    const B: StateDigest = StateDigest([2; 32]);
    const C: StateDigest = StateDigest([3; 32]);

    fn verdict(others: &[(NodeId, StateDigest)], voters: usize, leader: NodeId) -> Verdict {
        judge(A, others.iter().copied(), voters, Some(leader), 1)
    }

    #[test]
    fn the_majority_digest_wins_regardless_of_which_node_leads() {
        assert_eq!(verdict(&[(2, A), (3, A)], 3, 1), Verdict::Confirmed);
        assert_eq!(verdict(&[(2, A), (3, B)], 3, 3), Verdict::Confirmed);
        for leader in [1, 2, 3] {
            let differs = Verdict::Differs(vec![2, 3]);
            assert_eq!(verdict(&[(2, B), (3, B)], 3, leader), differs);
        }
    }

    #[test]
    fn unresponsive_nodes_neither_confirm_nor_contradict_a_digest() {
        assert_eq!(verdict(&[], 3, 2), Verdict::Unopposed);
        assert_eq!(verdict(&[(2, B)], 3, 2), Verdict::Undecided);
    }

    #[test]
    fn without_a_majority_the_digest_of_the_leader_wins() {
        let differ = [(2, B), (3, C)];
        assert_eq!(verdict(&differ, 3, 2), Verdict::Differs(vec![2]));
        assert_eq!(verdict(&differ, 3, 1), Verdict::Leads);
        let halves = [(2, A), (3, B), (4, B)];
        assert_eq!(verdict(&halves, 4, 2), Verdict::Confirmed);
        assert_eq!(verdict(&halves, 4, 3), Verdict::Differs(vec![3, 4]));
    }

    #[test]
    fn in_a_two_node_cluster_the_digest_of_the_leader_wins() {
        assert_eq!(verdict(&[(2, B)], 2, 2), Verdict::Differs(vec![2]));
        assert_eq!(verdict(&[(2, B)], 2, 1), Verdict::Leads);
    }
}

//! When a node stands for election (Raft section 5.2), always with a pre-vote first (thesis section 9.6), and
//! when a leader steps down.
//!
//! openraft's own elections are off, because just two of its settings control four things: how long
//! voters stay loyal to a silent leader, how long a node waits before it stands for election, how
//! long a vote may take, and how long until the next attempt. Values that replace a leader within a
//! second leave no time for votes on disks that need a quarter of a second for an fsync.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;

use super::leadership::LeadershipTransfer;
use crate::node::RaftNode;

/// The number of failed elections in a row after which a warning is logged, and then at each power of two.
const FAILURES_BEFORE_WARNING: u32 = 4;

/// A leader without a quorum steps down after this many quorum deadlines. Clients are refused after
/// the first deadline, but a brief disk stall should not cause an election.
const STEP_DOWN_FACTOR: u32 = 3;

/// An outclassed node waits this many times longer before it stands for election. It must stand in the end, because it may
/// have the only log that can win.
const OUTCLASSED_FACTOR: u32 = 4;

/// Starts elections on this node.
#[derive(Debug, Clone)]
pub struct Elections {
    pub(crate) node: Arc<RaftNode>,
    pub(crate) leadership: LeadershipTransfer,
}

impl Elections {
    /// Stands for election at once if this node is the only voter.
    pub async fn elect_if_alone(&self) {
        let own = self.node.local.id;
        if self.node.view().voters() == [own]
            && self.node.raft.trigger().elect(false).await.is_err()
        {
            tracing::debug!("raft stopped before it could elect");
        }
    }

    /// Stands for election whenever this node has heard of no leader and no other candidate for a time that is
    /// drawn from `timeouts` each time. As a leader, steps down when it has lost its quorum, or is outclassed.
    pub async fn run(self, timeouts: Range<Duration>) {
        let mut server = self.node.raft.server_metrics();
        let mut failures = Failures::default();
        // A leader that no peer can reach stays a leader in openraft after its handover.
        let mut handed_over_in = None;
        // A node that has just started was without a leader for a while already. If its peers have a leader,
        // they refuse the pre-vote.
        let mut timeout = draw(&(Duration::ZERO..timeouts.end - timeouts.start));
        loop {
            let (state, is_voted_on) = {
                let server = server.borrow_watched();
                (server.state, !server.vote.committed)
            };
            let (since, term) = (Instant::now(), Some(self.node.term()));
            let leader_lost = wait_for_age(timeout, || {
                let age = self.node.leader_contact_age().min(since.elapsed());
                age / if self.node.is_outclassed() {
                    OUTCLASSED_FACTOR
                } else {
                    1
                }
            });
            let quorum_lost = wait_for_age(self.node.quorum_deadline * STEP_DOWN_FACTOR, || {
                let age = self.node.view().quorum_contact_age();
                age.unwrap_or(Duration::MAX).min(since.elapsed())
            });
            tokio::select! {
                // This node voted, for itself or another node, or learned of a leader.
                changed = server.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                () = quorum_lost, if state == ServerState::Leader => {
                    self.leadership.step_down_without_quorum().await;
                }
                to = self.node.wait_outclassed(), if state == ServerState::Leader && handed_over_in != term => {
                    handed_over_in = term;
                    self.leadership.step_down_for(to).await;
                }
                () = leader_lost, if state != ServerState::Leader => {
                    // A removed node would get no vote.
                    if self.node.removal().is_none() && self.node.may_take_part().await {
                        // Learners try too: a node that is being removed may have to lead once more
                        // to complete the removal. On other learners openraft ignores the call.
                        if state != ServerState::Learner {
                            failures.note(self.node.leader_contact_age(), is_voted_on);
                        }
                        if self.node.raft.trigger().elect(true).await.is_err() {
                            return;
                        }
                    }
                }
            }
            timeout = draw(&timeouts);
        }
    }
}

/// Waits until `age` returns at least `timeout`.
async fn wait_for_age(timeout: Duration, age: impl Fn() -> Duration) {
    loop {
        let age = age();
        if age >= timeout {
            return;
        }
        tokio::time::sleep(timeout - age).await;
    }
}

fn draw(range: &Range<Duration>) -> Duration {
    range.start + (range.end - range.start).mul_f64(fastrand::f64())
}

/// Counts the elections of this node since it last heard from a leader.
#[derive(Debug, Default)]
struct Failures {
    first: Option<Instant>,
    count: u32,
}

impl Failures {
    /// Counts an election that is about to start, and after several in a row logs the likely cause.
    /// `contact_age` is the time since a leader was heard from. `is_voted_on` tells whether an election, of any
    /// node, got past the pre-vote.
    fn note(&mut self, contact_age: Duration, is_voted_on: bool) {
        let since = self.first.map(|first| first.elapsed());
        if since.is_none_or(|since| since > contact_age) {
            *self = Self {
                first: Some(Instant::now()),
                count: 0,
            };
        }
        self.count += 1;
        if self.count < FAILURES_BEFORE_WARNING || !self.count.is_power_of_two() {
            return;
        }
        let reason = if is_voted_on {
            "a quorum agreed to an election, but its votes come too late: look for slow disks, or raise \
             --election-timeout-min-ms"
        } else {
            "no quorum answers that would vote for this node: start the other voters, or repair the network. \
             `rkv status` names the silent nodes, and the way out if they are lost for good"
        };
        let without_leader_ms = contact_age.as_millis() as u64;
        let elections = self.count;
        tracing::warn!(elections, without_leader_ms, reason, "there is no leader");
    }
}

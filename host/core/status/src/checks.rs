//! Runs the [checks](Check).

use std::time::Duration;

use crate::metrics::lag;
use crate::{Check, Condition, Status};
use rkv_raft::{ClusterView, SetBack};

/// Committed entries that may wait to be applied. etcd refuses requests above the same number.
const MAX_APPLY_LAG: u64 = 5_000;

/// How long a commit of the log may take before a restart is worth trying. A restart does not help a slow
/// disk, and the node would have to read its state from it again.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// A call into the machine `main` that takes longer than this counts as stuck. The limit allows for
/// loading a large state.
const LONGEST_CALL: Duration = Duration::from_secs(10 * 60);

impl Status {
    /// Runs all checks.
    pub fn condition(&self) -> Condition {
        let failure = |check: &Check| Some((*check, self.check(*check).err()?));
        let (view, id) = (self.node.view(), self.node.local.id);
        let member = view.membership().get_node(&id);
        Condition {
            failures: Check::READY.iter().filter_map(failure).collect(),
            refuses_puts: self.is_full() || !self.node.cluster().alarms.is_empty(),
            awaits_promotion: member.is_some_and(|member| member.awaits_promotion)
                && !view.voters().contains(&id)
                && self.node.removal().is_none(),
        }
    }

    /// Whether writes that grow the store are refused, because the store or a disk is full.
    pub fn is_full(&self) -> bool {
        self.main().view().is_full() || self.node.is_disk_short()
    }

    /// Whether there is a leader that can commit.
    pub fn has_leader(&self) -> bool {
        self.node.view().leader_with_quorum().is_some()
    }

    /// Checks a condition. It uses only what this node knows already, neither the disk nor a peer, because
    /// probes are frequent.
    ///
    /// # Errors
    /// Why the condition does not hold, in one line.
    pub fn check(&self, check: Check) -> Result<(), String> {
        match check {
            Check::Running => self.node.stopped().map_or(Ok(()), Err),
            Check::MachineThread if self.main().busy_for() > LONGEST_CALL => Err(format!(
                "a call of the state machine has not ended within {} minutes",
                LONGEST_CALL.as_secs() / 60
            )),
            Check::MachineThread if self.main().is_alive() => Ok(()),
            Check::MachineThread => Err("the state machine has shut down".to_owned()),
            // A restart frees no disk space.
            Check::LogWriter if self.node.machines.maps().is_node_waiting() => Ok(()),
            Check::LogWriter => self.expect_commits_within(STUCK_AFTER),
            Check::Leader => match self.node.view().leader() {
                Some(_) => Ok(()),
                None => Err("no leader is known".to_owned()),
            },
            Check::Quorum => {
                let view = self.node.view();
                self.expect_contact(&view)
                    .and_then(|()| self.expect_commits(&view))
            }
            Check::Applied => self.expect_applied(&self.node.view()),
            Check::Disk => match self.node.log.failure() {
                Some(first) => Err(format!("the log cannot be written any more: {first}")),
                None => (self.expect_commits_within(self.node.quorum_deadline))
                    .and_then(|()| self.expect_flushes()),
            },
            Check::Module => self.expect_modules(),
            Check::Digest => match self.main().quarantine() {
                Some(quarantine) => Err(quarantine.reason),
                None => Ok(()),
            },
            Check::Voter => self.expect_vote(&self.node.view()),
        }
    }

    fn expect_modules(&self) -> Result<(), String> {
        // Read this first: catching up may add a machine that is still loading. Without a leader,
        // another check fails.
        let is_behind = !self.node.has_caught_up() && self.node.view().leader().is_some();
        let machines = self.node.machines.all();
        if let Some(loading) = machines.iter().find(|handle| handle.is_loading()) {
            let name = loading.name();
            return Err(format!("the state machine {name} is loading its state"));
        }
        match self.main().active() {
            Some(_) if !is_behind => Ok(()),
            Some(_) => Err("this node has not caught up with its cluster yet".to_owned()),
            None => Err(
                "no module is active yet, which takes some seconds at the first start".to_owned(),
            ),
        }
    }

    fn expect_flushes(&self) -> Result<(), String> {
        let mut machines = self.node.machines.all().into_iter();
        let stall = machines.find_map(|handle| handle.view().flush_stall());
        stall.map_or(Ok(()), Err)
    }

    fn expect_commits_within(&self, limit: Duration) -> Result<(), String> {
        match self.node.log.running() {
            Some(running) if running > limit => Err(format!(
                "a commit of the log has been waiting for the disk for {} ms",
                running.as_millis()
            )),
            _ => Ok(()),
        }
    }

    fn expect_contact(&self, view: &ClusterView) -> Result<(), String> {
        if view.is_leader() {
            if view.has_quorum() {
                return Ok(());
            }
            return Err("no quorum answers this leader, so another node may lead now".to_owned());
        }
        let age = self.node.leader_contact_age();
        if age <= self.node.quorum_deadline {
            return Ok(());
        }
        let ms = age.as_millis();
        Err(format!("no leader has been heard of for {ms} ms"))
    }

    fn expect_applied(&self, view: &ClusterView) -> Result<(), String> {
        let committed = view
            .metrics
            .cluster_committed
            .max(view.metrics.local_committed);
        let lag = lag(committed.map(|id| id.index), self.main().applied());
        if lag > MAX_APPLY_LAG {
            return Err(format!("{lag} committed entries are not applied here yet"));
        }
        if self.node.is_catching_up() {
            return Err(
                "this node has lost contact with its leader for a while, and is catching up"
                    .to_owned(),
            );
        }
        self.expect_applying()
    }

    fn expect_vote(&self, view: &ClusterView) -> Result<(), String> {
        if let Some(reason) = self.node.removal() {
            return Err(reason);
        }
        if self.node.set_back() == Some(SetBack::Node) {
            return Err(SetBack::Node.reason(self.node.local.id));
        }
        if view.voters().contains(&self.node.local.id) {
            self.node.expect_no_rival()?;
            if self.node.has_outdated_entry(view) {
                return Err(
                    "this node is recording its name and addresses in the member list".to_owned(),
                );
            }
            return self.node.why_forming().map_or(Ok(()), Err);
        }
        Err("this node does not vote: it was not promoted yet, or is no member".to_owned())
    }
}

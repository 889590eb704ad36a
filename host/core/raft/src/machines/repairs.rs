//! Repairs: a node whose state is wrong or missing takes the newest snapshot of a peer, and replays its own log
//! after it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::base::NodeStatus;
use crate::members::LeadershipTransfer;
use crate::node::{Checkpoints, RaftNode};
use crate::peers::{ControlRequest, ControlResponse};
use rkv_machine::{MachineError, MachineHandle, Quarantine};
use rkv_storage::SnapshotFile;
use rkv_types::{Crash, LogIndex, NodeId};
use rkv_wire::Proposal;

/// How long a peer may take to find and verify its newest snapshot.
const DONATE_DEADLINE: Duration = Duration::from_secs(10);

/// How long a repair may take before another peer is asked, unless a snapshot is still arriving.
const REPAIR_DEADLINE: Duration = Duration::from_secs(120);

/// Repairs the state of this node, and helps others to repair theirs.
#[derive(Debug, Clone)]
pub(crate) struct Repairs {
    pub(super) node: Arc<RaftNode>,
    pub(super) handle: MachineHandle,
    pub(super) checkpoints: Checkpoints,
    pub(super) leadership: LeadershipTransfer,
    /// How long the receiver of a snapshot may make no progress.
    pub(super) snapshot_deadline: Duration,
    /// Counts finished repairs, successful or not.
    pub(super) finished: watch::Sender<u64>,
    /// The entry that a snapshot must cover to be of use.
    pub(super) must_cover: Arc<Mutex<Option<LogIndex>>>,
}

/// Why a node does not send its snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DonateError {
    #[error("the state of the node that was asked for a snapshot is quarantined")]
    Quarantined,
    #[error("node {0} is not a member")]
    NotMember(NodeId),
    #[error(
        "the newest snapshot of the node that was asked is too old, and that node is taking a new snapshot"
    )]
    NotYet,
    #[error("the node that was asked cannot read its snapshot: {0}")]
    Storage(String),
}

impl Repairs {
    /// From now on, only asks for snapshots that cover this entry.
    pub(super) fn require_covered(&self, index: LogIndex) {
        let mut must_cover = self.must_cover.lock();
        *must_cover = (*must_cover).max(Some(index));
    }

    /// Helps a quarantined node: transfers leadership away if another node can lead, and gets another state.
    /// `donors` are nodes with a correct state; if empty, all healthy members are asked.
    pub(super) async fn recover(&self, quarantine: &Quarantine, donors: &[NodeId]) {
        let donors = match donors {
            [] => self.donors().await,
            donors => donors.to_vec(),
        };
        // If another change is in progress, the next check tries again. Only `main` causes a
        // transfer: if another machine is quarantined, the leader's remaining machines still work.
        let is_main = self.handle.name().is_main();
        if self.node.view().is_leader()
            && is_main
            && !donors.is_empty()
            && let Some(_guard) = self.node.try_begin_change()
            && let Err(error) = self.leadership.transfer_to_any(&donors).await
        {
            tracing::warn!(%error, "a quarantined leader could not transfer leadership");
        }
        if !quarantine.repairable {
            return;
        }
        if let Some(index) = quarantine.needs {
            self.require_covered(index);
        }
        if let Some(crash) = quarantine.crash
            && donors.is_empty()
            && self.node.view().is_leader()
        {
            self.skip_crashing_entry(crash).await;
        }
        for donor in donors {
            let mut finished = self.finished.subscribe();
            match self.ask_for_snapshot(donor).await {
                Ok(()) => {
                    // If nothing arrives in time, the next check asks again.
                    while timeout(REPAIR_DEADLINE, finished.changed()).await.is_err()
                        && self.node.receiving().is_some()
                    {}
                    if self.handle.quarantine().is_none() {
                        tracing::info!(
                            donor,
                            "this node's state was replaced and is correct again"
                        );
                        return;
                    }
                }
                Err(reason) => tracing::info!(donor, %reason, "a node does not send its snapshot"),
            }
        }
    }

    /// The other members with a usable state, the leader first.
    pub(super) async fn donors(&self) -> Vec<NodeId> {
        let leader = self.node.view().metrics.current_leader;
        let members = self.node.member_statuses().await.into_iter();
        let donors = members.filter_map(|member| {
            let stats = member.stats?;
            let status = stats.machine(self.handle.name())?;
            let is_healthy = status.quarantine.is_none() && stats.stopped.is_none();
            (is_healthy && member.id != self.node.local.id).then_some(member.id)
        });
        let mut donors: Vec<NodeId> = donors.collect();
        donors.sort_by_key(|id| Some(*id) != leader);
        donors
    }

    async fn ask_for_snapshot(&self, donor: NodeId) -> Result<(), String> {
        let view = self.node.view();
        let peer = view.membership().get_node(&donor);
        let peer = peer.ok_or_else(|| "it is no member any more".to_owned())?;
        let purged = view.metrics.purged.map(|id| id.index);
        let request = ControlRequest::Donate {
            to: self.node.local.id,
            least: purged.max(*self.must_cover.lock()),
        };
        let control = self.node.network.control(donor, peer);
        match control.call(request, DONATE_DEADLINE).await {
            Ok(ControlResponse::Donating) => Ok(()),
            Ok(_) => Err("it sent an answer of the wrong kind".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Starts to send this node's newest snapshot to a member that asked for it. The snapshot must cover
    /// `least`.
    pub(crate) async fn donate(
        &self,
        to: NodeId,
        least: Option<LogIndex>,
    ) -> Result<(), DonateError> {
        // The snapshot contains all machines, so none may have diverged. A halted machine has
        // written nothing wrong into the snapshot.
        let differs =
            |handle: &MachineHandle| handle.quarantine().is_some() && !handle.view().is_halted();
        if self.node.machines.all().iter().any(differs) {
            return Err(DonateError::Quarantined);
        }
        let view = self.node.view();
        let peer = view.membership().get_node(&to);
        let peer = peer.ok_or(DonateError::NotMember(to))?.clone();
        let store = self.node.snapshots.clone();
        let newest = tokio::task::spawn_blocking(move || store.newest_good()).await;
        let newest = newest.map_err(|panic| DonateError::Storage(panic.to_string()))?;
        let newest = newest.map_err(|error| DonateError::Storage(error.to_string()))?;
        let reaches = |file: &SnapshotFile| file.meta().last_log_id.map(|id| id.index) >= least;
        let Some(file) = newest.filter(reaches) else {
            // Without writes there is no newer state for a snapshot, so the leader adds a
            // checkpoint entry. Failures are logged elsewhere.
            if view.is_leader() {
                let _ = self.checkpoints.propose(true).await;
            } else {
                let _ = self.node.raft.trigger().snapshot().await;
            }
            return Err(DonateError::NotYet);
        };
        let (node, deadline) = (Arc::clone(&self.node), self.snapshot_deadline);
        self.node.tasks.spawn("donate", async move {
            let network = &node.network;
            let sent = network.donate(to, &peer, view.metrics.vote, &file, deadline);
            if let Err(error) = sent.await {
                tracing::warn!(to, %error, "could not send a snapshot for a repair");
            }
        });
        Ok(())
    }

    /// Replaces the state of this node by a snapshot that it asked for.
    pub(crate) async fn install(&self, file: SnapshotFile) -> Result<(), MachineError> {
        let covered = file.meta().last_log_id.map(|id| id.index);
        let installed = self.try_install(file).await;
        if let (Err(_), Some(covered)) = (&installed, covered) {
            // An older snapshot would not help either.
            self.require_covered(covered + 1);
        }
        self.end_attempt();
        installed
    }

    /// Ends the wait for the snapshot that this node has asked for.
    pub(crate) fn end_attempt(&self) {
        self.finished.send_modify(|finished| *finished += 1);
    }

    async fn try_install(&self, file: SnapshotFile) -> Result<(), MachineError> {
        if let Some(covered) = file.meta().last_log_id {
            // The snapshot may be ahead of this node's log. It must not be ahead of any machine, since all are rebuilt
            // from it from now on.
            let caught_up = self.node.machines.wait_applied(covered.index);
            let waited = timeout(REPAIR_DEADLINE, caught_up).await;
            if waited.is_err() {
                let reason = "the log did not reach the snapshot in time";
                return Err(MachineError::Fault(reason.to_owned()));
            }
        }
        self.handle.repair(file).await
    }

    /// Proposes to skip the entry at which the process of this leader died twice, if the same happened on every
    /// member and none has ever applied the entry.
    ///
    /// A node records how far it has applied the log before any client learns the outcome of an entry. So an
    /// entry that no member has applied was never acknowledged. A majority is not enough: the missing member may
    /// be the one that has applied it.
    async fn skip_crashing_entry(&self, crash: Crash) {
        let index = crash.index;
        let (mut applied, mut missing) = (Vec::new(), Vec::<NodeId>::new());
        for member in self.node.member_statuses().await {
            let crashed_at = |stats: NodeStatus| stats.machine(self.handle.name())?.crashed_at;
            match member.stats.and_then(crashed_at) {
                Some(theirs) if theirs.index != index => missing.push(member.id),
                Some(theirs) if theirs.was_applied => applied.push(member.id),
                Some(_) => {}
                None => missing.push(member.id),
            }
        }
        if !applied.is_empty() {
            tracing::error!(
                index,
                nodes = ?applied,
                "an entry ends the process of every node. These nodes had applied it before, so its outcome may \
                 have been acknowledged: give the nodes more memory, or stop all of them and skip the entry with \
                 `rkvd skip`"
            );
        } else if !missing.is_empty() {
            tracing::warn!(
                index,
                nodes = ?missing,
                "an entry ends the process of this node. It is skipped once these nodes report the same, or are \
                 removed"
            );
        } else if let Err(error) = self
            .node
            .propose(self.handle.addressed(Proposal::LeaveOut { index }))
            .await
        {
            tracing::warn!(index, %error, "could not skip the entry yet");
        }
    }
}

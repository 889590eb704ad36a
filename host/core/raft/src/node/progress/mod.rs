//! Measures the progress of this node and of its peers. The handover of a stalled leader, the checks and the warnings all
//! follow from these measurements.
//!
//! Every voter computes its *delay*: how long a write would wait if that voter led. The members exchange their delays in
//! [probes](crate::peers::Reach). A node is *outclassed* while its delay exceeds a limit, and another voter has recently had
//! a much shorter delay. An outclassed leader hands over, and an outclassed follower lets others stand for election first.

mod rule;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rkv_types::NodeId;
use tokio::time::{Instant, sleep};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::RaftNode;
use crate::base::ClusterView;
use crate::peers::{Cause, ControlLane, Reach, Vitals};
use rule::{Peak, Stall};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Short election timeouts do not lower the limit below this, because a probe has to fit into it several times.
const MIN_LIMIT: Duration = Duration::from_secs(1);

/// A peer that answers probes may take this long to store an entry before that counts as a delay: an entry can have 32 MiB.
const ENTRY_TIME: Duration = Duration::from_secs(4);

/// A peer that stores no entry for this long gets a full probe.
const SUSPICIOUS: Duration = Duration::from_millis(200);

/// The measurements at one moment. Zero stands for no wait.
#[derive(Debug, Default)]
pub struct Sample {
    /// The longest recent wait for this node's disk.
    pub disk: Duration,
    /// How long the commit index has not moved, although the log has further entries.
    pub commit: Duration,
    /// How long the machine `main` has applied nothing, although further entries are committed.
    pub apply: Duration,
    /// The other members.
    pub peers: BTreeMap<NodeId, PeerSample>,
    /// See [`Vitals::delay`].
    delay: Duration,
    /// While this node is outclassed: the best successor, and since when.
    outclassed: Option<(NodeId, Instant)>,
}

/// The measurements of one peer.
#[derive(Debug)]
pub struct PeerSample {
    /// What the probes have found.
    pub reach: Reach,
    /// On a leader, how long the peer has stored no entry, although it lacks entries.
    pub(crate) replication: Duration,
}

impl PeerSample {
    /// The longest wait for this peer, and its most specific cause among the waits above `limit`.
    pub fn stall(&self, limit: Duration) -> (Duration, Cause) {
        let Reach {
            unanswered,
            cause,
            vitals,
            ..
        } = self.reach;
        let disk = vitals.disk;
        let cause = match (unanswered > limit, disk > limit) {
            (true, _) => cause,
            (false, true) => Cause::Disk,
            (false, false) => Cause::Log,
        };
        (unanswered.max(disk).max(self.replication), cause)
    }

    /// How long a write through this peer waits, apart from the peer's disk.
    fn link_wait(&self, vitals: Vitals) -> Duration {
        let replication = self.replication.saturating_sub(ENTRY_TIME);
        self.reach.blocked.max(vitals.unanswered).max(replication)
    }
}

/// The history behind the samples.
#[derive(Default)]
struct Sampler {
    disk: Peak,
    commit: Stall,
    apply: Stall,
    peers: BTreeMap<NodeId, Probed>,
}

struct Probed {
    lane: Arc<ControlLane>,
    replication: Stall,
    link_peak: Peak,
    is_logged: bool,
    /// Ends the probes when the peer is no longer a member.
    _probing: DropGuard,
}

impl Probed {
    fn start(node: &RaftNode, lane: Arc<ControlLane>) -> Self {
        let (stop, probed) = (CancellationToken::new(), Arc::clone(&lane));
        let _probing = stop.clone().drop_guard();
        node.tasks.spawn("probes", async move {
            stop.run_until_cancelled(probed.keep_probing()).await;
        });
        Self {
            lane,
            replication: Stall::default(),
            link_peak: Peak::default(),
            is_logged: false,
            _probing,
        }
    }

    fn sample(&mut self, id: NodeId, view: &ClusterView, reported_after: Duration) -> PeerSample {
        let goal = view.metrics.last_log_index.filter(|_| view.is_leader());
        let replication = self
            .replication
            .note(view.matched(id), goal, Instant::now());
        if replication > SUSPICIOUS {
            self.lane.probes.suspect();
        }
        let reach = self.lane.reach();
        let is_silent = reach.unanswered > reported_after;
        match (std::mem::replace(&mut self.is_logged, is_silent), is_silent) {
            (false, true) => tracing::warn!(
                peer = id,
                error = reach.error,
                "requests to a peer get no answer"
            ),
            (true, false) => tracing::info!(peer = id, "a peer answers again"),
            _ => {}
        }
        PeerSample { reach, replication }
    }
}

impl Sampler {
    fn follow_members(&mut self, node: &RaftNode, view: &ClusterView) {
        let members = view.membership();
        let is_member = node.removal().is_none();
        self.peers
            .retain(|id, _| is_member && members.get_node(id).is_some());
        for (id, info) in members.nodes() {
            if is_member && *id != node.local.id && !info.is_unstarted() {
                let start = || Probed::start(node, node.network.control(*id, info));
                self.peers.entry(*id).or_insert_with(start);
            }
        }
    }

    fn sample(&mut self, node: &RaftNode) -> Sample {
        let (view, now) = (node.view(), Instant::now());
        self.follow_members(node, &view);
        let own_disk = node.disk_wait();
        let disk = self.disk.note(own_disk);
        let mut peers = BTreeMap::new();
        for (id, probed) in &mut self.peers {
            peers.insert(*id, probed.sample(*id, &view, node.stall_reported_after()));
        }
        let (mut waits, mut recent_waits, mut delays) = (Vec::new(), Vec::new(), Vec::new());
        for id in view.transfer_targets() {
            let (Some(peer), Some(probed)) = (peers.get(&id), self.peers.get_mut(&id)) else {
                continue;
            };
            let vitals = peer.reach.vitals;
            let link = peer.link_wait(vitals);
            waits.push(link.max(vitals.disk));
            // The wait for the disk is a peak already.
            recent_waits.push(probed.link_peak.note(link).max(vitals.disk));
            delays.push((id, vitals.delay.max(peer.reach.silence)));
        }
        let delay = rule::delay(own_disk, waits);
        let since = node.progress().outclassed.map_or(now, |(_, since)| since);
        let successor = rule::successor(delay, node.stall_limit(), &delays);
        let metrics = &view.metrics;
        let committed = metrics
            .cluster_committed
            .max(metrics.local_committed)
            .map(|id| id.index);
        Sample {
            disk,
            commit: self.commit.note(committed, metrics.last_log_index, now),
            apply: self
                .apply
                .note(node.machines.main().applied(), committed, now),
            peers,
            delay: rule::delay(disk, recent_waits),
            outclassed: successor.map(|id| (id, since)),
        }
    }
}

impl RaftNode {
    /// Measures for as long as this node runs.
    pub(crate) async fn watch_progress(self: Arc<Self>) {
        let mut sampler = Sampler::default();
        loop {
            let sample = Arc::new(sampler.sample(&self));
            self.progress.send_replace(sample);
            sleep(SAMPLE_INTERVAL).await;
        }
    }

    /// The latest measurements.
    pub fn progress(&self) -> Arc<Sample> {
        Arc::clone(&self.progress.borrow())
    }

    /// The delay above which a node can be outclassed.
    fn stall_limit(&self) -> Duration {
        self.quorum_deadline.max(MIN_LIMIT)
    }

    /// The wait after which checks and warnings report a stall. A leader hands over at about the same time.
    pub fn stall_reported_after(&self) -> Duration {
        2 * self.stall_limit()
    }

    /// How long this node has been waiting for its disk. Maps count only after a long wait, because a bulk load makes each
    /// node wait for its flushes in turn.
    fn disk_wait(&self) -> Duration {
        let main = self.machines.main().view();
        let of_main = main.file.as_ref().and_then(|file| file.stalled_for());
        self.log.running().max(of_main).unwrap_or_default()
    }

    /// The answer to a probe of the node `from`.
    pub(crate) fn vitals_for(&self, from: NodeId) -> Vitals {
        let sample = self.progress();
        let peer = sample.peers.get(&from);
        Vitals {
            disk: sample.disk,
            unanswered: peer.map_or(Duration::ZERO, |peer| peer.reach.blocked),
            delay: sample.delay,
        }
    }

    /// Whether another voter would lead much better than this node.
    pub fn is_outclassed(&self) -> bool {
        self.progress.borrow().outclassed.is_some()
    }

    /// Waits until this node has been outclassed for so long that a pause of the whole host, or a late probe, cannot be the
    /// reason. Returns the best successor.
    pub(crate) async fn wait_outclassed(&self) -> NodeId {
        let mut samples = self.progress.subscribe();
        loop {
            let outclassed = samples.borrow_and_update().outclassed;
            if let Some((successor, since)) = outclassed
                && since.elapsed() >= self.stall_limit()
            {
                return successor;
            }
            // Cannot fail, because `self` owns the sender.
            let _ = samples.changed().await;
        }
    }

    /// Asks for a full probe of a peer, because a real request to the peer has failed or is slow.
    pub(crate) fn suspect(&self, id: NodeId) {
        if let Some(info) = self.view().membership().get_node(&id) {
            self.network.control(id, info).probes.suspect();
        }
    }

    /// Waits until `leader` was replaced and is stalled, so that it will probably not answer the requests that it has got.
    pub(crate) async fn wait_abandoned(&self, leader: NodeId) {
        self.wait_replaced(leader).await;
        let limit = self.stall_limit();
        loop {
            // Sleep first, so that a command that is still unsent is withdrawn instead.
            sleep(SAMPLE_INTERVAL).await;
            if (self.progress().peers.get(&leader)).is_some_and(|peer| peer.stall(limit).0 > limit)
            {
                return;
            }
        }
    }
}

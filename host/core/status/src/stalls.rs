//! The checks, warnings and metrics about missing progress. Anybody can read them, so they name no addresses.

use std::time::Duration;

use rkv_metrics::Page;
use rkv_net::names::NAMES;

use crate::Status;
use rkv_raft::{Cause, ClusterView, Sample};

/// The label of a cause in the metrics, and its description with the way out.
fn describe(cause: Cause) -> (&'static str, &'static str) {
    match cause {
        Cause::Dns => ("dns", "its name does not resolve: check DNS"),
        Cause::Refused => (
            "refused",
            "connections are refused: start the node, or open its Raft port",
        ),
        Cause::Unreachable => (
            "unreachable",
            "connections get no answer: check the hosts, and the firewalls of the Raft port",
        ),
        Cause::Tls => ("tls", "the TLS handshake fails: the log has the reason"),
        Cause::Rejected => (
            "rejected",
            "it rejects the handshake: the log has the reason",
        ),
        Cause::LargeOrNew => (
            "large_messages",
            "only small messages on open connections arrive: check the MTU and the firewalls",
        ),
        Cause::Silent => (
            "silent",
            "requests get no answer: check the hosts, and the firewalls of the Raft port",
        ),
        Cause::Disk => ("disk", "its disk is slow or frozen"),
        Cause::Log => (
            "log",
            "it answers, but stores no entries: it may be receiving a snapshot, or its log has the reason",
        ),
    }
}

impl Status {
    /// Fails if the requests of this node do not reach its leader, or if the cluster commits nothing.
    pub(crate) fn expect_commits(&self, view: &ClusterView) -> Result<(), String> {
        let (sample, limit) = (self.node.progress(), self.node.stall_reported_after());
        if let Some((id, _)) = view.leader()
            && let Some(leader) = sample.peers.get(&id)
            && leader.reach.blocked > limit
        {
            let (_, cause) = describe(leader.reach.cause);
            return Err(format!(
                "requests do not reach the leader, node {id}, because {cause}"
            ));
        }
        // A slow cluster still serves requests until they time out.
        if sample.commit > limit.max(self.node.request_timeout) {
            let seconds = sample.commit.as_secs();
            return Err(format!("no entry has been committed for {seconds} s"));
        }
        Ok(())
    }

    /// Fails if linearizable reads time out, because this node does not get or apply the committed entries.
    pub(crate) fn expect_applying(&self) -> Result<(), String> {
        let (apply, limit) = (self.node.progress().apply, self.node.stall_reported_after());
        if apply > limit.max(self.node.request_timeout) {
            let seconds = apply.as_secs();
            return Err(format!(
                "no committed entry has been applied here for {seconds} s"
            ));
        }
        Ok(())
    }

    /// Whether this node has waited longer than `limit` for its disk or its cluster, while other voters can make progress.
    pub fn is_left_behind(&self, limit: Duration) -> bool {
        let view = self.node.view();
        let silence = if view.is_leader() {
            view.quorum_contact_age().unwrap_or_default()
        } else {
            self.node.leader_contact_age()
        };
        self.node.is_outclassed() && silence.max(self.node.progress().disk) > limit
    }

    /// A warning for each peer, and each position in the log, that makes no progress.
    pub fn stalls(&self) -> Vec<String> {
        let (view, own) = (self.node.view(), self.node.local.id);
        let (sample, limit) = (self.node.progress(), self.node.stall_reported_after());
        let mut warnings = own_stalls(&sample, limit, &view);
        for (id, peer) in &sample.peers {
            let addr = view.membership().get_node(id).map(|node| &node.raft_addr);
            let (wait, cause) = peer.stall(limit);
            // A node reports its own disk, unless its status hangs too.
            if wait > limit && (cause != Cause::Disk || view.is_leader()) {
                let (_, cause) = describe(cause);
                warnings.push(format!(
                    "members: node {own} makes no progress with node {id}, because {cause}"
                ));
            }
            if peer.reach.cause != Cause::Dns && addr.is_some_and(|addr| NAMES.has_trouble(addr)) {
                warnings.push(format!(
                    "members: DNS is slow or fails on node {own} for the name of node {id}, so node {own} uses the last known \
                     address: check the name servers"
                ));
            }
        }
        warnings
    }

    pub(crate) fn write_stalls(&self, page: &mut Page) {
        let (sample, limit) = (self.node.progress(), self.node.stall_reported_after());
        let rows = sample.peers.iter().map(|(id, peer)| {
            let (wait, cause) = peer.stall(limit);
            let cause = if wait > limit {
                describe(cause).0
            } else {
                "none"
            };
            let labels = [("peer", id.to_string()), ("cause", cause.to_owned())];
            (labels, wait.as_secs_f64())
        });
        page.gauges(
            "rkv_raft_peer_stall_seconds",
            "How long a peer has answered no probe, has stored no entry, or has waited for its disk.",
            rows,
        );
        let help = "How long the commit index has not moved, although the log has further entries.";
        page.gauge(
            "rkv_raft_commit_stall_seconds",
            help,
            sample.commit.as_secs_f64(),
        );
        let help = "How long nothing has been applied, although further entries are committed.";
        page.gauge(
            "rkv_raft_apply_stall_seconds",
            help,
            sample.apply.as_secs_f64(),
        );
    }
}

fn own_stalls(sample: &Sample, limit: Duration, view: &ClusterView) -> Vec<String> {
    let own = view.metrics.id;
    let disk = (sample.disk > limit).then(|| {
        let waited = sample.disk.as_secs();
        format!(
            "disk: node {own} has waited {waited} s for a write: its volume is slow, frozen or full"
        )
    });
    let commit = (sample.commit > limit && view.is_leader() && view.has_quorum()).then(|| {
        let waited = sample.commit.as_secs();
        format!(
            "writes: no entry has been committed for {waited} s, because no majority has stored it"
        )
    });
    let apply = (sample.apply > limit).then(|| {
        let waited = sample.apply.as_secs();
        format!("reads: node {own} has applied no committed entry for {waited} s: it lacks entries, or waits for its disk or for a long call")
    });
    [disk, commit, apply].into_iter().flatten().collect()
}

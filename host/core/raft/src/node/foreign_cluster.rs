//! Detects that a founder has lost its data: another cluster calls it as one of its members.
//!
//! Such a node has founded a second cluster, which must not serve clients. But callers are not
//! authenticated, and the old members also call a node that was restored or recovered on purpose.
//! So a node stops only if its membership has not changed since it founded the cluster. Otherwise
//! it warns.

use std::fs;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rkv_storage::Origin;
use rkv_types::{ClusterId, NodeId};
use tokio::sync::watch;

use super::RaftNode;

/// For this long after founding a cluster, a node believes any caller that claims it for another
/// cluster.
const YOUNG: Duration = Duration::from_secs(60 * 60);

/// How long the warning lasts after a call. Members call several times a second.
const WARNED_FOR: Duration = Duration::from_secs(30);

/// The calls of other clusters.
#[derive(Debug, Default)]
pub(super) struct ForeignCalls {
    last: Mutex<Option<(ClusterId, Instant)>>,
    believed: watch::Sender<Option<ClusterId>>,
}

impl RaftNode {
    /// Records that a caller expects `node` of `cluster` at this address. `is_as_member` is set if
    /// the caller is known to consider that node a member.
    pub(crate) fn note_call(&self, node: NodeId, cluster: ClusterId, is_as_member: bool) {
        let local = &self.local;
        if node != local.id || local.cluster().is_none_or(|own| own == cluster) {
            return;
        }
        *self.foreign_calls.last.lock() = Some((cluster, Instant::now()));
        let changed_at = *self.view().metrics.membership_config.log_id();
        let is_as_founded =
            local.origin == Origin::Bootstrap && changed_at.is_none_or(|id| id.index == 0);
        // Without peer TLS, a caller on the Raft port can already act as a member, so believing it adds no risk.
        if is_as_founded && (is_as_member && !local.tls.is_required() || self.is_young()) {
            self.foreign_calls.believed.send_replace(Some(cluster));
        }
    }

    /// Whether the cluster was founded within `YOUNG`. After a restart this relies on a folder's
    /// creation time, which not every file system records.
    fn is_young(&self) -> bool {
        let of_folder = || {
            #[allow(clippy::disallowed_methods, reason = "within `blocking`")]
            let folder = rkv_machine::blocking(|| fs::metadata(self.snapshots.path())).ok()?;
            folder.created().ok()?.elapsed().ok()
        };
        let age = self.local.founded_at.get().map(Instant::elapsed);
        age.or_else(of_folder).is_some_and(|age| age < YOUNG)
    }

    /// Waits until this node finds that it belongs to another cluster, and returns that cluster's
    /// id.
    pub async fn wait_claimed(&self) -> ClusterId {
        let mut believed = self.foreign_calls.believed.subscribe();
        loop {
            if let Some(cluster) = *believed.borrow_and_update() {
                return cluster;
            }
            // Cannot fail, because `self` owns the sender.
            let _ = believed.changed().await;
        }
    }

    /// Fails if this node is the only voter, and a listed node belongs to another cluster. A larger cluster only warns, so
    /// that one stray node cannot stop it.
    pub fn expect_no_rival(&self) -> Result<(), String> {
        let rival = self
            .rival_warning()
            .filter(|_| self.view().voters().len() == 1);
        rival.map_or(Ok(()), Err)
    }

    /// A warning if a listed host belongs to another cluster.
    pub fn rival_warning(&self) -> Option<String> {
        self.rivals.lock().values().next().cloned()
    }

    /// A warning if nodes of another cluster have recently called this node.
    pub fn claim_warning(&self) -> Option<String> {
        let last = *self.foreign_calls.last.lock();
        let (cluster, _) = last.filter(|(_, at)| at.elapsed() < WARNED_FOR)?;
        Some(format!(
            "cluster: another cluster, {cluster}, calls node {} as its member. Clients that know nodes of both get \
             different data: stop one of the two",
            self.local.id
        ))
    }
}

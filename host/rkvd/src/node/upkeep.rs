//! Background tasks of a node: they follow changes of the cluster, take snapshots, and delete unused maps.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::time::timeout;

use rkv_machine::{Actions, Observed, Policy};
use rkv_raft::{Consensus, Leadership};
use rkv_storage::StorageError;
use rkv_types::config::SnapshotPolicy;
use rkv_types::{LogIndex, NodeId};
use rkv_wire::StoredMembership;

/// Interval of the checks of the cluster and of the log.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Interval of the checks for unused maps.
const MAPS_INTERVAL: Duration = Duration::from_secs(2);

/// Updates the addresses of peers and this node's turn to flush from the membership, and logs changes of the leader and the
/// members. Transfers the leadership away from a full disk.
pub(super) async fn follow_cluster(consensus: Arc<Consensus>) {
    // Watch only the server metrics, because the full metrics change with every write.
    let mut metrics = consensus.node.raft.server_metrics();
    let mut followed = None;
    let mut leader = None;
    let mut leadership = None;
    loop {
        // With a timeout, because no metric changes if the leader stops responding.
        if let Ok(Err(_)) = timeout(CHECK_INTERVAL, metrics.changed()).await {
            return;
        }
        if let Some(to) = consensus.node.successor_with_room()
            && consensus.node.view().is_leader()
            && let Err(error) = consensus.leadership.transfer_to(to).await
        {
            tracing::warn!(to, %error, "this leader has a full disk, and cannot hand over");
        }
        let now = consensus.node.view().leadership();
        log_leadership(consensus.node.local.id, leadership, now);
        leadership = now;
        let (current, membership) = {
            let metrics = metrics.borrow_watched();
            (metrics.current_leader, metrics.membership_config.clone())
        };
        if current.is_some() && current != leader {
            leader = current;
            consensus.node.recorder.leader_changes.inc();
        }
        // The leader flushes first, because it measures its own maps to keep flushes small on a full disk.
        let order = |id: NodeId| (Some(id) != leader, id);
        let earlier = membership
            .nodes()
            .filter(|(id, _)| order(**id) < order(consensus.node.local.id));
        let earlier = u32::try_from(earlier.count()).unwrap_or(u32::MAX);
        consensus.node.machines.maps().turn().set(earlier);
        if followed.as_ref() != Some(membership.log_id()) {
            followed = Some(*membership.log_id());
            log_members(&membership);
            for (id, node) in membership.nodes() {
                consensus.node.network.set_address(*id, node);
            }
        }
    }
}

fn log_leadership(own: NodeId, before: Option<Leadership>, now: Option<Leadership>) {
    if before == now {
        return;
    }
    let leads = |leadership: Option<Leadership>| {
        leadership.is_some_and(|leadership| leadership.leader == own)
    };
    if let Some(Leadership { leader, term }) = before {
        if leader == own && !leads(now) {
            tracing::info!(term, "this node has stepped down");
        } else if now.is_none() {
            tracing::info!(leader, term, "the leader is lost");
        }
    }
    match now {
        Some(Leadership { term, .. }) if leads(now) => {
            tracing::info!(term, "this node has become the leader");
        }
        Some(Leadership { leader, term }) => tracing::info!(leader, term, "another node leads"),
        None => {}
    }
}

fn log_members(membership: &StoredMembership) {
    let Some(id) = membership.log_id() else {
        return;
    };
    let voters: Vec<NodeId> = membership.voter_ids().collect();
    let learners: Vec<NodeId> = membership.membership().non_write_voter_ids().collect();
    tracing::info!(
        index = id.index,
        ?voters,
        ?learners,
        "the members of the cluster"
    );
}

/// Takes snapshots and purges the log, as the [`Policy`] decides.
pub(super) async fn take_snapshots(consensus: Arc<Consensus>, settings: SnapshotPolicy) {
    let node = &consensus.node;
    let (mut policy, mut followed) = (Policy::new(&settings), None);
    let mut metrics = node.raft.metrics();
    // With a timeout: a machine applies an activation after the metrics have changed.
    while !matches!(timeout(CHECK_INTERVAL, metrics.changed()).await, Ok(Err(_))) {
        let snapshot = metrics.borrow_watched().snapshot.map(|id| id.index);
        let is_new = std::mem::replace(&mut followed, snapshot) != snapshot;
        match observe(&consensus, &policy, snapshot, is_new) {
            Ok(observed) => {
                let actions;
                (actions, policy) = policy.decide(&observed);
                if carry_out(&consensus, actions).await.is_none() {
                    return;
                }
            }
            Err(error) => tracing::warn!(%error, "cannot decide whether a snapshot is due"),
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn observe(
    consensus: &Consensus,
    policy: &Policy,
    snapshot: Option<LogIndex>,
    is_new: bool,
) -> Result<Observed, StorageError> {
    let node = &consensus.node;
    if is_new {
        node.machines.follow_snapshots()?;
    }
    let observed = node
        .machines
        .observe(policy, snapshot, node.smallest_disk())?;
    node.set_log_room(observed.log_room);
    node.log.review_hold(observed.is_log_short())?;
    Ok(Observed {
        is_leader: node.view().is_leader(),
        is_sending: node.network.copies.tidy_up(observed.is_log_short()),
        ..observed
    })
}

/// Carries out the policy's actions. Returns `None` if Raft has stopped.
async fn carry_out(consensus: &Consensus, actions: Actions) -> Option<()> {
    let trigger = consensus.node.raft.trigger();
    // openraft also purges the log after each snapshot.
    if actions.purge.is_some() || actions.snapshot {
        consensus.node.record_term_changes().await;
    }
    if let Some(upto) = actions.purge {
        trigger.purge_log(upto).await.ok()?;
    }
    if actions.checkpoint
        && let Err(error) = consensus.main.checkpoints.propose(true).await
    {
        tracing::debug!(%error, "cannot propose a checkpoint");
    }
    if actions.snapshot {
        trigger.snapshot().await.ok()?;
    }
    Some(())
}

/// Deletes the maps of removed machines and of replaced states.
pub(super) async fn delete_unused_maps(consensus: Arc<Consensus>) {
    loop {
        tokio::time::sleep(MAPS_INTERVAL).await;
        let machines = consensus.node.machines.clone();
        // Fails only if the node stops.
        let _ = tokio::task::spawn_blocking(move || machines.delete_unused_maps()).await;
    }
}

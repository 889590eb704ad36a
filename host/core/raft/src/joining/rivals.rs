//! Detects that the listed nodes belong to more than one cluster, for example after a restore on each of them.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use crate::node::RaftNode;
use crate::peers::inquiry::{Report, report_of};

/// The pause between two rounds.
const INTERVAL: Duration = Duration::from_secs(1);

/// Asks the listed nodes that do not follow this cluster, and returns the task that keeps asking them. Does nothing if this node has no
/// name.
///
/// Call this after the node has begun to answer its peers, and before it serves clients. Then, of two nodes that start at the
/// same time, at least one finds the other before its first write.
pub async fn watch_for_rivals(node: Arc<RaftNode>) -> impl Future<Output = ()> {
    look(&node).await;
    async move {
        while node.local.listed.is_some() {
            tokio::time::sleep(INTERVAL).await;
            look(&node).await;
        }
    }
}

async fn look(node: &RaftNode) {
    let local = &node.local;
    let Some((listed, own)) = local.listed.as_ref().zip(local.cluster()) else {
        return;
    };
    let view = node.view();
    let follows = |name: &str| {
        let mut named = view
            .membership()
            .nodes()
            .filter(|(_, it)| *it.name == *name);
        // A member that was restored keeps its name, but no longer answers its former leader.
        name == listed.name || named.any(|(id, _)| !view.is_leader() || view.is_reachable(*id))
    };
    node.rivals.lock().retain(|name, _| !follows(name));
    let others = listed.nodes.iter().filter(|(name, _)| !follows(name));
    let asked = others.map(async |(name, addr)| match report_of(&local.tls, addr).await {
        Ok(Report::Member(cluster)) if cluster != own => {
            let reason = format!(
                "the listed node {name} belongs to cluster {cluster}, and {} to cluster {own}. Clients would get different \
                 data: keep the cluster with the right data, and restart the nodes of the other one with an empty --data-dir. \
                 If you stop those nodes for good instead, restart this node",
                listed.name
            );
            if node.rivals.lock().insert(name.clone(), reason.clone()).is_none() {
                tracing::error!("{reason}");
            }
        }
        Ok(_) => drop(node.rivals.lock().remove(name)),
        // A silent node may still serve its clients.
        Err(_) => {}
    });
    join_all(asked).await;
}

//! Detects that the listed nodes belong to more than one cluster, for example after a restore on each of them.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use crate::node::RaftNode;
use crate::peers::inquiry::{Report, report_of};

/// The pause between two rounds.
const INTERVAL: Duration = Duration::from_secs(1);

/// Keeps asking the listed nodes that are no members. Returns at once if this node has no name.
pub async fn watch_for_rivals(node: Arc<RaftNode>) {
    let (local, own) = (&node.local, node.local.cluster());
    let Some((listed, own)) = local.listed.as_ref().zip(own) else {
        return;
    };
    loop {
        let view = node.view();
        let is_member = |name: &str| {
            name == listed.name || view.membership().nodes().any(|(_, it)| *it.name == *name)
        };
        let others = listed.nodes.iter().filter(|(name, _)| !is_member(name));
        let rivals = others.map(async |(name, addr)| match report_of(&local.tls, addr).await {
            Ok(Report::Member(cluster)) if cluster != own => Some(format!(
                "the listed node {name} belongs to cluster {cluster}, and {} to cluster {own}. Clients would get different \
                 data: keep the cluster with the right data, and restart the nodes of the other one with an empty --data-dir",
                listed.name
            )),
            _ => None,
        });
        let rival = join_all(rivals).await.into_iter().flatten().next();
        node.rival.send_if_modified(|known| {
            if let Some(reason) = rival.as_ref().filter(|_| *known != rival) {
                tracing::error!("{reason}");
            }
            std::mem::replace(known, rival) != *known
        });
        tokio::time::sleep(INTERVAL).await;
    }
}

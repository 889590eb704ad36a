//! Stops a node that must not take part in its cluster, and keeps it from starting again.

use rkv_raft::RaftNode;
use rkv_storage::{Markers, StorageError};

/// Waits until a data directory turns out to be set back to an earlier copy. Records that, tells the other members, and
/// returns the reason.
pub(super) async fn set_back(node: &RaftNode, markers: &Markers) -> String {
    let found = node.wait_set_back().await;
    if let Some(cluster) = node.local.cluster() {
        log_failure(markers.record_set_back(found, cluster));
    }
    node.announce_set_back().await;
    found.reason(node.local.id)
}

/// Waits until a founder that has lost its data, and has founded a second cluster, is called by its old one. Then calls
/// `stop` to stop serving clients, and records and returns the reason.
pub(super) async fn second_cluster(
    node: &RaftNode,
    markers: &Markers,
    stop: impl FnOnce(),
) -> String {
    let cluster = node.wait_claimed().await;
    stop();
    let (id, mark) = (node.local.id, markers.second_cluster_file());
    let (cause, remedy) = match node.local.listed {
        None => (
            "without --join",
            format!(
                "Remove node {id} from cluster {cluster}, then join that with a new --id and an empty --data-dir"
            ),
        ),
        Some(_) => (
            "with an --initial-cluster that lacks the other members",
            "List all members there, then start this node with an empty --data-dir".to_owned(),
        ),
    };
    let reason = format!(
        "cluster {cluster} calls this node as its member {id}, but this data directory has founded another cluster: it \
         was empty at a start {cause}. {remedy}. To keep the new cluster instead, stop the nodes of the other one and \
         delete {}",
        mark.display()
    );
    log_failure(markers.record_second_cluster(&reason));
    reason
}

fn log_failure(recorded: Result<(), StorageError>) {
    if let Err(error) = recorded {
        tracing::error!(%error, "cannot record that this node must not start again");
    }
}

//! The series that published dashboards and alert rules for etcd use, for the machine `main`.

use rkv_machine::MachineHandle;
use rkv_metrics::Page;
use rkv_raft::{NodeStatus, RaftNode};
use rkv_types::NodeId;

/// Metrics of rkv, and the names of etcd's metrics with the same meaning.
const SAME: [(&str, &str); 8] = [
    ("rkv_raft_has_leader", "etcd_server_has_leader"),
    ("rkv_raft_is_leader", "etcd_server_is_leader"),
    (
        "rkv_raft_leader_changes_total",
        "etcd_server_leader_changes_seen_total",
    ),
    (
        "rkv_raft_proposals_failed_total",
        "etcd_server_proposals_failed_total",
    ),
    (
        "rkv_raft_proposals_pending",
        "etcd_server_proposals_pending",
    ),
    (
        "rkv_log_fsync_seconds",
        "etcd_disk_wal_fsync_duration_seconds",
    ),
    (
        "rkv_snapshot_write_seconds",
        "etcd_debugging_snap_save_total_duration_seconds",
    ),
    // A commit of etcd's backend delays writes. A flush of a map runs in the background, takes seconds on a healthy node, and
    // delays writes only when it falls behind. That delay is part of the time for applying.
    (
        "rkv_fsm_apply_seconds",
        "etcd_disk_backend_commit_duration_seconds",
    ),
];

/// Adds etcd's series to a page that has the metrics of rkv.
pub(crate) fn write(node: &RaftNode, main: &MachineHandle, status: &NodeStatus, page: &mut Page) {
    for (name, alias) in SAME {
        page.repeat(name, alias);
    }
    page.info(
        "etcd_server_id",
        "The id of this node, in hexadecimal.",
        ("server_id", &format!("{:x}", status.id)),
    );
    page.flag(
        "etcd_server_is_learner",
        "Whether this node does not vote.",
        !status.voters.contains(&status.id),
    );
    page.counter(
        "etcd_server_proposals_committed_total",
        "The last committed entry.",
        status.committed_index.unwrap_or_default() as f64,
    );
    page.counter(
        "etcd_server_proposals_applied_total",
        "The last applied entry.",
        status.applied_index.unwrap_or_default() as f64,
    );
    let view = main.view();
    // etcd's quota applies to the size of its file, and `defrag` shrinks that file. Here the quota counts only the data.
    for name in [
        "etcd_mvcc_db_total_size_in_bytes",
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        // The name before etcd 3.4, which older dashboards use.
        "etcd_debugging_mvcc_db_total_size_in_bytes",
    ] {
        page.gauge(
            name,
            "The size of the store, as its quota counts it.",
            view.room().0 as f64,
        );
    }
    page.gauge(
        "etcd_server_quota_backend_bytes",
        "The size of the store above which puts are refused.",
        view.soft_limit() as f64,
    );
    let view = node.view();
    let peers = view.membership().nodes().map(|(id, _)| *id);
    let peers: Vec<NodeId> = peers.filter(|id| *id != node.local.id).collect();
    node.local.traffic.write(&peers, page);
}

//! Stops a node that has found a data directory to be set back to an earlier copy, and keeps it from starting again.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use rkv_raft::{RaftNode, SetBack};
use rkv_types::ClusterId;

/// The file that records the finding. It contains the cluster id, so `rkvd recover`, which changes
/// the id, invalidates it.
const MARK: &str = "SET_BACK";

/// The finding that an earlier run has recorded in this directory, if any.
pub(crate) fn found_in(data_dir: &Path, cluster: ClusterId) -> Option<SetBack> {
    let text = fs::read_to_string(data_dir.join(MARK)).ok()?;
    let mut kinds = [SetBack::Node, SetBack::Majority].into_iter();
    kinds.find(|kind| text.trim() == line(*kind, cluster))
}

/// Waits until the node must not take part any more. Records that, tells the other members, and returns the reason.
pub(super) async fn watch(node: &RaftNode, data_dir: &Path) -> String {
    let found = node.wait_set_back().await;
    if let Some(cluster) = node.local.cluster()
        && found_in(data_dir, cluster).is_none()
        && let Err(error) = mark(data_dir, &line(found, cluster))
    {
        tracing::error!(%error, "cannot record that this node must not start again");
    }
    node.announce_set_back().await;
    found.reason(node.local.id)
}

fn line(found: SetBack, cluster: ClusterId) -> String {
    match found {
        SetBack::Node => format!("this node of cluster {cluster}"),
        SetBack::Majority => format!("a majority of cluster {cluster}"),
    }
}

fn mark(data_dir: &Path, line: &str) -> io::Result<()> {
    let mut file = File::create(data_dir.join(MARK))?;
    writeln!(file, "{line}")?;
    file.sync_all()?;
    File::open(data_dir)?.sync_all()
}

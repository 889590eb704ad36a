//! Stops a node whose data directory was set back to an earlier copy, and keeps it from starting again.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use rkv_raft::{RaftNode, set_back_reason};
use rkv_types::ClusterId;

/// The file that marks such a directory. It has the id of the cluster, so `rkvd recover`, which changes the id, voids it.
const MARK: &str = "SET_BACK";

/// Whether the node of this directory has found that it was set back.
pub(crate) fn is_marked(data_dir: &Path, cluster: ClusterId) -> bool {
    let mark = fs::read_to_string(data_dir.join(MARK));
    mark.is_ok_and(|text| text.trim() == cluster.to_string())
}

/// Waits until the node finds that it was set back. Records that, tells the other members, and returns the reason.
pub(super) async fn watch(node: &RaftNode, data_dir: &Path) -> String {
    node.wait_set_back().await;
    if let Some(cluster) = node.local.cluster()
        && !is_marked(data_dir, cluster)
        && let Err(error) = mark(data_dir, cluster)
    {
        tracing::error!(%error, "cannot record that this node must not start again");
    }
    node.announce_set_back().await;
    set_back_reason(node.local.id)
}

fn mark(data_dir: &Path, cluster: ClusterId) -> io::Result<()> {
    let mut file = File::create(data_dir.join(MARK))?;
    writeln!(file, "{cluster}")?;
    file.sync_all()?;
    File::open(data_dir)?.sync_all()
}

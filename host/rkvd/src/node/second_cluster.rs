//! Stops a founder that has lost its data, and has founded a second cluster in addition to its old
//! one.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use rkv_raft::Consensus;

/// The file that keeps the node from starting again. It contains the reason.
const MARK: &str = "SECOND_CLUSTER";

/// The recorded reason why the node of this directory must not start, if there is one.
pub(crate) fn found_in(data_dir: &Path) -> Option<String> {
    let reason = fs::read_to_string(data_dir.join(MARK)).ok()?;
    Some(reason.trim().to_owned())
}

/// Waits until the old cluster calls. Then calls `stop` to stop serving clients, and records and
/// returns the reason.
pub(super) async fn watch(consensus: &Consensus, data_dir: &Path, stop: impl FnOnce()) -> String {
    let cluster = consensus.node.wait_claimed().await;
    stop();
    let (id, mark) = (consensus.node.local.id, data_dir.join(MARK));
    let (cause, remedy) = match consensus.node.local.listed {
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
    let written = File::create(&mark).and_then(|mut file| {
        writeln!(file, "{reason}")?;
        file.sync_all()
    });
    if let Err(error) = written {
        tracing::error!(%error, "cannot record that this node must not start again");
    }
    reason
}

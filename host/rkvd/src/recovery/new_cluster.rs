//! The data directory that `rkvd restore` creates.

use std::io::Write;
use std::path::{Path, absolute};

use rkv_map::{Folder, Operation, OsFolder};
use rkv_storage::{Restoration, SnapshotFile};
use rkv_types::{NodeId, NodeInfo, config, failpoint};

use super::error::RecoveryError;
use super::report::line;

/// A cluster of one node, which still lacks its first snapshot.
#[derive(Debug)]
pub(super) struct NewCluster {
    pub(super) restoration: Restoration,
}

impl NewCluster {
    /// Creates the directory, if its disk has room for a state of `size` bytes.
    pub(super) fn begin(dir: &Path, id: NodeId, size: u64) -> Result<Self, RecoveryError> {
        expect_room(dir, size)?;
        let restoration = Restoration::begin(dir, id)?;
        failpoint::crash_at("restore-before-snapshot");
        Ok(Self { restoration })
    }

    /// The only member, with the default addresses. If the node starts with others, it updates the membership.
    pub(super) fn node(&self) -> (NodeId, NodeInfo) {
        let identity = self.restoration.identity();
        let node = NodeInfo {
            raft_addr: config::RAFT_ADDR.to_owned(),
            http_addr: config::SERVER_ADDR.to_owned(),
            instance: identity.instance,
            is_forming: true,
            ..NodeInfo::default()
        };
        (identity.node_id, node)
    }

    /// Makes the directory one that a node starts from.
    pub(super) fn finish(
        self,
        snapshot: &SnapshotFile,
        out: &mut impl Write,
    ) -> Result<(), RecoveryError> {
        let identity = self.restoration.identity().clone();
        self.restoration.finish(snapshot)?;
        if let Some(cluster) = identity.cluster {
            let text = format!("{}, alone in the new cluster {cluster}", identity.node_id);
            line(out, "node", text)?;
        }
        Ok(())
    }
}

/// Fails unless the disk of `dir`, which may not exist yet, has room for a node with a backup of `size` bytes.
fn expect_room(dir: &Path, size: u64) -> Result<(), RecoveryError> {
    let dir = absolute(dir)?;
    let disk = dir
        .ancestors()
        .find_map(|ancestor| OsFolder(ancestor.into()).space().ok());
    match disk.filter(|disk| disk.total > 0) {
        Some(disk) => Ok(disk.with_own(0).check(Operation::Restore { size })?),
        None => Ok(()),
    }
}

//! Collects the facts on which a start depends.

use std::time::SystemTime;

use crate::etcd_folder::{self, Unreadable};
use rkv_raft::RaftNode;
use rkv_storage::{DataDir, Origin, Recorded, StorageError};
use rkv_types::ClusterId;
use rkv_types::config::Config;

/// Facts about a node, from its flags and its data directory.
#[derive(Default)]
pub(super) struct Facts {
    pub(super) dir: String,
    /// From `--name`, for a node with `--initial-cluster`.
    pub(super) name: Option<String>,
    /// The names in `--initial-cluster`.
    pub(super) listed: Vec<String>,
    /// Whether the flags name a cluster to join.
    pub(super) joins: bool,
    pub(super) recorded: Recorded,
    /// The last write of etcd, if the directory has its folder.
    pub(super) etcd: Option<Result<Option<SystemTime>, Unreadable>>,
    /// The last write to the node's log, before this process has opened it.
    pub(super) log: Option<SystemTime>,
    /// `None` until the log is open.
    pub(super) member: Option<Member>,
}

/// The identity and membership of a node, from its database and its log.
pub(super) struct Member {
    pub(super) origin: Origin,
    pub(super) cluster: Option<ClusterId>,
    /// The name that the membership has for the node's id.
    pub(super) name: Option<String>,
    /// Whether the membership has another Raft address for the node's id.
    pub(super) has_moved: bool,
    pub(super) standing: Standing,
}

/// The membership of a node, according to its log.
pub(super) enum Standing {
    NotMember,
    /// The node is a voter, and the membership has its current addresses.
    Voter,
    /// The node was not promoted to a voter yet, or its addresses have changed. Contains the HTTP addresses of the other
    /// members.
    Pending(Vec<String>),
}

pub(super) fn directory(config: &Config, dir: &DataDir) -> Result<Facts, StorageError> {
    Ok(Facts {
        dir: dir.path().display().to_string(),
        name: config
            .initial_cluster
            .as_ref()
            .map(|listed| listed.name.clone()),
        listed: config
            .initial_cluster
            .iter()
            .flat_map(|listed| listed.nodes.keys().cloned())
            .collect(),
        joins: config.joins(),
        recorded: dir.markers().read()?,
        etcd: etcd_folder::find(dir.path()).map(|folder| etcd_folder::last_write(&folder)),
        log: dir
            .log()
            .metadata()
            .and_then(|metadata| metadata.modified())
            .ok(),
        member: None,
    })
}

pub(super) fn member(node: &RaftNode) -> Member {
    let (local, view) = (&node.local, node.view());
    let membership = view.membership();
    let own = membership.get_node(&local.id);
    let is_voter = membership.voter_ids().any(|id| id == local.id);
    let standing = match own.filter(|own| own.instance == local.instance) {
        None => Standing::NotMember,
        Some(own) if is_voter && own.describes(&local.info()) => Standing::Voter,
        Some(_) => {
            // Without the old address of this node, which another cluster may use now.
            let others = membership.nodes().filter(|(id, _)| **id != local.id);
            let others = others.filter(|(_, node)| !node.is_unstarted());
            Standing::Pending(others.map(|(_, node)| node.http_addr.clone()).collect())
        }
    };
    Member {
        origin: local.origin,
        cluster: local.cluster(),
        name: own
            .map(|own| own.name.to_string())
            .filter(|name| !name.is_empty()),
        has_moved: own.is_some_and(|own| own.raft_addr != local.raft_addr),
        standing,
    }
}

//! The status of a node and of the cluster, as `/stats` and `/servers` show it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::KeptStatus;
use rkv_machine::{MachineStatus, Space};
use rkv_metrics::{Resources, Traffic};
use rkv_storage::WriterStats;
use rkv_types::config::StoreFlags;
use rkv_types::{LogIndex, MachineName, NodeId};

/// The role of a node in its cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// Proposes entries.
    Leader,
    /// Votes, and follows a leader.
    Follower,
    /// Asks for votes.
    Candidate,
    /// Receives entries and does not vote: not promoted yet, or not a member.
    #[default]
    Learner,
}

impl Role {
    /// The name of the role, as `/state` returns it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "Leader",
            Self::Follower => "Follower",
            Self::Candidate => "Candidate",
            Self::Learner => "Learner",
        }
    }
}

/// The leader and its term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    /// The leader.
    pub leader: NodeId,
    /// The leader's term.
    pub term: u64,
}

/// The status of one node, as it sees itself. Indexes are `None` before the first entry.
///
/// Nodes send it to each other as JSON, also to older and newer builds: a missing field gets its
/// default, and an unknown one is ignored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeStatus {
    /// The node's id.
    pub id: NodeId,
    /// The version of rkvd.
    pub version: String,
    /// The node's wall clock, in ms since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_ms: Option<u64>,
    /// The log version in use, as far as the node has applied the log.
    pub log_version: u32,
    /// The newest log version that the node supports.
    pub newest_log_version: u32,
    /// The node's role.
    pub state: Role,
    /// The node's current term.
    pub term: u64,
    /// The leader, as far as the node knows. `None` on a leader that no majority answers.
    pub leader: Option<NodeId>,
    /// The last entry in the node's log.
    pub last_log_index: Option<LogIndex>,
    /// The last entry that the node knows to be committed.
    pub committed_index: Option<LogIndex>,
    /// The last entry that the node has applied.
    pub applied_index: Option<LogIndex>,
    /// The last entry that the newest snapshot covers.
    pub snapshot_index: Option<LogIndex>,
    /// The last entry that was purged from the log.
    pub purged_index: Option<LogIndex>,
    /// The members that vote.
    pub voters: Vec<NodeId>,
    /// The members that do not vote.
    pub learners: Vec<NodeId>,
    /// The error that stopped the node, if one did.
    pub stopped: Option<String>,
    /// The status of the machine `main`.
    pub fsm: MachineStatus,
    /// The status of every machine other than `main`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub machines: BTreeMap<MachineName, MachineStatus>,
    /// How many steps of CA rotations the node has stored and put into effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_steps: Option<u64>,
    /// Problems of the node as a whole that do not keep it from serving requests.
    pub warnings: Vec<String>,
    /// The counters of the log writer.
    pub log: LogStatus,
    /// Each check of `/readyz`, with the reason if it fails.
    pub checks: BTreeMap<String, Option<String>>,
    /// The absolute path of the node's data directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_dir: Option<String>,
    /// The size of the newest snapshot.
    pub snapshot_bytes: Option<u64>,
    /// The progress of the snapshot that the node is receiving from a peer, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receiving: Option<Receiving>,
    /// The node's memory and disk usage.
    pub resources: Option<Resources>,
    /// How many more bytes of commands the disk has room for. Negative if the reserve is in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_room_bytes: Option<i64>,
    /// The disk space that other programs use, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_foreign_bytes: Option<u64>,
    /// The disk space that the node would gain by replacing its state with a snapshot, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaceable_bytes: Option<u64>,
    /// The node's flags for the store, if it has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store_flags: Option<StoreFlags>,
    /// The backups that the node keeps of discarded states, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub kept_backups: Vec<KeptStatus>,
    /// The status of the HTTP server.
    pub server: Option<Serving>,
}

/// The progress of an incoming snapshot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiving {
    /// The bytes received so far.
    pub bytes: u64,
    /// The size of the file.
    pub total_bytes: u64,
}

/// What the HTTP server of a node adds to its status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Serving {
    /// The requests of clients, without probes, status and the files of the console.
    pub requests: Traffic,
    /// Problems of the server that do not keep it from serving requests.
    pub warnings: Vec<String>,
}

impl NodeStatus {
    /// The space on the disk that contains the data directory.
    pub fn disk(&self) -> Option<Space> {
        let resources = self.resources.as_ref().filter(|it| it.disk_bytes > 0)?;
        Some(Space {
            total: resources.disk_bytes,
            free: resources.disk_free_bytes,
            foreign: self.disk_foreign_bytes.unwrap_or_default(),
        })
    }

    /// The state machine of that name.
    pub fn machine(&self, name: &MachineName) -> Option<&MachineStatus> {
        match name.beside_main() {
            None => Some(&self.fsm),
            Some(name) => self.machines.get(name),
        }
    }
}

/// Counters of a log writer since its process started.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogStatus {
    /// Durable commits, each with one fsync.
    pub commits: u64,
    /// Entries written by those commits.
    pub entries: u64,
    /// Bytes of those entries.
    pub bytes: u64,
    /// Total duration of the commits in microseconds.
    pub commit_us: u64,
    /// Duration of the longest commit in microseconds.
    pub commit_max_us: u64,
}

impl From<WriterStats> for LogStatus {
    fn from(stats: WriterStats) -> Self {
        let us = |time: std::time::Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        Self {
            commits: stats.commits,
            entries: stats.entries,
            bytes: stats.bytes,
            commit_us: us(stats.commit_time),
            commit_max_us: us(stats.commit_time_max),
        }
    }
}

/// The status of a member, as reported to the node that asked for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// The node.
    pub id: NodeId,
    /// Whether the node answered.
    pub reachable: bool,
    /// The node's status, if it answered.
    pub stats: Option<NodeStatus>,
}

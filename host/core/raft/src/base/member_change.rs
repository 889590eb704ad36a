//! Changes that any member can ask the leader for. Nodes send them to each other as JSON.

use serde::{Deserialize, Serialize};

use super::{MembershipError, ProposeError};
use rkv_types::config::InitialCluster;
use rkv_types::{InstanceId, NodeId};

/// Half of the first frame of a connection.
const MAX_LISTED_BYTES: usize = 2 << 10;

/// A change that concerns one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberChange {
    /// Adds a learner for a node that will be started at this address.
    Reserve {
        /// The Raft address.
        raft_addr: String,
        /// See [`NodeInfo::awaits_promotion`](rkv_types::NodeInfo::awaits_promotion).
        awaits_promotion: bool,
    },
    /// Adds an empty node as a learner, in place of the member with its name or its address.
    Enrol(Newcomer),
    /// Records the addresses and the name that a member reports, and makes it a voter once it has caught up.
    Announce {
        /// The member.
        id: NodeId,
        /// The member's present Raft address.
        raft_addr: String,
    },
    /// Makes a learner that has caught up a voter.
    Promote(NodeId),
    /// Changes the address of a member, which may not listen there yet.
    Move {
        /// The member.
        id: NodeId,
        /// The new Raft address.
        raft_addr: String,
    },
    /// Removes a member.
    Remove(NodeId),
    /// Raises or disarms etcd's alarm `NOSPACE`.
    Alarm {
        /// The member that the alarm names.
        member: u64,
        /// Whether the alarm is raised.
        is_raised: bool,
    },
}

/// A node with a name and an empty data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Newcomer {
    /// The node's name.
    pub name: String,
    /// The id that its data directory will get. Each process chooses a new one.
    pub instance: InstanceId,
    /// Where peers reach the node.
    pub raft_addr: String,
    /// Where clients reach the node.
    pub http_addr: String,
    /// See [`Self::names_of`].
    pub listed: Vec<String>,
}

impl Newcomer {
    /// The names in a node's `--initial-cluster`, or none if they would not fit into an inquiry.
    pub fn names_of(listed: &InitialCluster) -> Vec<String> {
        let names = listed.nodes.keys();
        let bytes: usize = names.clone().map(|name| name.len() + r#""","#.len()).sum();
        match bytes <= MAX_LISTED_BYTES {
            true => names.cloned().collect(),
            false => Vec::new(),
        }
    }

    /// Whether the node's list may have a member with this name.
    pub(crate) fn lists(&self, name: &str) -> bool {
        !name.is_empty()
            && (self.listed.is_empty() || self.listed.iter().any(|listed| listed == name))
    }
}

/// Why a [`MemberChange`] was not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{reason}")]
pub struct ChangeError {
    /// The kind of the reason.
    pub kind: Declined,
    /// The reason, for people.
    pub reason: String,
}

/// The kinds of [`ChangeError`]. Only after [`Self::Unknown`] may the change still take effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Declined {
    /// No leader has received the request.
    NoLeader,
    /// There is no such member.
    NoMember,
    /// Another member has the address.
    AddressInUse,
    /// A member with the newcomer's name still runs.
    NameInUse,
    /// The cluster has the maximum number of learners.
    TooManyLearners,
    /// The member votes already.
    NoLearner,
    /// The learner cannot vote yet.
    CatchingUp,
    /// Too few voters would answer afterwards.
    CostsQuorum,
    /// The change contradicts the state of the cluster.
    Conflict,
    /// The change may succeed later.
    Later,
    /// The outcome is unknown, or of a kind that only a newer build knows.
    #[serde(other)]
    Unknown,
}

impl Declined {
    pub(crate) fn because(self, reason: impl ToString) -> ChangeError {
        ChangeError {
            kind: self,
            reason: reason.to_string(),
        }
    }
}

impl From<ProposeError> for ChangeError {
    fn from(error: ProposeError) -> Self {
        let kind = match error {
            ProposeError::NotLeader { .. } | ProposeError::NoLeader | ProposeError::NoQuorum => {
                Declined::NoLeader
            }
            ProposeError::Unknown(_) => Declined::Unknown,
            ProposeError::Rejected(_) | ProposeError::UnfinishedUpgrade { .. } => {
                Declined::Conflict
            }
            _ => Declined::Later,
        };
        kind.because(error)
    }
}

impl From<MembershipError> for ChangeError {
    fn from(error: MembershipError) -> Self {
        let kind = match error {
            MembershipError::Propose(error) => return error.into(),
            MembershipError::Conflict(_) => Declined::Conflict,
            MembershipError::Unknown(_) => Declined::NoMember,
            MembershipError::CostsQuorum { .. } => Declined::CostsQuorum,
            MembershipError::CatchingUp(_) => Declined::CatchingUp,
            MembershipError::Unreachable { .. }
            | MembershipError::Unfit(_)
            | MembershipError::Busy => Declined::Later,
        };
        kind.because(error)
    }
}

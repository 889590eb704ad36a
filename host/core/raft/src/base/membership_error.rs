//! Why the members or the leader were not changed.

use super::propose_error::ProposeError;
use rkv_types::NodeId;

/// Why the membership was not changed as asked.
#[derive(Debug, Clone, thiserror::Error)]
pub enum MembershipError {
    /// The change contradicts the state of the cluster or of the node. Nothing was changed.
    #[error("{0}")]
    Conflict(String),
    /// No such member.
    #[error("node {0} is not a member of this cluster")]
    Unknown(NodeId),
    /// The node to add does not answer. Nothing was changed.
    #[error("node {id} does not answer: {reason}")]
    Unreachable {
        /// The node.
        id: NodeId,
        /// Why the call failed.
        reason: String,
    },
    /// The node cannot lead now. Nothing was changed.
    #[error("{0}")]
    Unfit(String),
    /// Without the node too few voters would answer. Nothing was changed.
    #[error(
        "removing node {id} would leave the cluster without a quorum: of the remaining voters, {silent:?} do not answer. Start or remove \
         those voters first"
    )]
    CostsQuorum {
        /// The node to remove.
        id: NodeId,
        /// The voters that do not answer.
        silent: Vec<NodeId>,
    },
    /// Another change is in progress. Nothing was changed.
    #[error("another membership change or leadership transfer is in progress")]
    Busy,
    /// The node is a learner that cannot vote yet, for this reason.
    #[error("{0}; repeat this request to promote the node to a voter")]
    CatchingUp(String),
    /// The change could not be proposed, or its outcome is unknown.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

impl MembershipError {
    /// Converts the error for a proposal that must not overlap with a membership change.
    pub(crate) fn into_proposal(self) -> ProposeError {
        match self {
            Self::Propose(error) => error,
            error => ProposeError::Rejected(error.to_string()),
        }
    }
}

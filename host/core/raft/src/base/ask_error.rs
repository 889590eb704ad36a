//! Why a request for the records of another member has failed.

use rkv_types::NodeId;

/// Why another member could not be asked.
#[derive(Debug, thiserror::Error)]
pub enum AskError {
    /// There is no such member.
    #[error("node {0} is not a member of this cluster")]
    NoMember(NodeId),
    /// The node does not answer, or its version does not know the request.
    #[error("node {0} has not answered: {1}")]
    NoAnswer(NodeId, String),
}

//! The finding that a data directory was set back to an earlier copy, and the remedy.
//! `node::set_back` detects this.

use rkv_types::NodeId;

/// Whose data directories were set back. In both cases, the node that detects it must stop taking
/// part in Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetBack {
    /// The node's own directory.
    Node,
    /// The directories of the voters that elected the node's leader.
    Majority,
}

impl SetBack {
    /// Describes the finding of node `id`, and the remedy.
    pub fn reason(self, id: NodeId) -> String {
        match self {
            Self::Node => set_back_reason(id),
            Self::Majority => format!(
                "node {id} has committed log entries that the leader lacks, so the data directories of other members were \
                 set back, and node {id} must not follow them. To keep its writes, stop all nodes and use `rkvd recover` on \
                 node {id}. To keep the state of the others instead, run `rkv node rm {id}`, then start it with a new --id, an \
                 empty --data-dir and --join"
            ),
        }
    }
}

/// The message for a node whose own directory was set back, with the remedy.
pub(crate) fn set_back_reason(id: NodeId) -> String {
    format!(
        "the data directory of node {id} was set back: it lacks log entries or votes that the node had confirmed, so the \
         node must not take part any more. Run `rkv node rm {id}`, then start it with a new --id, an empty --data-dir and \
         --join. If the other voters are not a majority even when all of them run, use `rkvd recover` on one of them"
    )
}

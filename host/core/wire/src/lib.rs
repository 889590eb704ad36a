//! The data that nodes store and send: openraft's log entries, and their protobuf messages.

mod codec;
mod conversions;
mod entry;
mod page;
mod proposal;
mod rule;
pub mod schema;
pub mod versions;

use rkv_types::{NodeId, NodeInfo};

pub use codec::{Bytes, Wire, WireError, array, next_field, put, take, unknown_fields};
pub use page::{read_page, time_of, write_page};
pub use proposal::{
    Activation, Checkpoint, Content, MODULE_CHUNK_BYTES, Proposal, Reply, StateSource, proposal_of,
};
pub use rule::{Rule, RuleVersion};
pub use schema::{Command, Extras, Keeping};

openraft::declare_raft_types!(
    /// The type parameters of openraft.
    pub TypeConfig:
        D = Content,
        R = Reply,
        NodeId = NodeId,
        Node = NodeInfo,
        Term = u64,
        LeaderId = openraft::impls::leader_id_std::LeaderId<Self::Term, Self::NodeId>,
);

// Concrete types instead of associated types of `TypeConfig`, because this crate implements traits
// for them, and other crates must be able to implement the same traits for their own types.
type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, NodeId>;
type CommittedLeaderId = openraft::type_config::alias::CommittedLeaderIdOf<TypeConfig>;
type Payload = openraft::EntryPayload<Content, openraft::Membership<NodeId, NodeInfo>>;

/// A log entry.
pub type Entry = openraft::impls::Entry<CommittedLeaderId, Payload>;
/// The term and index of an entry.
pub type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
/// A vote in an election.
pub type Vote = openraft::impls::Vote<LeaderId>;
/// A membership with the id of the entry that set it.
pub type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
/// The last log id and membership that a snapshot covers.
pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

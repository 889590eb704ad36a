//! Consensus: proposals, reads, members, elections, and the connections between nodes.
//!
//! [`Consensus`] assembles these parts for one node. Each line uses only those below it:
//!
//! ```text
//! serve/      answers other nodes
//! consensus   the assembled parts; with module_log
//! machines/   what each state machine has: commands, reads, repairs
//! joining/    how a node with a name founds or joins its cluster
//! members/    adding and removing members, elections, leadership, certificates
//! node/       openraft's handle, proposals, checkpoints, read indexes, progress, checks of the disk and the data directory
//! peers/      calls to other nodes
//! base/       requests, errors and other plain types
//! ```

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may block"))]

mod base;
mod consensus;
mod joining;
mod machines;
mod members;
mod module_log;
mod node;
mod peers;
mod serve;

pub use base::{
    ChangeError, ClientCommand, ClusterStatus, ClusterView, Declined, KeptStatus, Leadership,
    Local, MemberChange, MembershipError, Newcomer, NodeStatus, Pace, ProposeError, Receiving,
    Role, Security, ServerStatus, Serving, SetBack, serve_in_rounds,
};
pub use consensus::Consensus;
pub use joining::{Entrance, Search, watch_for_rivals};
pub use machines::{Commands, DigestChecker, RaftMachine, Reads};
pub use members::{Elections, LeadershipTransfer, Members, watch_for_removal, why_learner};
pub use module_log::LogError;
pub use node::{
    Checkpoints, EARLIER_DISK_SHARE, NodeParts, OwnStatus, PeerSample, RaftNode, ReadError, Sample,
    SnapshotTurn, start,
};
pub use peers::connect::{ConnectError, connect};
#[doc(hidden)]
pub use peers::fuzz;
pub use peers::{Cause, History, Network, Reach};
pub use serve::serve;

pub use rkv_machine::{
    Accounts, ActiveModule, CallTotals, Cluster, EmittedEvent, EventId, EventNews, EventReader,
    Events, EventsGone, KeptState, KeyRange, LiveError, LiveQuery, LiveResult, MAX_KEYS,
    MAX_LIVE_BYTES, MachineHandle, MapStatus, MapView, Message, RangeMap, Rejection, Source,
    Subscription,
};

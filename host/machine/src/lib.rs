//! Applies the log: once to the cluster's state, and to each state machine what is meant for it.
//!
//! ```text
//! raft_state_machine   openraft's traits
//! snapshot/            when a snapshot is taken and what it has; backups
//! consistency          checks at a start that the files of a node belong together
//! dry_run/             try a module beside the live one
//! machines             the dispatcher
//! handle  queue  view  a state machine as the node uses it
//! machine/             one state machine: its steps, activations, and going on without a state
//! catalog/             reads the snapshots of a node, and the one reader of the log
//! head/                what the host keeps for a machine: which commands its module gets, replies, the digest
//! log/                 the cluster's state, and which machine gets what of an entry
//! ```
//!
//! Each line uses only those below it. Modules and the recovery from their traps are in `rkv-state`. With [`Pace::ByHand`]
//! nothing runs unasked, which is how `tests/simulation` repeats a seed.

mod catalog;
mod consistency;
mod dry_run;
mod error;
mod events;
#[doc(hidden)]
pub mod fuzz;
mod handle;
mod head;
mod log;
mod machine;
mod machines;
mod queue;
mod raft_state_machine;
mod registry;
mod snapshot;
mod status;
mod view;

pub use catalog::{MapName, Stores, maps_of};
pub use consistency::{Mismatch, NodeFiles};
pub use dry_run::{Candidate, Comparison, Difference, Differing, DryRun};
pub use error::FsmError;
pub use events::{
    EmittedEvent, EventId, EventNews, EventReader, Events, EventsGone, InvalidEventId, KeyRange,
    RangeMap, Subscription,
};
pub use handle::{FsmHandle, Pairs};
pub use head::{ActiveModule, FsmState, Header, MAX_KEYS, Previous};
pub use log::ClusterState;
pub use machine::{Answers, QueryError, head_of_map};
pub use machines::{Cluster, Machines, Pace};
pub use queue::Responder;
pub use raft_state_machine::StateMachine;
pub use registry::{NodeMemory, Registry};
pub use snapshot::{
    Actions, Backup, BackupError, Observed, Policy, Progress, Provenance, Purpose, SnapshotJob,
};
pub use status::{FsmStatus, MapStatus};
pub use view::{Divergence, Quarantine, Subject, View};

pub use rkv_map::{Operation, Reservation, Shortage, Space};
pub use rkv_wasm::Message;

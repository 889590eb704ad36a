//! Applies the log: once to the cluster's state, and to each state machine what is meant for it.
//!
//! ```text
//! raft_state_machine   openraft's traits
//! snapshot/            when a snapshot is taken and what it has; backups
//! consistency          checks at a start that the files of a node belong together
//! dry_run/             tries a module beside the live one
//! dispatch/            gives each state machine its entries
//! handle/              a state machine as the node uses it: its queue, its published view, its status
//! apply/               one state machine: applies entries, activates modules, goes on without a state
//! catalog/             reads the snapshots of a node, and the log after them
//! meta/                what the host keeps for a machine: which commands its module gets, replies, the digest
//! cluster/             the cluster's state, and which machine gets what of an entry
//! compat/              the rules of earlier log versions, and what only memory machines need
//! ```
//!
//! Each line uses only those below it. Modules and the recovery from their traps are in `rkv-state`. With [`Pace::ByHand`]
//! nothing runs unasked, which is how `tests/simulation` repeats a seed.

mod apply;
mod catalog;
mod cluster;
mod compat;
mod consistency;
mod dispatch;
mod dry_run;
mod error;
mod events;
#[doc(hidden)]
pub mod fuzz;
mod handle;
mod meta;
mod raft_state_machine;
mod registry;
mod snapshot;

pub use apply::{Answers, Quarantine, QueryError, meta_of_map};
pub use catalog::{MapName, Stores, maps_of};
pub use cluster::ClusterState;
pub use consistency::{Mismatch, NodeFiles};
pub use dispatch::{Cluster, Machines, Pace};
pub use dry_run::{Candidate, Comparison, Difference, Differing, DryRun};
pub use error::MachineError;
pub use events::{
    EmittedEvent, EventId, EventNews, EventReader, Events, EventsGone, InvalidEventId, KeyRange,
    RangeMap, Subscription,
};
pub use handle::{
    Divergence, MachineHandle, MachineStatus, MapStatus, Pairs, Responder, Subject, View,
};
pub use meta::{ActiveModule, Header, MAX_KEYS, MachineMeta, Previous};
pub use raft_state_machine::StateMachine;
pub use registry::{NodeMemory, Registry};
pub use snapshot::{
    Actions, Backup, BackupError, Observed, Policy, Progress, Provenance, Purpose, SnapshotJob,
};

pub use rkv_map::{Operation, Reservation, Shortage, Space};
pub use rkv_wasm::Message;

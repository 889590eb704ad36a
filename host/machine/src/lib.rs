//! The state machine of a node: runs the active module's commands and queries, and takes snapshots.
//!
//! ```text
//! raft_state_machine  openraft's traits     snapshot, dry_run  read frozen states     proof  reads them back
//! machines  queue     hands each state machine its entries
//! handle  view        what the rest of the node calls
//! actor               owns an executor, publishes the view and events
//! executor/           applies entries, recovers from faults
//! switch/             makes the instance for an activation
//! recover             what to do after a fault
//! modules/            instances: loads, calls, restores, copies
//! state/              the host's part of the state, and its formats
//! ```
//!
//! Each line uses only those below it. Nothing is global, so a node can have several state machines.

mod actor;
mod backup;
mod counters;
mod dry_run;
mod events;
mod executor;
#[doc(hidden)]
pub mod fuzz;
mod handle;
mod machines;
mod modules;
mod proof;
mod queue;
mod raft_state_machine;
mod recover;
mod snapshot;
mod state;
mod status;
mod switch;
mod view;

pub use actor::{Divergence, Subject};
pub use backup::{Backup, BackupError, Provenance};
pub use dry_run::{Comparison, Difference, Differing, DryRun};
pub use events::{
    EmittedEvent, EventId, EventNews, EventReader, Events, EventsGone, InvalidEventId, KeyRange,
    RangeMap, Subscription,
};
pub use executor::{Answers, Quarantine, QueryError, Recovery};
pub use handle::FsmHandle;
pub use machines::{Machines, Others};
pub use modules::{Registry, Stores};
pub use raft_state_machine::StateMachine;
pub use recover::{REPLAY_BATCH, Recover, Replay};
pub use snapshot::SnapshotBuilder;
pub use state::{ActiveModule, ApplyError, ClusterState, FsmError, FsmState, HostState, Previous};
pub use status::FsmStatus;
pub use view::View;

pub use rkv_wasm::Message;

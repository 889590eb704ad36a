//! Applies the log: each entry to the cluster state, and to the state machines that the entry concerns.
//!
//! ```text
//! raft_state_machine   openraft's traits
//! snapshot/            when a snapshot is taken and what it contains; backups
//! consistency          checks at startup that the files of a node belong together
//! copies/              copies of a machine's present, earlier and rollback states, for `rkv-trial`
//! dispatch/            gives each state machine its entries
//! handle/              a state machine as the node uses it: its queue, its published view, its status
//! live/                queries that run again when their keys are written
//! apply/               one state machine: applies entries, activates modules, halts after errors
//! catalog/             reads the snapshots of a node, and the log after them
//! meta/                machine metadata: which commands reach the module, idempotency keys, the digest
//! cluster/             the cluster state, and the routing of entries to machines
//! ```
//!
//! Each module uses only the modules listed below it. Running WebAssembly modules and recovering from their traps is in
//! `rkv-state`. With [`Pace::ByHand`] nothing runs in the background, which lets `tests/simulation` reproduce a run
//! from its seed.

mod apply;
mod catalog;
mod cluster;
mod consistency;
mod copies;
mod dispatch;
mod error;
mod events;
#[doc(hidden)]
pub mod fuzz;
mod handle;
mod live;
mod meta;
mod raft_state_machine;
mod registry;
mod snapshot;

pub use apply::{
    Answers, FailedCall, FailureGroup, Quarantine, QueryError, Rejection, meta_of_map,
};
pub use catalog::{MapName, Stores, maps_of};
pub use cluster::{ClusterState, MAX_MACHINES, MAX_REMOVED_MACHINES};
pub use consistency::{Mismatch, NodeFiles};
pub use copies::{CallId, Earlier, MachineCopy, NoEarlier, Record, Rewound, RollbackCopy};
pub use dispatch::{Cluster, Machines, Pace};
pub use error::MachineError;
pub use events::{
    EmittedEvent, EventId, EventNews, EventReader, Events, EventsGone, InvalidEventId, KeyRange,
    RangeMap, Subscription,
};
pub use handle::{
    Divergence, MachineHandle, MachineStatus, MapStatus, Pairs, Responder, Subject, View, WorkDone,
};
pub use live::{LiveError, LiveQuery, LiveResult, LiveTotals, MAX_LIVE_BYTES, Source};
pub use meta::{
    ActiveModule, Cause, Fate, Handled, Header, KEPT_FOR_MS, KeptState, MAX_KEYS, MachineMeta,
    Place, WayBack, reply_of,
};
pub use raft_state_machine::StateMachine;
pub use registry::{NodeMemory, Registry};
pub use snapshot::{
    Actions, Backup, BackupError, BackupPairs, FirstSnapshot, MainState, Observed, Policy,
    Progress, Provenance, Purpose, SnapshotJob,
};

pub use rkv_map::{Operation, Reservation, Shortage, Space, View as MapView, blocking};
pub use rkv_schema::Backlog;
pub use rkv_state::{
    Accounts, CallTotals, EDITOR, Edit, Edits, Progress as RuleProgress, ROLLBACK_MS, Rules,
    is_exception,
};
pub use rkv_wasm::Message;

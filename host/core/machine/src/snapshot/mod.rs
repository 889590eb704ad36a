//! Takes snapshots and backups. The life of a snapshot:
//!
//! 1. Five times a second, the daemon has [`upkeep`] observe the node, and [`policy`] decides whether a snapshot is due.
//! 2. If one is due, the leader proposes a checkpoint. At that entry, each node's dispatcher freezes all state machines.
//! 3. The policy sees the request and triggers openraft, which calls [`write`](mod@write).
//! 4. For each machine, [`plan`] decides what the file gets. [`part`] and [`log_suffix`] write that, a chunk at a time.
//! 5. The file becomes part of the [`catalog`](crate::catalog). Unused maps are deleted, and the log is purged up to the
//!    snapshot before.
//!
//! A backup and a snapshot for a peer are only written (step 4), after [`space`] has reserved disk space for them.
//! [`backup`] verifies such a file, and creates a cluster from it. [`first`] creates a cluster from the state of another
//! system, and [`main_state`] reads the state for another system.

mod backup;
mod backup_rows;
mod first;
mod log_suffix;
mod main_state;
mod of_kept;
mod output;
mod part;
mod plan;
mod policy;
mod provenance;
mod space;
mod upkeep;
mod write;

pub use backup::{Backup, BackupError};
pub use backup_rows::BackupPairs;
pub use first::FirstSnapshot;
pub use main_state::MainState;
pub use plan::Purpose;
pub use policy::{Actions, Observed, Policy};
pub use provenance::Provenance;
pub use write::{Progress, SnapshotJob};

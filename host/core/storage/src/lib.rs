//! What a node stores on disk.
//!
//! ```text
//! DataDir         the directory and its lock
//! Markers         the files that keep a node from starting
//! Database        redb: the node's identity and trapped commands
//! log/            LogStore: the Raft log, with a write-ahead log beneath (rkv-wal)
//! snapshot/       SnapshotStore: snapshots of the state machine, and transfers from peers
//! ModuleStore     uploaded modules
//! CrashRecord     the log entries at which the process died
//! Inspection      reads a directory without changing it, for `rkvd verify`
//! Restoration     creates a directory from a backup
//! ```
//!
//! Nothing here depends on the state machine, WebAssembly or HTTP. Functions block on the disk
//! unless they are `async`.

mod crash_record;
#[cfg(test)]
mod crash_tests;
mod data_dir;
mod database;
mod error;
mod files;
mod force_new_cluster;
mod host_addresses;
mod identity;
mod inspection;
mod kept_backups;
mod log;
mod machine_folders;
#[cfg(test)]
mod map_crash_tests;
mod markers;
mod module_store;
mod own_files;
mod restoration;
mod schema;
mod snapshot;
mod term_changes;
#[cfg(any(test, feature = "testing"))]
mod testing;
mod trap_ledger;
mod waiting_file;

pub use crash_record::{CrashRecord, DigestAt, Suspects};
pub use data_dir::DataDir;
pub use database::Database;
pub use error::StorageError;
pub use force_new_cluster::{NewCluster, force_new_cluster};
pub use host_addresses::HostAddresses;
pub use identity::{Identity, Origin, random_bytes, random_secret};
pub use inspection::{Inspection, LogSummary};
pub use kept_backups::{KEPT_FOR, KeptBackups, KeptFile};
pub use log::{LogFile, LogLimits, LogStore, Pages, PurgeFloor, WriterStats, weight};
pub use machine_folders::MachineFolders;
pub use markers::{Markers, Recorded, SetBack};
pub use module_store::{ModuleStore, module_id};
pub use own_files::foreign_files;
pub use restoration::Restoration;
#[doc(hidden)]
pub use snapshot::encode_header;
pub use snapshot::{
    Chunks, IncomingSnapshot, MAX_CHUNK_BYTES, OutgoingSnapshot, SnapshotFeed, SnapshotFile,
    SnapshotId, SnapshotStore, SnapshotWriter, WriterPosition,
};
pub use term_changes::TermChanges;
#[cfg(feature = "testing")]
pub use testing::TestDisk;
pub use trap_ledger::{ANY_MODULE, TrapLedger, skip_entry};

//! The state of a stored machine: an ordered, transactional map in a redb file. Knows neither modules nor the log.
//!
//! ```text
//! maps      the maps of a node
//! map       a writable map: transactions, flush points, and recording old values
//! rollback  the earlier states of a map
//! changes   the difference between two states
//! stream    a map as bytes, for backups and other nodes
//! file      writes flush points to the file, in the background
//! walk      reads a whole file between flushes: the scrub, and the copy that shrinks it
//! view      a map at one moment: layers in memory above the tree
//! tree      redb
//! budget    how the disk is divided, and what each operation needs of it
//! pages     verifies each page that redb reads
//! damage    remembers that a file is damaged, or that a write has failed
//! home      the file of one map, on a disk that may be full
//! folder    files and their names
//! own_files the disk space of a node's files
//! room_wait lets the writes of a node wait on a full disk
//! blocking  keeps waits for the disk off the workers of the async runtime
//! key       a key in memory
//! stats     size and hash, and the layout of the key space
//! ```
//!
//! Writes go to a layer in memory. A *flush point* freezes that layer, and a flush writes it in one
//! transaction, together with *metadata* that records the map's position in the log. So a file
//! always contains the state at some flush point, and the Raft log is its write-ahead log.

mod blocking;
mod budget;
mod changes;
mod damage;
#[cfg(test)]
mod damage_tests;
mod error;
#[cfg(test)]
mod fault_tests;
mod file;
mod folder;
mod home;
mod key;
mod map;
mod maps;
mod own_files;
mod pages;
mod rollback;
mod room_wait;
mod stats;
mod stream;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod tree;
mod undo;
mod view;
mod walk;

pub use blocking::blocking;
pub use budget::{Budget, MapSizes, Operation, Reservation, SNAPSHOTS_ON_DISK, Shortage};
pub use changes::{Change, Changes};
pub use error::MapError;
pub use file::{EncodeMeta, FileUsage, FlushPoint, MapFile, Turn};
pub use folder::{Folder, MapId, OsFolder, Space, start_write_back};
pub use map::{Count, Map, Mark, Retired};
pub use maps::{Flushing, Maps, inspect};
pub use rollback::Past;
pub use room_wait::{RoomWait, is_out_of_space};
pub use stats::{MAX_ROLLBACK_BYTES, PAIR_BYTES, RollbackState, Stats, Tally};
pub use stream::{Export, Import, ImportCheck};
pub use tree::is_catching_panics;
pub use undo::Undo;
pub use view::{Span, View};

/// A key or a value. Clones share it.
pub type Data = std::sync::Arc<[u8]>;

//! Snapshots of the state machine, as files with checksums.

mod file;
mod folder;
mod format;
mod incoming;
mod outgoing;
mod store;
mod writer;

pub use file::{Chunks, SnapshotFile, SnapshotId};
pub(crate) use folder::PREVIOUS_EXTENSION;
pub use format::{MAX_CHUNK_BYTES, encode_header};
pub use incoming::IncomingSnapshot;
pub use outgoing::{OutgoingSnapshot, SnapshotFeed};
pub use store::SnapshotStore;
pub use writer::{SnapshotWriter, WriterPosition};

//! A write-ahead log for Raft: log entries, the vote, and the committed and purged indexes, in one
//! file.
//!
//! Entries are opaque bytes. A [`Frame`] collects changes, and [`Wal::commit`] writes it with one
//! write and one fsync. [`WalReader`] reads entries back, from any thread.
//!
//! The file grows by extents of a fixed size, which are filled with zeros when they are added. A
//! commit then changes no file system metadata, which would make the fsync slower. Extents whose
//! entries are all purged are reused.
//!
//! **Recovery.** A frame is written only after the one before it was synced. So after a crash only
//! the last frame can be incomplete, and it is dropped: it was never reported as durable. An
//! unreadable frame counts as damage if a later frame follows or the frame has a receipt, and
//! then [`Wal::open`] fails.
//!
//! `frame.rs` and `layout.rs` describe the format.

mod error;
mod frame;
mod index;
mod layout;
mod reader;
mod recovery;
mod state;
mod storage;
#[cfg(test)]
mod tests;
mod wal;

pub use error::Error;
pub use frame::Frame;
pub use layout::{FileId, new_file};
pub use reader::{ReadGuard, WalReader};
pub use state::{HardState, LogId, Vote};
pub use storage::Storage;
pub use wal::Wal;

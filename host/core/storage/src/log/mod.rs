//! The Raft log: [`LogStore`] implements openraft's storage traits on top of the write-ahead log.
//!
//! ```text
//! store, reader   what openraft calls
//! tail            what the log contains, with recent entries in memory
//! queue, writer   a thread that writes everything queued in one commit
//! file            log.wal
//! ```

mod entry;
mod file;
mod ids;
mod queue;
mod reader;
mod stats;
mod store;
mod tail;
#[cfg(test)]
mod tests;
mod writer;

pub use entry::weight;
pub(super) use entry::{decode_entry, encode_entry, last_entry};
pub use file::LogFile;
pub(super) use file::{create_log, open_file};
pub(super) use ids::{from_wal_id, from_wal_vote, to_wal_id, to_wal_vote};
pub use reader::Pages;
pub use stats::WriterStats;
pub use store::{LogLimits, LogStore};
pub use tail::PurgeFloor;

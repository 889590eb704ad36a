//! The content of snapshot files, and the log after them.
//!
//! A snapshot file has the cluster state and one part for each state machine. If a machine could not write its state,
//! its part is its last good state plus a log suffix with the entries since then. A stored machine that is between two
//! flush points also gets a log suffix.

mod contents;
mod entry_reader;
mod kept_data;
mod log_suffix;
mod map_name;
mod section;
mod snapshot_catalog;

pub use contents::maps_of;
pub(crate) use contents::{Contents, Part};
pub(crate) use entry_reader::EntryReader;
pub(crate) use kept_data::{Data, KeptData, unpack};
pub(crate) use log_suffix::{LogSuffixReader, LogSuffixWriter};
pub use map_name::MapName;
pub(crate) use section::{Kind, Label};
pub(crate) use snapshot_catalog::SnapshotCatalog;
pub use snapshot_catalog::Stores;

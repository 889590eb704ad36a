//! The content of snapshot files, and the log after them.
//!
//! A file has the cluster's state and a part for each state machine. The part of a machine that could not write its state
//! is its last good one, with the steps since then as a tail. So is that of a stored machine between two cuts.

mod contents;
mod entry_reader;
mod log_suffix;
mod map_name;
mod section;
mod snapshot_catalog;

pub(crate) use contents::{Contents, Part};
pub(crate) use entry_reader::EntryReader;
pub(crate) use log_suffix::{LogSuffixReader, LogSuffixWriter};
pub use map_name::{MapName, maps_of};
pub(crate) use section::{Kind, Label};
pub(crate) use snapshot_catalog::SnapshotCatalog;
pub use snapshot_catalog::Stores;

//! The content of snapshot files, and the log after them.
//!
//! A file has the cluster's state and a part for each state machine. The part of a machine that could not write its state
//! is its last good one, with the steps since then as a tail. So is that of a stored machine between two cuts.

mod contents;
mod hold;
mod map_name;
mod script;
mod section;
mod shelf;
mod tail;

pub(crate) use contents::{Contents, Part};
pub(crate) use hold::Hold;
pub use map_name::{MapName, maps_of};
pub(crate) use script::Script;
pub(crate) use section::{Kind, Label};
pub(crate) use shelf::Shelf;
pub use shelf::Stores;
pub(crate) use tail::{TailReader, TailWriter};

//! The daemon: command line, start and shutdown of a node, offline tools.

pub mod allocator;
pub mod check;
pub mod cli;
mod etcd_folder;
mod memory;
pub mod node;
pub mod probe;
mod progress;
pub mod recovery;
pub mod supervisor;
pub mod telemetry;

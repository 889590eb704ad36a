//! Starts and stops a node. [`Node::start`] takes these steps:
//!
//! ```text
//! inspect       collects facts from the flags and the data directory, and later from the log
//! decision      refuses the start, or plans it
//! open          opens the files, and starts the state machines and Raft
//! agreement     refuses the start if a setting would have no effect, or if other hosts could use the node unasked
//! serve         answers peers and clients, and starts the background tasks
//! found, join   make the node a voter
//! ```

mod agreement;
mod client_files;
mod decision;
mod descriptors;
mod error;
mod expiries;
#[cfg(test)]
mod forwarding_tests;
mod found;
mod identity;
mod inspect;
mod join;
mod lost_files;
mod names;
mod old_data;
mod open;
mod running;
mod runtime;
mod secrets;
mod secure;
mod serve;
mod stay_out;
mod store_flags;
mod upkeep;
mod warnings;

pub(crate) use agreement::FILE as SETTINGS_FILE;
pub(crate) use client_files::CLIENT;
pub(crate) use old_data::old_version;
pub(crate) use open::stores;
pub(crate) use running::Node;
pub(crate) use runtime::runtime;
pub(crate) use secrets::Secrets;

//! Starts and stops a node: assembles its parts, creates or joins a cluster, and shuts down in
//! order.

mod assemble;
mod client_files;
mod descriptors;
mod found;
mod identity;
mod join;
mod lost_files;
mod running;
mod runtime;
pub(crate) mod second_cluster;
mod secrets;
mod secure;
pub(crate) mod set_back;
mod upkeep;
mod warnings;

pub use assemble::StartError;
pub use join::JoinError;
pub use running::{Failed, Node};
pub use runtime::runtime;
pub use secrets::Secrets;

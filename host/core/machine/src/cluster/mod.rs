//! Interprets log entries: their effect on the cluster state, and the machine entries that they
//! produce.

mod cluster_state;
mod machine_entry;
mod route;
mod seeds;

pub use cluster_state::ClusterState;
pub(crate) use cluster_state::MAIN;
pub use cluster_state::{MAX_MACHINES, MAX_REMOVED_MACHINES};
pub(crate) use machine_entry::{MachineEntry, read_secret, secret_bytes};
pub(crate) use route::Router;
pub(crate) use seeds::Seeds;

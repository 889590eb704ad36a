//! What the entries of the log mean: for the cluster, and as steps of its state machines.

mod cluster_state;
mod machine_entry;
mod route;
mod seeds;

pub use cluster_state::ClusterState;
pub(crate) use cluster_state::MAIN;
pub(crate) use machine_entry::MachineEntry;
pub(crate) use route::Router;
pub(crate) use seeds::Seeds;

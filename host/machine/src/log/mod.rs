//! What the entries of the log mean: for the cluster, and as steps of its state machines.

mod cluster_state;
mod route;
mod seeds;
mod step;

pub use cluster_state::ClusterState;
pub(crate) use cluster_state::MAIN;
pub(crate) use route::Router;
pub(crate) use seeds::Seeds;
pub(crate) use step::{Step, rules_of};

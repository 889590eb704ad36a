//! The handlers for operating a cluster: members, health, access and the console.

pub(super) mod backup;
pub(super) mod certificates;
pub(super) mod console;
mod etcd_health;
pub(super) mod health;
pub(super) mod join;
pub(super) mod members;
pub(super) mod metrics;
pub(super) mod routes;
pub(super) mod status;
pub(super) mod tokens;
pub(super) mod users;
pub(super) mod whoami;

//! The status, health and metrics of a node. [`Status`] derives them from what `rkv-raft` and the machines observe.

mod checks;
mod condition;
mod contacts;
mod etcd_metrics;
mod gate;
mod health;
mod metrics;
mod outage;
mod report;
mod service_metrics;
mod stalls;

pub use condition::Condition;
pub use health::Check;
pub use report::{ServerReport, Status};

//! Changes what a machine runs. This happens on the leader.

mod activation;
mod error;
mod from_snapshot;
mod limits;
mod modules;
mod switches;
mod voters;
mod way_back;

pub use activation::{ActivateRequest, Activations, StartWith, Switched};
pub use error::{Conflict, Refused, Relation, SwitchError};
pub use limits::{QUOTA_FLAG, largest_quota, quota_for_memory};
pub use modules::{ModuleInfo, Modules};
pub use switches::Switches;
pub use way_back::RollbackRequest;

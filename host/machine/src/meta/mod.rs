//! The head of a state machine: what the host keeps for it beside the module's state. Plain data and its rules.

mod admission;
mod bare_keys;
mod digest;
mod encoding;
mod machine_meta;
mod replies;

pub(crate) use admission::{Executor, Handled};
pub use encoding::Header;
pub use machine_meta::{ActiveModule, MachineMeta, Previous};
pub(crate) use replies::KnownReplies;
pub use replies::MAX_KEYS;

//! Before log version 6, the state machines of a cluster depend on each other:
//!
//! - A module is removed only if the main machine does not need it. In later versions the leader decides that alone.
//! - A snapshot has all machines at the same entry, and the metadata of the main machine in its header. In later versions
//!   each machine has its own part, which may lag.

use rkv_wire::versions;

/// Whether a log version has these rules.
pub(crate) fn applies_to(log_version: u32) -> bool {
    log_version < versions::HAS_PARTS
}

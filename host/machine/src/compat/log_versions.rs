//! The rules for applying entries that differ between log versions.

use rkv_state::Rules;
use rkv_wire::versions;

/// The rules for limits at a log version.
pub(crate) fn rules_of(log_version: u32) -> Rules {
    match log_version {
        versions::HAS_BOUNDS.. => Rules::Bounded,
        versions::HAS_PARTS.. => Rules::Headroom,
        _ => Rules::Legacy,
    }
}

/// Whether an activation gets a seed, which the `adopt` of a stored machine can read.
pub(crate) fn seeds_activations(log_version: u32) -> bool {
    log_version >= versions::HAS_MAPS
}

/// Whether idempotency keys age by the cluster's time. In earlier versions they age by the machine's clock, so all keys
/// expire at once when a paused clock resumes.
pub(crate) fn ages_keys_by_cluster_time(log_version: u32) -> bool {
    log_version >= versions::HAS_COMMAND_RIGHTS
}

/// Whether a command without an idempotency key also drops the expired keys.
pub(crate) fn expires_keys_at_every_command(log_version: u32) -> bool {
    log_version >= versions::HAS_BOUNDS
}

/// Whether a checkpoint may skip the flush of an idle stored machine. The snapshot then has newer metadata than the map's
/// file, which earlier builds would ignore.
pub(crate) fn skips_idle_flushes(log_version: u32) -> bool {
    log_version >= versions::HAS_BOUNDS
}

/// Whether an upload that finds no free slot discards the unfinished uploads. In earlier versions it is rejected.
pub(crate) fn discards_abandoned_uploads(log_version: u32) -> bool {
    log_version >= versions::HAS_BOUNDS
}

/// Whether a machine's metadata has the time and user of each activation, the number of ticks, and the idempotency keys
/// of the rollback state.
pub(crate) fn has_full_history(log_version: u32) -> bool {
    log_version >= versions::HAS_BOUNDS
}

/// The log version after the entry that brings the cluster's secret.
pub(crate) fn with_secret(log_version: u32) -> u32 {
    log_version.max(versions::HAS_SECRET)
}

/// Whether some activations leave the rollback state alone, and machines know whether their state is empty. In earlier
/// versions every activation replaces the rollback state.
pub(crate) fn spares_rollback_state(log_version: u32) -> bool {
    log_version >= versions::HAS_SECRET
}

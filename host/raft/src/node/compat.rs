//! What a leader may propose at the log version of its cluster. The rest of the crate does not use `versions::HAS_*`.

use rkv_wire::versions;

use super::RaftNode;

/// Whether only `rkv upgrade finish` may raise a cluster to `log_version`, because that changes the rules for results.
pub(super) fn needs_finished_upgrade(log_version: u32) -> bool {
    log_version >= versions::HAS_LIFETIMES
}

impl RaftNode {
    /// Whether a state has to be written and read within the fuel and memory limits of its module.
    pub(crate) fn has_legacy_limits(&self) -> bool {
        self.log_version() < versions::HAS_PARTS
    }

    /// Whether an activation can require that its machine has no module yet.
    pub(crate) fn can_activate_only_first(&self) -> bool {
        self.log_version() >= versions::HAS_PARTS
    }

    /// Whether `from=snapshot` can start at the activation that emptied the state, if there is no snapshot since.
    pub(crate) fn can_replay_from_reset(&self) -> bool {
        self.log_version() >= versions::HAS_PARTS
    }

    /// Whether a node that lacks the base of `from=snapshot` can take a peer's state after the activation.
    pub(crate) fn can_repair_missing_base(&self) -> bool {
        self.log_version() >= versions::HAS_PARTS
    }

    /// Whether authorities can be rotated, certificates are revoked with their users, and logins are extended by use.
    pub fn has_lifetimes(&self) -> bool {
        self.log_version() >= versions::HAS_LIFETIMES
    }

    /// Whether a stored machine can be activated.
    pub(crate) fn allows_stored_machines(&self) -> bool {
        self.log_version() >= versions::HAS_MAPS
    }

    /// Whether a module with a script can be activated.
    pub(crate) fn allows_scripts(&self) -> bool {
        self.log_version() >= versions::HAS_BOUNDS
    }

    /// Whether a change of limits leaves the rollback state alone.
    pub fn spares_rollback_state(&self) -> bool {
        self.log_version() >= versions::HAS_SECRET
    }

    /// Whether a module that imports WASI can be activated.
    pub(crate) fn allows_wasi(&self) -> bool {
        self.log_version() >= versions::HAS_SECRET
    }

    /// Whether every member knows [`rkv_wire::Activation::user`].
    pub(crate) fn records_users(&self) -> bool {
        self.log_version() >= versions::HAS_BOUNDS
    }

    /// Whether every member honours [`rkv_wire::Command::disk_room`] and [`rkv_wire::Command::limits_growth`].
    pub(crate) fn knows_disk_shortages(&self) -> bool {
        self.log_version() >= versions::HAS_BOUNDS
    }
}

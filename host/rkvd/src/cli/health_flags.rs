//! The flag that selects etcd's health checks.

use clap::{ArgAction, Args};

// Not a doc comment, which clap would use as the description of the program.
#[derive(Debug, Clone, Args)]
pub(super) struct HealthFlags {
    /// Answer health checks as etcd does: /health then fails without a leader, during an alarm, and on a node that should
    /// vote and does not yet. `rkvd etcd` sets this
    #[arg(
        long,
        env = "RKV_ETCD_HEALTH",
        value_name = "BOOL",
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_value = "false",
        default_missing_value = "true"
    )]
    pub(super) etcd_health: bool,
}

//! The switches for programs that were written for etcd.

use clap::{ArgAction, Args};

// Not a doc comment, which clap would use as the description of the program.
#[derive(Debug, Clone, Args)]
pub(super) struct EtcdSwitches {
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

    /// Let anyone list the members through etcd's API while authentication is on. Patroni up to 4.1.0 needs this
    #[arg(
        long,
        env = "RKV_PUBLIC_MEMBER_LIST",
        value_name = "BOOL",
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_value = "false",
        default_missing_value = "true"
    )]
    pub(super) public_member_list: bool,
}

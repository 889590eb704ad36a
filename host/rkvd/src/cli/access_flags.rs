//! The flags that open parts of the API to callers without a user.

use clap::{ArgAction, Args};

// Not a doc comment, which clap would use as the description of the program.
#[derive(Debug, Clone, Args)]
pub(super) struct AccessFlags {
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

//! Arguments of the commands for users, roles and tokens.

use std::time::Duration;

use clap::{Subcommand, ValueEnum};

use super::duration;

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Switch {
    On,
    Off,
}

#[derive(Debug, Subcommand)]
pub(crate) enum User {
    /// List the users and their roles
    Ls,
    /// Add a user. The password is read from standard input, or from RKV_NEW_PASSWORD
    Add(NewUser),
    /// Set the password of a user, and revoke the user's tokens
    ///
    /// The password is read from standard input, or from RKV_NEW_PASSWORD.
    Passwd {
        /// The name of the user
        name: String,
    },
    /// Issue a certificate for a user, and write it to NAME.crt and NAME.key
    Certify {
        /// The name of the user
        name: String,
        /// Do not ask for confirmation before replacing existing files
        #[arg(short, long)]
        yes: bool,
    },
    /// Revoke all certificates that the cluster has issued for a user
    Uncertify {
        /// The name of the user
        name: String,
    },
    /// Delete a user, and revoke the user's tokens and certificates
    Rm {
        /// The name of the user
        name: String,
    },
    /// Give a role to a user
    Grant {
        /// The name of the user
        name: String,
        /// The name of the role
        role: String,
    },
    /// Take a role from a user
    Revoke {
        /// The name of the user
        name: String,
        /// The name of the role
        role: String,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct NewUser {
    /// NAME, or NAME:PASSWORD
    pub(crate) name: String,
    /// A role for the user. Can be repeated
    #[arg(long, value_name = "ROLE")]
    pub(crate) role: Vec<String>,
    /// The user logs in with a certificate or a token only
    #[arg(long)]
    pub(crate) no_password: bool,
    /// Treat a `:` as part of the name. Such a user can log in with `rkv login`, but not with --user
    #[arg(long)]
    pub(crate) whole_name: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Role {
    /// List the roles and their rights
    Ls,
    /// Add a role
    Add {
        /// The name of the role
        name: String,
    },
    /// Delete a role
    Rm {
        /// The name of the role
        name: String,
    },
    /// Grant a right to a role
    ///
    /// `read` and `write` on the same keys combine to `readwrite`. Granting only one of them to a role that has
    /// `readwrite` removes the other.
    Grant(Grant),
    /// Revoke a right from a role
    Revoke(Grant),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Grant {
    /// The name of the role
    pub(crate) role: String,
    /// `read`, `write` or `readwrite` for keys; `call`, `outbox`, `act`, `members`, `modules` or `rules`
    pub(crate) right: String,
    /// A key, or a prefix followed by `*`
    #[arg(required_if_eq_any([("right", "read"), ("right", "write"), ("right", "readwrite")]))]
    pub(crate) keys: Option<String>,
    /// For `call`, `outbox` and `modules`: only this state machine [default: all]. For `act`: the machine for whose end users the role may act
    #[arg(
        long,
        value_name = "NAME",
        conflicts_with = "keys",
        required_if_eq("right", "act")
    )]
    pub(crate) machine: Option<String>,
    /// With --machine: only these commands and queries of a service, separated by commas
    #[arg(long, value_name = "NAMES", requires = "machine")]
    pub(crate) only: Option<String>,
    /// For `rules`: only rules below this prefix [default: all]. For `act`: a service sees the end users as PREFIX:SUBJECT
    /// [default: user]
    #[arg(long, conflicts_with_all = ["only", "keys"])]
    pub(crate) prefix: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Token {
    /// List the tokens
    Ls,
    /// Create a token for a program, and print it
    ///
    /// If you create it with another token, it ends with that token at the latest.
    Add {
        /// The user whose rights the token has
        user: String,
        /// A name for the token
        name: String,
        /// Time after which the token expires [default: never]
        #[arg(long, value_parser = duration, value_name = "TIME")]
        ttl: Option<Duration>,
        /// Replace the token with this name, which ends at once
        #[arg(long)]
        force: bool,
    },
    /// Revoke a token
    Rm {
        /// The user that the token belongs to
        user: String,
        /// The name of the token
        name: String,
    },
}

//! Tools for the data directory of a node that does not run: `rkvd restore`, `recover`, `migrate`, `skip`,
//! `reset-root`, `verify`, `dump` and `export`. [`past`] has the tools with which `rkv` reads backups and archives.
//!
//! They print what they find and do. They use neither the network nor a running node.

mod any_backup;
mod dump;
mod error;
mod export;
mod first_index;
mod from_etcd;
mod majority;
mod migrate;
mod new_cluster;
mod owner;
pub(crate) mod past;
mod plan;
mod recover;
mod replica;
mod report;
mod reset_root;
mod restore;
mod skip;
mod verify;

pub(crate) use dump::{DumpOptions, dump};
pub(crate) use error::RecoveryError;
pub(crate) use export::{ExportOptions, export};
pub(crate) use migrate::{MigrateOptions, migrate};
pub(crate) use owner::for_owner;
pub(crate) use recover::{RecoverOptions, recover};
pub(crate) use reset_root::{ResetRootOptions, reset_root};
pub(crate) use restore::{RestoreOptions, restore};
pub(crate) use skip::{SkipOptions, skip};
pub(crate) use verify::{VerifyOptions, verify};

/// Result of a tool that did not fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The work is done, or no damage was found.
    Good,
    /// Damage was found and printed.
    Damaged,
    /// Nothing was changed because `--yes` is missing, or a file could not be checked.
    Open,
}

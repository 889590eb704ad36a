//! The arguments of `rkv node` and `rkv upgrade`.

use std::path::PathBuf;

use clap::Subcommand;

use super::settings::SettingFlags;
use super::{Consent, LimitFlags};

#[derive(Debug, Subcommand)]
pub(crate) enum Node {
    /// List the nodes
    Ls,
    /// Add a running node to the cluster
    Add {
        /// The id that the node was started with
        id: u64,
        /// The node's Raft address, HOST:PORT
        addr: String,
    },
    /// Print an invitation for `rkvd --join`, to join a cluster with certificates. It can be used once, within 30
    /// minutes
    Invite {
        /// Write an invitation to each of these files that does not exist yet, for `rkvd --join-token-file`. First
        /// waits until the files of --cacert, --cert and --key exist, which the first node writes
        files: Vec<PathBuf>,
    },
    /// Remove a node. Its id cannot be used again
    Rm {
        /// The id of the node, as shown by `rkv node ls`
        id: u64,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Remove all nodes that have a name other than these, before you scale down
    Keep {
        /// The --name of each node that stays
        #[arg(required = true)]
        names: Vec<String>,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Upgrade {
    /// Enable the features of the new version, once every node runs it. No node can be downgraded afterwards
    Finish {
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Finish the upgrade, and move the keys to the store of the new version, which keeps them on disk
    ///
    /// Revisions, history, leases and open watches are preserved. `rkv machine rollback main` returns to the previous
    /// store. A store with your own rules is replaced only with --force.
    Store {
        #[command(flatten)]
        limits: LimitFlags,
        #[command(flatten)]
        settings: SettingFlags,
        #[command(flatten)]
        consent: Consent,
    },
}

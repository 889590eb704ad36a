//! Why a node does not start, or cannot go on.

use std::io;
use std::path::PathBuf;

use rkv_machine::Mismatch;
use rkv_net::tls::TlsError;
use rkv_storage::StorageError;
use rkv_types::config::ConfigError;
use rkv_wire::versions::{OLDEST_LOG, PREVIOUS_RELEASE};

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    /// An address is in use, or does not belong to this machine.
    #[error("cannot listen on {flag} {addr}: {source}: free that address, or choose another")]
    Bind {
        flag: &'static str,
        addr: String,
        source: io::Error,
    },
    /// The data directory cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A setting would have no effect, or would leave the node open.
    #[error("{0}")]
    Setting(String),
    /// The cluster has a log version that this release does not run.
    #[error(
        "the data directory {dir} has log version {found}, and this rkvd runs only versions from {OLDEST_LOG} on; nothing was \
         changed. Either run all nodes with rkvd {PREVIOUS_RELEASE}, and run `rkv upgrade finish` before you start this rkvd. \
         Or stop all nodes, and run `rkvd migrate DIR... --data-dir NEW` with the data directories of a majority \
         (docs/operating/upgrades.md)"
    )]
    OldData {
        dir: String,
        /// Its log version.
        found: u32,
    },
    /// The data directory belongs to another node.
    #[error("cannot use the data directory {dir}: {source}")]
    Identity { dir: String, source: StorageError },
    /// The WebAssembly engine cannot be set up.
    #[error("cannot set up the WebAssembly engine: {0}")]
    Engine(String),
    /// The file given with `--fsm` cannot be read or is not a valid module.
    #[error("cannot use --fsm {path}: {reason}")]
    Module { path: String, reason: String },
    /// The files of the data directory do not belong together.
    #[error("cannot use the data directory {dir}: {source}: {remedy}", remedy = .source.remedy())]
    Files { dir: String, source: Mismatch },
    /// Raft cannot start with the data on disk.
    #[error("cannot start raft: {0}")]
    Raft(String),
    /// The audit log cannot be written.
    #[error("cannot write --audit-log {}: {source}", .path.display())]
    Audit { path: PathBuf, source: io::Error },
    /// The certificate for clients cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// This data directory has founded a second cluster, although its node belongs to another.
    #[error("{0}")]
    SecondCluster(String),
    /// The data directory has the data of etcd, and none of rkv.
    #[error(
        "{0} has the data of etcd, which this node would not serve. On one node, import it with `rkvd restore SNAPSHOT \
         --data-dir {0}`. On the other nodes, list all nodes in --initial-cluster, and then move the folder `member` out \
         of that directory"
    )]
    DataOfEtcd(String),
    /// etcd has used the data directory after this node.
    #[error(
        "a file of etcd in {0}/member is newer than the log of rkv, so the data of this node may be outdated. If no \
         client has written to etcd since the move, move the folder `member` out of that directory. Otherwise, move all other \
         files out of the data directory of every node, and import a new snapshot"
    )]
    OlderThanEtcd(String),
    /// The data directory has data of etcd whose age is unknown.
    #[error(
        "cannot tell whether the data of etcd is newer than that of this node: {}: {reason}; give the user of rkvd access to that \
         path, or mount its volume if it is a link. If you no longer need etcd, move the folder `member` away",
        path.display()
    )]
    UnreadableEtcd {
        /// The file or folder of etcd.
        path: PathBuf,
        reason: String,
    },
    /// A running member has this node's name.
    #[error(transparent)]
    NameInUse(rkv_raft::ChangeError),
    /// The data directory belongs to a node with another name.
    #[error(
        "the data directory belongs to the member {0}, which --initial-cluster expects at another address: start the node \
         with its own --data-dir, or with that --name. To rename the member, remove {0} from --initial-cluster. Delete this \
         directory only if it is a copy, and {0} runs with the original"
    )]
    OtherName(String),
    /// The data directory was set back to an earlier copy.
    #[error("{0}")]
    SetBack(String),
    /// The cluster refused this node.
    #[error(transparent)]
    Join(#[from] JoinError),
}

/// Why this node cannot join a cluster.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinError {
    /// The cluster does not accept this node.
    #[error("cannot join the cluster: {0}")]
    Refused(#[from] rkv_client::Error),
    /// The cluster has users, and this node has no valid token.
    #[error(
        "joining needs authentication, because \
         the cluster has users: give this node a token with --join-token-file. `rkv token add USER NAME` makes one, and \
         USER needs the right `members`"
    )]
    NoToken,
    /// The cluster has removed this node, which has a name.
    #[error("{0}")]
    Removed(String),
    /// The invitation file does not contain a valid invitation.
    #[error("--join-token-file: {0}")]
    Invitation(#[from] ConfigError),
    /// The node at the invitation's address belongs to another cluster.
    #[error(
        "{0} is not a member of the cluster that the invitation is for: its certificate has another fingerprint. \
         A rotation of the CA also invalidates invitations: `rkv node invite` makes a new one"
    )]
    OtherCluster(String),
    /// The answer to the invitation cannot be read.
    #[error(
        "a member has answered the invitation in a way that this rkvd does not understand: {0}"
    )]
    Answer(String),
    /// The data directory cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// This node cannot make a certificate for itself.
    #[error("cannot make a certificate: {0}")]
    Issue(#[from] rcgen::Error),
    /// A file with credentials or certificates cannot be read.
    #[error("cannot read {flag} {}: {source}", .path.display())]
    File {
        flag: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

/// Why a running node cannot go on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failed {
    /// The cluster refuses the node. Only possible for a member that restarted with other addresses
    /// or before it became a voter, because such a member has to join again.
    #[error(transparent)]
    Refused(JoinError),
    /// The node has lost its data, and has founded a second cluster although it belongs to another.
    #[error("{0}")]
    SecondCluster(String),
    /// The node's data directory, or those of a majority, were set back to an earlier copy.
    #[error("{0}")]
    SetBack(String),
    /// A disk or consensus error. A new process starts from the data on disk.
    #[error("this node cannot go on, but a restart may help: {0}{advice}", advice = full_disk_advice(.0))]
    Stopped(String),
}

/// openraft passes on only the text of a storage error.
fn full_disk_advice(reason: &str) -> &'static str {
    if reason.contains("No space left on device") {
        ". Its disk is full: enlarge the disk, or replace the node. Do not delete files in its data directory"
    } else {
        ""
    }
}

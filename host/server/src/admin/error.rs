use rkv_backup::BackupError;
use rkv_raft::{MembershipError, ProposeError, ReadError};
use rkv_switch::SwitchError;

/// Why an administrative call failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The cluster removed this node.
    #[error("{0}")]
    Removed(String),
    /// A concurrency limit was reached. The call had no effect.
    #[error("{what}")]
    Overloaded { what: &'static str, limit: usize },
    #[error(transparent)]
    Membership(#[from] MembershipError),
    #[error(transparent)]
    Module(#[from] SwitchError),
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Replay(#[from] rkv_trial::replay::ReplayError),
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(transparent)]
    Read(#[from] ReadError),
}

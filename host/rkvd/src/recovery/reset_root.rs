//! `rkvd reset-root`: sets a new password for the user root. Needs access to the data directory of
//! a member.

use std::io::Write;
use std::path::PathBuf;

use rkv_auth::{NewUser, ROOT};
use rkv_storage::{DataDir, Database, StorageError};

use super::Outcome;
use super::error::RecoveryError;
use super::report::line;

/// Options of `rkvd reset-root`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ResetRootOptions {
    /// Data directory of a member. The node must not run
    #[arg(long, env = "RKV_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
}

/// Prints a new password for root and stores its hash. The node sets the password in its cluster
/// after the next start.
///
/// # Errors
/// If the data directory cannot be used.
pub(crate) fn reset_root(
    options: &ResetRootOptions,
    out: &mut impl Write,
) -> Result<Outcome, RecoveryError> {
    let dir = &options.data_dir;
    let no_node = || StorageError::NoNode { dir: dir.clone() };
    if !dir.join("node.redb").exists() {
        return Err(no_node().into());
    }
    let data_dir = DataDir::open(dir)?;
    let database = Database::open(data_dir.database())?;
    database.identity()?.ok_or_else(no_node)?;
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let new = runtime.block_on(rkv_server::new_password());
    let (password, hash) = new.map_err(|error| std::io::Error::other(error.to_string()))?;
    database.set_new_password(Some(&NewUser::new(ROOT.to_owned(), Some(hash))))?;
    line(out, "password", password)?;
    line(
        out,
        "next",
        "start the node: once it has reached its cluster, root has this password",
    )?;
    Ok(Outcome::Good)
}

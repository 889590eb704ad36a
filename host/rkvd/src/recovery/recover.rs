//! `rkvd recover`: makes a surviving node a cluster of its own.

use std::io::Write;
use std::path::PathBuf;

use super::Outcome;
use super::error::RecoveryError;
use super::plan::Plan;
use super::replica::Replica;
use super::report::line;
use crate::node::old_version;
use rkv_storage::{DataDir, Inspection, StorageError, force_new_cluster};
use rkv_types::clock::now_ms;
use rkv_types::{ClusterId, LogIndex};

/// Options of `rkvd recover`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct RecoverOptions {
    /// Data directory of a surviving member. The node must not run
    #[arg(long, env = "RKV_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,

    /// Recover the node. Without this flag nothing is changed
    #[arg(long = "yes")]
    pub(crate) confirmed: bool,

    /// Keep the log, for a node whose state cannot be computed offline. Log indexes, event ids and
    /// fencing tokens that the lost members used may then be used again
    #[arg(long)]
    pub(crate) keep_log: bool,
}

/// Prints what the node has and what may be lost. Recovers the node if that is confirmed.
///
/// # Errors
/// If the node cannot be recovered.
pub(crate) fn recover(
    options: &RecoverOptions,
    out: &mut impl Write,
) -> Result<Outcome, RecoveryError> {
    let inspection = Inspection::open(&options.data_dir)?.salvaging();
    let plan = Plan::of(&inspection)?;
    plan.print(out)?;
    // Otherwise even the only member gets a new log: its directory may be a copy, from before indexes that clients have seen.
    if plan.is_alone() && options.keep_log {
        line(
            out,
            "done",
            "it is the only member of its cluster already: nothing to do",
        )?;
        return Ok(Outcome::Good);
    }
    if options.keep_log && (plan.has_gap() || plan.has_lost_commit()) {
        let refusal = "--keep-log needs a complete log; nothing was changed: repeat the command without that flag";
        return Err(StorageError::Refused(refusal.to_owned()).into());
    }
    if options.keep_log
        && let Some(found) = old_version(&inspection)?
    {
        return Err(RecoveryError::OldLog(found));
    }
    if !options.confirmed {
        let (would, todo) = if plan.is_alone() {
            (
                "continue in a new cluster, at log indexes far above those that the old one can have used",
                "nothing was changed; if this directory is a copy from an earlier time, repeat it with --yes",
            )
        } else {
            (
                "make the node the only member of a new cluster; the other members cannot come back, and their ids \
                 cannot be used again",
                "nothing was changed; if the other members are lost for good, repeat it with --yes",
            )
        };
        line(out, "would", would)?;
        line(out, "to do", todo)?;
        return Ok(Outcome::Open);
    }
    let data_dir = inspection.into_dir();
    let (cluster, last) = if options.keep_log {
        let new = plan.new_cluster();
        let last = new.entry.log_id.index;
        (force_new_cluster(&data_dir, &new)?, last)
    } else {
        found(&data_dir, &plan)?
    };
    let id = plan.id;
    line(
        out,
        "done",
        format_args!("node {id} is alone in cluster {cluster}"),
    )?;
    let reuse = if options.keep_log {
        "later indexes, event ids and fencing tokens may have been used before"
    } else {
        "far above those that the old cluster can have used"
    };
    line(
        out,
        "log",
        format_args!("continues after entry {last}, {reuse}"),
    )?;
    let next = format!(
        "rkvd --id {id} --data-dir {}, with its other flags (or --name instead of --id); then new nodes can join, \
         with new ids and empty directories",
        options.data_dir.display()
    );
    line(out, "next", next)?;
    Ok(Outcome::Good)
}

/// Replays the log, then starts a new one far above its end.
fn found(dir: &DataDir, plan: &Plan) -> Result<(ClusterId, LogIndex), RecoveryError> {
    // State machines block their threads, which a single-threaded runtime does not allow.
    crate::node::runtime()?.block_on(async {
        let replica = Replica::open(dir, dir.cache()).await?;
        if let Some(ahead) = plan.ahead.filter(|_| plan.has_gap()) {
            replica.skip_to(ahead).await?;
        }
        let (vote, founding) = plan.founding(now_ms());
        let (cluster, covered) = replica.found(founding, &vote).await?;
        Ok((cluster, covered.index))
    })
}

//! `rkvd migrate`: creates a cluster of today's format from the data directories of a stopped cluster of any release.
//!
//! The old directories are only read. The most up-to-date one is copied into a folder of the new directory, and its log is
//! replayed there. The result is a backup, from which the new directory is restored. So an interrupted migration leaves an
//! unfinished restore, from which no node starts, and can be repeated.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use super::Outcome;
use super::error::RecoveryError;
use super::majority::{Member, most_up_to_date};
use super::new_cluster::NewCluster;
use super::plan::Plan;
use super::replica::Replica;
use super::report::line;
use super::restore::{create, print_next_step};
use crate::node::CLIENT;
use crate::progress;
use rkv_machine::Backup;
use rkv_storage::{DataDir, Inspection, KeptBackups, Restoration, SnapshotFile, StorageError};
use rkv_types::{NodeId, failpoint};
use rkv_wire::LogId;

/// The folder in the new directory that has the copy of an old directory.
const SCRATCH: &str = "migration.tmp";

/// Options of `rkvd migrate`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct MigrateOptions {
    /// Data directories of a majority of the voters, or copies that were taken after all nodes had stopped
    #[arg(value_name = "OLD", required = true)]
    pub(crate) sources: Vec<PathBuf>,

    /// Data directory of the new node. Must not have the files of a node
    #[arg(long, env = "RKV_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,

    /// Id of the new node
    #[arg(long, env = "RKV_ID", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) id: NodeId,
}

/// Creates the data directory of a new cluster that has every write that the old cluster has acknowledged.
///
/// # Errors
/// If the old directories are no majority or cannot be read, or if the new directory cannot be used.
pub(crate) fn migrate(
    options: &MigrateOptions,
    out: &mut impl Write,
) -> Result<Outcome, RecoveryError> {
    Restoration::announced(&options.data_dir, || from_majority(options, out))?;
    print_next_step(&options.data_dir, options.id, out)?;
    let then = "start the other nodes with empty data directories: with --join, with an invitation of `rkv node invite`, or with \
                their --name. Keep the old nodes stopped";
    line(out, "then", then)?;
    Ok(Outcome::Good)
}

fn from_majority(options: &MigrateOptions, out: &mut impl Write) -> Result<(), RecoveryError> {
    // The directories stay locked until the end, so that no old node starts meanwhile.
    let (mut sources, mut members) = (Vec::new(), Vec::new());
    for dir in &options.sources {
        let (source, plan) = inspect(dir).map_err(|error| unusable(dir, error))?;
        line(
            out,
            "old",
            format_args!("{}: {}", dir.display(), summary(&plan)),
        )?;
        members.push(Member {
            id: plan.id,
            cluster: plan.cluster,
            instance: plan.instance,
            last: plan.last(),
            membership: plan.membership,
        });
        sources.push(source);
    }
    let chosen = most_up_to_date(&members)?;
    let reason = "whose log has every acknowledged write";
    line(
        out,
        "uses",
        format_args!("node {}, {reason}", members[chosen].id),
    )?;

    let backup = replay(&sources[chosen], &options.data_dir)?;
    let size = backup.file().size();
    let cluster = NewCluster::begin(&options.data_dir, options.id, size)?;
    copy_kept_backups(&sources, cluster.restoration.dir())?;
    create(cluster, backup, progress::bytes("writing", size), out)?;
    // The node fills an empty folder with credentials for its new address.
    if options.sources.iter().any(|dir| dir.join(CLIENT).is_dir()) {
        fs::create_dir(options.data_dir.join(CLIENT))?;
    }
    Ok(())
}

/// Most backups are on every node, under the same name. Each is copied once.
fn copy_kept_backups(sources: &[Inspection], new: &DataDir) -> Result<(), StorageError> {
    let mut by_name = BTreeMap::new();
    for source in sources {
        for file in source.kept_backups()? {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            by_name.insert(name.into_owned(), file);
        }
    }
    let kept = KeptBackups::of(new);
    for (name, file) in by_name {
        kept.add(&name, &SnapshotFile::open(&file)?)?;
    }
    Ok(())
}

fn inspect(dir: &Path) -> Result<(Inspection, Plan), RecoveryError> {
    let inspection = Inspection::open(dir)?;
    let (plan, recorded) = (Plan::of(&inspection)?, inspection.recorded()?);
    let is_set_back = plan.ahead.is_some() || recorded.set_back_in(Some(plan.cluster)).is_some();
    if is_set_back || recorded.second_cluster.is_some() {
        let reason = "the node has lost entries that it had acknowledged";
        return Err(StorageError::Refused(reason.to_owned()).into());
    }
    Ok((inspection, plan))
}

/// The node and the end of its log. The time shows an operator which copy is outdated, which no file can tell.
fn summary(plan: &Plan) -> String {
    let end = |last: LogId| (last.index, **last.committed_leader_id());
    let (id, (index, term)) = (plan.id, plan.last().map(end).unwrap_or_default());
    let time = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(plan.written_ms));
    format!("node {id}, up to entry {index} of term {term}, last command at {time}")
}

/// Computes the state at the end of the log of `source`, on a copy in the directory `new`.
fn replay(source: &Inspection, new: &Path) -> Result<Backup, RecoveryError> {
    // The lock of the copy keeps a second migration from deleting it.
    let scratch = new.join(SCRATCH);
    let copy = DataDir::empty(&scratch)?;
    // State machines block their threads, which a single-threaded runtime does not allow.
    let backup = crate::node::runtime()?.block_on(async {
        source.copy_to(&copy)?;
        failpoint::crash_at("migrate-before-replay");
        let replayed = async {
            Replica::open(&copy, new.join("cache"))
                .await?
                .backup()
                .await
        };
        replayed
            .await
            .map_err(|error| unusable(source.path(), error))
    });
    failpoint::crash_at("migrate-after-replay");
    fs::remove_dir_all(&scratch).map_err(|error| {
        io::Error::other(format!("cannot delete {}: {error}", scratch.display()))
    })?;
    backup
}

/// Words the error of one old directory. The texts of most errors end with advice for other commands.
fn unusable(dir: &Path, error: RecoveryError) -> RecoveryError {
    const LEAVE_OUT: &str = "if the other directories are a majority of the voters, repeat the command without this one";
    let (reason, advice) = match error {
        RecoveryError::Storage(StorageError::Locked { .. }) => (
            "it is in use".to_owned(),
            "stop all nodes, and name each directory once",
        ),
        RecoveryError::Storage(StorageError::NoNode { .. }) => (
            "it is not the data directory of a node".to_owned(),
            "name the folders that have a file `log.wal`. For a backup, use `rkvd restore`",
        ),
        RecoveryError::Storage(error @ StorageError::Io { .. }) => {
            (error.to_string(), "fix the cause, and repeat the command")
        }
        RecoveryError::State(reason) => (
            format!("cannot compute the state at the end of its log: {reason}"),
            LEAVE_OUT,
        ),
        RecoveryError::NoCluster { .. } | RecoveryError::NotMember { .. } => (
            "its node is not a member of a cluster".to_owned(),
            LEAVE_OUT,
        ),
        RecoveryError::Uncovered { purged } => (
            format!("no valid snapshot has the entries up to {purged}"),
            LEAVE_OUT,
        ),
        RecoveryError::Files(mismatch) => (mismatch.to_string(), LEAVE_OUT),
        error => (error.to_string(), LEAVE_OUT),
    };
    let dir = dir.to_owned();
    RecoveryError::Source {
        dir,
        reason,
        advice,
    }
}

//! `rkvd migrate`: creates a cluster of today's format from the data directories of a stopped cluster of any release.
//!
//! The old directories are only read. The most up-to-date one is copied into a folder of the new directory, and its log is
//! replayed there. The result is a backup, from which the new directory is restored. So an interrupted migration leaves an
//! unfinished restore, from which no node starts, and can be repeated.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::Outcome;
use super::error::RecoveryError;
use super::majority::{Member, most_up_to_date};
use super::new_cluster::NewCluster;
use super::plan::Plan;
use super::replica::Replica;
use super::report::line;
use super::restore::{create, print_next_step};
use crate::progress::Progress;
use rkv_machine::Backup;
use rkv_storage::{DataDir, Inspection, KeptBackups, Restoration, SnapshotFile, StorageError};
use rkv_types::{NodeId, failpoint};
use rkv_wire::LogId;

/// The folder in the new directory that has the copy of an old directory.
const SCRATCH: &str = "migration.tmp";

/// Options of `rkvd migrate`.
#[derive(Debug, Clone, clap::Args)]
pub struct MigrateOptions {
    /// Data directories of a majority of the voters, or copies of them. All nodes must be stopped
    #[arg(value_name = "OLD", required = true)]
    pub sources: Vec<PathBuf>,

    /// Data directory of the new node. Must not have the files of a node
    #[arg(long, env = "RKV_DATA_DIR", value_name = "DIR")]
    pub data_dir: PathBuf,

    /// Id of the new node
    #[arg(long, env = "RKV_ID", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub id: NodeId,
}

/// Creates the data directory of a new cluster that has every write that the old cluster has acknowledged.
///
/// # Errors
/// If the old directories are no majority or cannot be read, or if the new directory cannot be used.
pub fn migrate(options: &MigrateOptions, out: &mut impl Write) -> Result<Outcome, RecoveryError> {
    Restoration::announced(&options.data_dir, || from_majority(options, out))?;
    let outcome = print_next_step(&options.data_dir, options.id, out)?;
    let then = "start the other nodes with empty data directories, and with --join or their --name. Keep the old \
                nodes stopped";
    line(out, "then", then)?;
    Ok(outcome)
}

fn from_majority(options: &MigrateOptions, out: &mut impl Write) -> Result<(), RecoveryError> {
    // The directories stay locked until the end, so that no old node starts meanwhile.
    let (mut sources, mut members) = (Vec::new(), Vec::new());
    for dir in &options.sources {
        let (source, member) = inspect(dir).map_err(|error| unusable(dir, error))?;
        let end = |last: LogId| (last.index, **last.committed_leader_id());
        let (id, (index, term)) = (member.id, member.last.map(end).unwrap_or_default());
        let found = format!(
            "{}: node {id}, up to entry {index} of term {term}",
            dir.display()
        );
        line(out, "old", found)?;
        sources.push(source);
        members.push(member);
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
    let kept = KeptBackups::of(cluster.restoration.dir());
    for source in &sources {
        for file in source.kept_backups()? {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            kept.add(&name, &SnapshotFile::open(&file)?)?;
        }
    }
    create(cluster, backup, Progress::bytes("writing", size), out)
}

fn inspect(dir: &Path) -> Result<(Inspection, Member), RecoveryError> {
    let inspection = Inspection::open(dir)?;
    let (plan, recorded) = (Plan::of(&inspection)?, inspection.recorded()?);
    let is_set_back = plan.ahead.is_some() || recorded.set_back_in(Some(plan.cluster)).is_some();
    if is_set_back || recorded.second_cluster.is_some() {
        let reason = "the node has lost entries that it had acknowledged";
        return Err(StorageError::Refused(reason.to_owned()).into());
    }
    let member = Member {
        id: plan.id,
        cluster: plan.cluster,
        instance: plan.instance,
        last: plan.last(),
        membership: plan.membership,
    };
    Ok((inspection, member))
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

fn unusable(dir: &Path, error: RecoveryError) -> RecoveryError {
    // The texts of these errors end with advice for `rkvd recover`.
    let reason = match error {
        RecoveryError::State(reason) => {
            format!("cannot compute the state at the end of its log: {reason}")
        }
        RecoveryError::NoCluster { .. } | RecoveryError::NotMember { .. } => {
            "its node is not a member of a cluster".to_owned()
        }
        RecoveryError::Uncovered { purged } => {
            format!("no valid snapshot has the entries up to {purged}")
        }
        RecoveryError::Files(mismatch) => mismatch.to_string(),
        error => error.to_string(),
    };
    let dir = dir.to_owned();
    RecoveryError::Source { dir, reason }
}

//! `rkvd restore`: creates a new cluster from a backup.

use std::io::Write;
use std::path::{Path, PathBuf, absolute};
use std::time::{Duration, UNIX_EPOCH};

use super::Outcome;
use super::error::RecoveryError;
use super::first_index::first_index_after;
use super::report::line;
use crate::progress::Progress;
use rkv_machine::{Backup, BackupError};
use rkv_map::{Folder, Operation, OsFolder};
use rkv_storage::{DataDir, Database, Restoration, SnapshotFile};
use rkv_types::clock::now_ms;
use rkv_types::config;
use rkv_types::failpoint;
use rkv_types::{NodeId, NodeInfo};
use rkv_wasm::Engine;
use rkv_wire::LogId;

/// Options of `rkvd restore`.
#[derive(Debug, Clone, clap::Args)]
pub struct RestoreOptions {
    /// The backup, as downloaded from `GET /backup`
    #[arg(value_name = "FILE")]
    pub file: PathBuf,

    /// Data directory of the new node. Must not have the files of a node
    #[arg(long, env = "RKV_DATA_DIR", value_name = "DIR")]
    pub data_dir: PathBuf,

    /// Id of the new node
    #[arg(long, env = "RKV_ID", value_parser = clap::value_parser!(u64).range(1..))]
    pub id: NodeId,
}

/// Checks a backup, then creates a data directory from it.
///
/// # Errors
/// If the backup is damaged, or the directory cannot be used.
pub fn restore(options: &RestoreOptions, out: &mut impl Write) -> Result<Outcome, RecoveryError> {
    let file = SnapshotFile::open(&options.file).map_err(invalid)?;
    // Each pass of the check reads the file once, and so does the restore.
    let progress = Progress::bytes("reading", file.size() * (Backup::PASSES + 1));
    let backup = Backup::verify(file, |bytes| progress.advance(bytes));
    let backup = backup.map_err(RecoveryError::Backup)?;
    backup.expect_whole().map_err(RecoveryError::Backup)?;
    progress.suspend(|| describe(&backup, out))?;

    expect_room(&options.data_dir, backup.file().size())?;
    let fingerprint = Engine::new(None)?.fingerprint();
    let restoration = Restoration::begin(&options.data_dir, options.id)?;
    let identity = restoration.identity().clone();
    // The default addresses. If the node starts with others, it updates the membership.
    let node = NodeInfo {
        raft_addr: config::RAFT_ADDR.to_owned(),
        http_addr: config::SERVER_ADDR.to_owned(),
        instance: identity.instance,
        ..NodeInfo::default()
    };
    let last = last_covered(&backup);
    failpoint::crash_at("restore-before-snapshot");
    let snapshot = backup.found(
        restoration.snapshots(),
        (options.id, node),
        last,
        fingerprint,
        |bytes| progress.advance(bytes),
    )?;
    restoration.finish(&snapshot)?;
    let data_dir = DataDir::open(&options.data_dir)?;
    Database::open(data_dir.database())?.shut_out_older_builds(backup.cluster().log_version)?;
    drop(data_dir);
    drop(progress);

    let (id, dir) = (options.id, options.data_dir.display());
    if let Some(cluster) = identity.cluster {
        line(
            out,
            "node",
            format_args!("{id}, alone in the new cluster {cluster}"),
        )?;
    }
    let text = format!(
        "continues after entry {}, far above what the old cluster can have written since",
        last.index
    );
    line(out, "log", text)?;
    line(
        out,
        "next",
        format_args!("rkvd --id {id} --data-dir {dir}, with its other flags"),
    )?;
    Ok(Outcome::Good)
}

/// Fails unless the disk of `dir`, which may not exist yet, has room for a node with a backup of `size` bytes.
fn expect_room(dir: &Path, size: u64) -> Result<(), RecoveryError> {
    let dir = absolute(dir)?;
    let disk = dir
        .ancestors()
        .find_map(|it| OsFolder(it.into()).space().ok());
    match disk.filter(|disk| disk.total > 0) {
        Some(disk) => Ok(disk.check(Operation::Restore { size })?),
        None => Ok(()),
    }
}

/// The last entry that the new cluster's first snapshot covers. Its index is above any that the old
/// cluster can have used.
fn last_covered(backup: &Backup) -> LogId {
    let covered = backup.covered();
    let applied_ms = backup.written_ms();
    // A snapshot that was copied from a data directory has no provenance, so use the time of its
    // last command.
    let written_ms = backup.provenance().map_or(applied_ms, |from| from.time_ms);
    let index = first_index_after(covered.index, written_ms, now_ms());
    LogId::new_term_index(**covered.committed_leader_id(), index)
}

fn invalid(error: rkv_storage::StorageError) -> RecoveryError {
    RecoveryError::Backup(BackupError::from(error))
}

fn describe(backup: &Backup, out: &mut impl Write) -> std::io::Result<()> {
    let provenance = match backup.provenance() {
        Some(from) => {
            let time = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(from.time_ms));
            format!(
                "of cluster {}, by node {} (rkvd {}), {time}",
                from.cluster, from.node, from.version
            )
        }
        None => "a snapshot from a data directory, of an unknown cluster".to_owned(),
    };
    line(out, "backup", provenance)?;
    let module = match &backup.main().active {
        None => "no module".to_owned(),
        Some(active) => format!(
            "{} {}, {} bytes",
            active.description.name,
            active.description.version,
            backup.state_bytes()
        ),
    };
    let covered = backup.covered();
    let (index, term) = (covered.index, **covered.committed_leader_id());
    line(
        out,
        "state",
        format_args!("{module}, up to entry {index} of term {term}"),
    )?;
    for (name, meta) in backup.machines().filter(|(name, _)| !name.is_main()) {
        let module = meta.active.as_ref().map_or("no module".to_owned(), |it| {
            format!("{} {}", it.description.name, it.description.version)
        });
        line(out, "machine", format_args!("{name}: {module}"))?;
    }
    Ok(())
}

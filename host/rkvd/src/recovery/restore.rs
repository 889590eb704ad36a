//! `rkvd restore`: creates a new cluster from a backup.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use indicatif::ProgressBar;

use super::any_backup::AnyBackup;
use super::error::RecoveryError;
use super::first_index::first_index_after;
use super::new_cluster::NewCluster;
use super::report::line;
use super::{Outcome, from_etcd};
use crate::etcd_folder;
use crate::progress;
use rkv_machine::Backup;
use rkv_storage::{Restoration, SnapshotFile, random_secret};
use rkv_types::clock::now_ms;
use rkv_types::{NodeId, failpoint};
use rkv_wasm::Engine;
use rkv_wire::LogId;

/// Options of `rkvd restore`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct RestoreOptions {
    /// A file of `rkv backup` or `etcdctl snapshot save`, or the file `member/snap/db` of a stopped etcd
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,

    /// Data directory of the new node. Must not have the files of a node
    #[arg(long, env = "RKV_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,

    /// Id of the new node
    #[arg(long, env = "RKV_ID", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) id: NodeId,
}

/// Checks a backup, then creates a data directory from it.
///
/// # Errors
/// If the backup is damaged, or the directory cannot be used.
pub(crate) fn restore(
    options: &RestoreOptions,
    out: &mut impl Write,
) -> Result<Outcome, RecoveryError> {
    Restoration::announced(&options.data_dir, || from_file(options, out))?;
    print_next_step(&options.data_dir, options.id, out)?;
    Ok(Outcome::Good)
}

/// Tells how to start the node of a new cluster.
pub(super) fn print_next_step(dir: &Path, id: NodeId, out: &mut impl Write) -> io::Result<()> {
    let dir = dir.display();
    let next = format!(
        "rkvd --id {id} --data-dir {dir}, with its other flags (or --name instead of --id)"
    );
    line(out, "next", next)
}

fn from_file(options: &RestoreOptions, out: &mut impl Write) -> Result<(), RecoveryError> {
    let (path, data_dir) = (&options.file, &options.data_dir);
    failpoint::crash_at("restore-before-check");
    match AnyBackup::open(path)? {
        AnyBackup::OfRkv(file) => match etcd_folder::find(data_dir) {
            Some(folder) => Err(RecoveryError::BesideEtcd(folder)),
            None => from_backup(file, options, out),
        },
        AnyBackup::ForEtcd(for_etcd, file) => {
            from_etcd::expect_nothing_newer(data_dir, path, || {
                for_etcd.check(|_| {}).map_err(RecoveryError::etcd(path))
            })
            .map_err(|error| match error {
                RecoveryError::OtherThanEtcd(path) => RecoveryError::BesideEtcd(path),
                error => error,
            })?;
            from_backup(file, options, out)
        }
        AnyBackup::OfEtcd(file) => from_etcd::restore(&file, path, data_dir, options.id, out),
    }
}

fn from_backup(
    file: SnapshotFile,
    options: &RestoreOptions,
    out: &mut impl Write,
) -> Result<(), RecoveryError> {
    // Each pass of the check reads the file once, and so does the restore.
    let progress = progress::bytes("reading", file.size() * (Backup::PASSES + 1));
    let backup = Backup::verify(file, |bytes| progress.inc(bytes));
    let backup = backup.map_err(RecoveryError::Backup)?;
    backup.expect_whole().map_err(RecoveryError::Backup)?;
    progress.suspend(|| describe_origin(&backup, out))?;
    let cluster = NewCluster::begin(&options.data_dir, options.id, backup.file().size())?;
    create(cluster, backup, progress, out)
}

/// Gives `cluster` the state of `backup`, at the newest log version. Adds the size of the backup to `progress`.
pub(super) fn create(
    cluster: NewCluster,
    mut backup: Backup,
    progress: ProgressBar,
    out: &mut impl Write,
) -> Result<(), RecoveryError> {
    progress.suspend(|| describe_state(&backup, out))?;
    backup.raise_log_version(random_secret()?);
    let fingerprint = Engine::new(None)?.fingerprint();
    let last = last_covered(&backup);
    let snapshot = backup.found(
        cluster.restoration.snapshots(),
        cluster.node(),
        last,
        fingerprint,
        |bytes| progress.inc(bytes),
    )?;
    drop(progress);
    cluster.finish(&snapshot, out)?;
    let text = format!(
        "continues after entry {}, far above what the old cluster can have written since",
        last.index
    );
    Ok(line(out, "log", text)?)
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

fn describe_origin(backup: &Backup, out: &mut impl Write) -> io::Result<()> {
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
    line(out, "backup", provenance)
}

fn describe_state(backup: &Backup, out: &mut impl Write) -> io::Result<()> {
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
        let module = meta
            .active
            .as_ref()
            .map_or("no module".to_owned(), |active| {
                format!("{} {}", active.description.name, active.description.version)
            });
        line(out, "machine", format_args!("{name}: {module}"))?;
    }
    Ok(())
}

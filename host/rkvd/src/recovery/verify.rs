//! `rkvd verify`: checks a data directory or a backup for damage.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use super::any_backup::AnyBackup;
use super::error::RecoveryError;
use super::plan::compare_files;
use super::report::{Fault, Findings};
use super::{Outcome, from_etcd};
use crate::progress;
use rkv_etcd_file::EtcdFile;
use rkv_machine::{Backup, BackupError, MachineError, MapName, Mismatch, meta_of_map};
use rkv_map::MapId;
use rkv_storage::{Identity, Inspection, LogSummary, Recorded, SnapshotFile, foreign_files};

const REPLACE_NODE: &str = "remove this node from its cluster and replace it by a new one, with a new \
                            --id and an empty --data-dir; if it is the last node, restore a backup";
const LOST_COMMIT: &str =
    "replace this node; if it is the last node, `rkvd recover` continues without that write";
const SNAPSHOT: &str = "delete it if another snapshot is valid and reaches the first entry of the log; \
                        otherwise replace the node";
const MAP: &str = "start the node: it takes the state from a healthy member by itself; if there is none, \
                   restore a backup";
const BACKUP: &str = "use another copy of the backup, or take a new one";
const MODULE: &str = "delete it: the node restores it from its snapshot, its log or another node";

/// The most unrelated files that are listed.
const MAX_FOREIGN: usize = 20;

/// Options of `rkvd verify`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct VerifyOptions {
    /// Data directory of a node. The node must not run
    #[arg(long, env = "RKV_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,

    /// Check this backup instead, as `rkvd restore` would
    #[arg(long, value_name = "FILE")]
    pub(crate) backup: Option<PathBuf>,
}

/// Checks a backup, or every file in a data directory, and prints the results. Changes nothing.
///
/// # Errors
/// If a node uses the directory, or it does not belong to one.
pub(crate) fn verify(
    options: &VerifyOptions,
    out: &mut impl Write,
) -> Result<Outcome, RecoveryError> {
    match (&options.backup, &options.data_dir) {
        (Some(file), _) => verify_backup(file, out),
        (None, Some(dir)) => verify_dir(dir, out),
        // Not left to clap, which would not count a directory from the configuration file.
        (None, None) => Err(RecoveryError::NothingToVerify),
    }
}

fn verify_backup(path: &Path, out: &mut impl Write) -> Result<Outcome, RecoveryError> {
    let total = path.metadata().map_or(0, |file| file.len()) * Backup::PASSES;
    let mut findings = Findings::new(out, progress::bytes("verifying", total));
    let found = check_backup(path, |bytes| findings.advance(bytes)).map_err(|error| match error {
        RecoveryError::Backup(error) => fault(error),
        RecoveryError::Etcd { error, .. } => match error {
            rkv_etcd_file::Error::Damaged(_) => Fault::Damaged(error.to_string()),
            _ => Fault::Unread(error.to_string()),
        },
        error => Fault::Unread(error.to_string()),
    });
    findings.add(&path.display().to_string(), found, BACKUP)?;
    Ok(findings.outcome())
}

/// Describes a backup in any format.
fn check_backup(path: &Path, on_read: impl Fn(u64)) -> Result<String, RecoveryError> {
    let check = |file: EtcdFile| file.check(&on_read).map_err(RecoveryError::etcd(path));
    let file = match AnyBackup::open(path)? {
        AnyBackup::OfRkv(file) => file,
        AnyBackup::OfEtcd(file) => {
            return Ok(format!("of etcd: {}", from_etcd::describe(&check(file)?)));
        }
        AnyBackup::ForEtcd(outer, file) => check(outer).map(|_| file)?,
    };
    let backup = Backup::verify(file, &on_read);
    let found = backup.and_then(|backup| backup.expect_whole().map(|()| describe(&backup)));
    found.map_err(RecoveryError::Backup)
}

fn verify_dir(dir: &Path, out: &mut impl Write) -> Result<Outcome, RecoveryError> {
    let inspection = Inspection::open(dir)?.salvaging();
    let (snapshots, modules) = (inspection.snapshots()?, inspection.modules()?);
    let size = |paths: &[PathBuf]| {
        paths
            .iter()
            .flat_map(fs::metadata)
            .map(|file| file.len())
            .sum::<u64>()
    };
    let total = inspection.log_bytes() + size(&snapshots) * Backup::PASSES + size(&modules);
    let mut findings = Findings::new(out, progress::bytes("verifying", total));

    let (mut identity, mut log) = (None, None);
    let described = inspection.identity().map(|(found, traps)| {
        identity = Some(found.clone());
        describe_identity(found.as_ref(), traps)
    });
    findings.add("node.redb", described.map_err(Fault::from), REPLACE_NODE)?;
    // A node creates its log before its identity.
    if identity != Some(None) || inspection.log_bytes() > 0 {
        let entries = inspection.log(|_| ()).map_err(Fault::from);
        let entries = entries.and_then(|summary| describe_log(log.insert(summary)));
        if entries.is_ok() && log.as_ref().is_some_and(|log| log.has_lost_commit) {
            let fault = Fault::Damaged("its last write does not read back".to_owned());
            findings.add("log.wal", Err(fault), LOST_COMMIT)?;
            // The other files may be ahead of the remaining log, which has the same remedy.
            log = None;
        } else {
            findings.add("log.wal", entries, REPLACE_NODE)?;
        }
    }
    findings.advance(inspection.log_bytes());
    if log.as_ref().is_some_and(|log| log.is_torn) {
        findings.note(
            "log.wal: the last write is incomplete and will be ignored. That is normal after a crash. \
             Otherwise the disk has lost data that may have been acknowledged",
        )?;
    }
    let mut maps = BTreeMap::new();
    let newest = verify_snapshots(&inspection, &mut findings, &mut maps)?;
    for named in maps.into_values() {
        let path = inspection.maps().join(named.id.file_name());
        findings.add(&name("maps", &path), map(&path, named), MAP)?;
    }
    for path in &modules {
        if has_extension(path, "wasm") {
            let found = module(path, &findings);
            findings.add(&name("modules", path), found, MODULE)?;
        }
    }
    let identity = identity.flatten();
    if identity.is_some()
        && log.is_some()
        && let Err(mismatch) = compare_files(&inspection, newest.as_ref())
    {
        let (text, remedy) = (mismatch.to_string(), mismatch.remedy());
        let (name, fault) = match mismatch {
            Mismatch::LogBehind { .. } => ("log.wal", Fault::Damaged(text)),
            Mismatch::Uncovered { .. } => ("snapshots", Fault::Damaged(text)),
            Mismatch::Foreign { .. } => ("directory", Fault::Damaged(text)),
            Mismatch::Storage(error) => ("directory", error.into()),
        };
        findings.add(name, Err(fault), &remedy)?;
    }
    match inspection
        .recorded()
        .map(|recorded| refusal(recorded, identity))
    {
        Ok(None) => {}
        Ok(Some(reason)) => {
            let text = "its node has recorded that it must not start again".to_owned();
            findings.add("directory", Err(Fault::Damaged(text)), &reason)?;
        }
        Err(error) => findings.add("directory", Err(Fault::Unread(error.to_string())), "")?,
    }
    let mut foreign = foreign_files(dir)?;
    foreign.retain(|path| *path != dir.join(crate::node::SETTINGS_FILE));
    for path in foreign.iter().take(MAX_FOREIGN) {
        let path = path.strip_prefix(dir).unwrap_or(path).display();
        findings.note(format_args!(
            "{path}: is not part of the node's data, and is ignored"
        ))?;
    }
    Ok(findings.outcome())
}

/// Why an earlier process has marked the directory as unusable, if it has.
fn refusal(recorded: Recorded, identity: Option<Identity>) -> Option<String> {
    let set_back = identity.and_then(|identity| {
        let found = recorded.set_back_in(identity.cluster)?;
        Some(found.reason(identity.node_id))
    });
    recorded.second_cluster.or(set_back)
}

fn describe_identity(identity: Option<&Identity>, traps: usize) -> String {
    let Some(identity) = identity else {
        return "no node yet".to_owned();
    };
    let (id, instance) = (identity.node_id, identity.instance);
    let cluster = match identity.cluster {
        Some(cluster) => format!("cluster {cluster}"),
        None => "no cluster yet".to_owned(),
    };
    format!("node {id} (instance {instance}) of {cluster}, {traps} trapped commands")
}

fn describe_log(log: &LogSummary) -> Result<String, Fault> {
    let term = log.last.map_or(0, |last| **last.committed_leader_id());
    let voted = log.vote.map_or(0, |vote| vote.leader_id().term);
    if voted < term {
        let text = format!("the last vote is in term {voted}, but the last entry in term {term}");
        return Err(Fault::Damaged(text));
    }
    let committed = log
        .committed
        .map_or_else(|| "none".to_owned(), |id| id.index.to_string());
    let entries = match (log.first, log.last) {
        (Some(first), Some(last)) => format!("entries {} to {}", first.index, last.index),
        (_, Some(last)) => format!("no entries, purged up to {}", last.index),
        _ => "no entries".to_owned(),
    };
    Ok(format!(
        "{entries}, last of term {term}; vote in term {voted}; committed up to {committed}"
    ))
}

/// Returns the newest valid snapshot. Collects in `maps` the maps that valid snapshots refer to,
/// each with its latest flush point.
fn verify_snapshots(
    inspection: &Inspection,
    findings: &mut Findings<'_, impl Write>,
    maps: &mut BTreeMap<MapId, MapName>,
) -> Result<Option<SnapshotFile>, RecoveryError> {
    let mut valid = Vec::new();
    for path in inspection.snapshots()? {
        let name = name("snapshots", &path);
        if has_extension(&path, "snap") {
            let found = snapshot(&path, findings).map(|(backup, named)| {
                maps.extend(named.into_iter().map(|name| (name.id, name)));
                valid.push(backup.file().clone());
                describe(&backup)
            });
            findings.add(&name, found, SNAPSHOT)?;
        } else if has_extension(&path, "bad") {
            findings.note(format_args!(
                "{name}: was found damaged before and is not used"
            ))?;
        }
    }
    Ok(valid.into_iter().max_by_key(|file| file.meta().last_log_id))
}

fn snapshot(
    path: &Path,
    findings: &Findings<'_, impl Write>,
) -> Result<(Backup, Vec<MapName>), Fault> {
    let backup = Backup::open(path, |bytes| findings.advance(bytes));
    let backup = backup.map_err(fault)?;
    if !backup.file().has_expected_name() {
        let text = "it has the name of another snapshot".to_owned();
        return Err(Fault::Damaged(text));
    }
    let maps = backup.maps()?;
    Ok((backup, maps))
}

fn describe(backup: &Backup) -> String {
    let (last, modules) = (backup.covered().index, backup.cluster().modules.len());
    let bytes = backup.state_bytes();
    format!("up to entry {last}, {modules} modules, {bytes} bytes of state")
}

fn fault(error: BackupError) -> Fault {
    match error {
        BackupError::Machine(MachineError::Storage(error)) => error.into(),
        error => Fault::Damaged(error.to_string()),
    }
}

/// Checks every page and every pair.
fn map(path: &Path, named: MapName) -> Result<String, Fault> {
    if !path.exists() {
        return Err(Fault::Damaged("it is gone".to_owned()));
    }
    let read = || {
        let (view, meta) = rkv_map::inspect(path, true)?;
        let meta = meta_of_map(meta)?;
        named.expect_reached(&meta)?;
        let (live, last) = (view.stats().live, meta.applied.map_or(0, |id| id.index));
        let module = meta
            .active
            .as_ref()
            .map_or("", |active| &active.description.name);
        Ok(format!(
            "up to entry {last}, {} pairs of {module}, {} bytes",
            live.pairs,
            live.used_bytes()
        ))
    };
    read().map_err(|error: MachineError| Fault::Damaged(error.to_string()))
}

fn module(path: &Path, findings: &Findings<'_, impl Write>) -> Result<String, Fault> {
    let wasm = fs::read(path).map_err(|error| Fault::Unread(error.to_string()))?;
    findings.advance(wasm.len() as u64);
    let found = rkv_storage::module_id(&wasm);
    let name = path.file_stem().and_then(|stem| stem.to_str());
    if name.and_then(|name| name.parse().ok()) != Some(found) {
        return Err(Fault::Damaged(format!("its sha256 is {found}")));
    }
    Ok(format!("{} bytes", wasm.len()))
}

fn has_extension(path: &Path, wanted: &str) -> bool {
    path.extension()
        .is_some_and(|extension| extension == wanted)
}

fn name(folder: &str, path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    format!("{folder}/{}", name.to_string_lossy())
}

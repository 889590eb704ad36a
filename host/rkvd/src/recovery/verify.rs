//! `rkvd verify`: checks a data directory for damage.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use super::Outcome;
use super::error::RecoveryError;
use super::report::{Fault, Findings};
use crate::progress::Progress;
use rkv_machine::{Backup, BackupError, FsmError, MapName, head_of_map};
use rkv_map::MapId;
use rkv_storage::{Inspection, LogSummary};
use rkv_types::ModuleId;
use rkv_wire::LogId;

/// Size of the buffer for reading a module.
const READ_BYTES: usize = 256 << 10;

const REPLACE_NODE: &str = "remove this node from its cluster and replace it by a new one, with a new \
                            --id and an empty --data-dir; if it is the last node, restore a backup";
const SNAPSHOT: &str = "delete it if another snapshot is valid and reaches the first entry of the log; \
                        otherwise replace the node";
const MAP: &str = "delete it and start the node: it takes the state from another node; if it is the last node, \
                   restore a backup";
const MODULE: &str = "delete it: the node restores it from its snapshot, its log or another node";

/// Options of `rkvd verify`.
#[derive(Debug, Clone, clap::Args)]
pub struct VerifyOptions {
    /// Data directory of a node. The node must not run
    #[arg(long, env = "RKV_DATA_DIR", value_name = "DIR")]
    pub data_dir: PathBuf,
}

/// Checks every file in a data directory and prints the results. Changes nothing.
///
/// # Errors
/// If a node uses the directory, or it does not belong to one.
pub fn verify(options: &VerifyOptions, out: &mut impl Write) -> Result<Outcome, RecoveryError> {
    let inspection = Inspection::open(&options.data_dir)?;
    let (snapshots, modules) = (inspection.snapshots()?, inspection.modules()?);
    let size = |path: &Path| path.metadata().map_or(0, |file| file.len());
    let total = inspection.log_bytes()
        + snapshots
            .iter()
            .map(|path| size(path) * Backup::PASSES)
            .sum::<u64>()
        + modules.iter().map(|path| size(path)).sum::<u64>();
    let mut findings = Findings::new(out, Progress::bytes("verifying", total));

    findings.add("node.redb", identity(&inspection), REPLACE_NODE)?;
    let mut log = None;
    let entries = inspection.log(|_| ()).map_err(Fault::from);
    let entries = entries.and_then(|summary| {
        log = Some(summary.clone());
        describe_log(&summary)
    });
    findings.add("log.wal", entries, REPLACE_NODE)?;
    findings.advance(inspection.log_bytes());
    if log.as_ref().is_some_and(|log| log.is_torn) {
        findings.note(
            "log.wal: the last write is incomplete and will be ignored. That is normal after a crash. \
             Otherwise the disk has lost data that may have been acknowledged",
        )?;
    }
    let mut maps = BTreeMap::new();
    let covered = verify_snapshots(&inspection, &mut findings, &mut maps)?;
    for named in maps.into_values() {
        let path = inspection.maps().join(named.id.file_name());
        findings.add(&name("maps", &path), map(&path, named), MAP)?;
    }
    if covered.is_some() && log.as_ref().is_some_and(|log| log.last.is_none()) {
        let text = "it is empty, although there are snapshots".to_owned();
        findings.add("log.wal", Err(Fault::Damaged(text)), REPLACE_NODE)?;
    }
    if let Some(purged) = log
        .and_then(|log| log.purged)
        .filter(|purged| covered < Some(*purged))
    {
        let text =
            format!("the log begins behind entry {purged}, and no valid snapshot reaches it");
        findings.add("snapshots", Err(Fault::Damaged(text)), REPLACE_NODE)?;
    }
    for path in &modules {
        if has_extension(path, "wasm") {
            let found = module(path, &findings);
            findings.add(&name("modules", path), found, MODULE)?;
        }
    }
    Ok(match (findings.damaged, findings.unread) {
        (0, 0) => Outcome::Good,
        (0, _) => Outcome::Open,
        _ => Outcome::Damaged,
    })
}

fn identity(inspection: &Inspection) -> Result<String, Fault> {
    let (identity, traps) = inspection.identity()?;
    let Some(identity) = identity else {
        return Ok("no node yet".to_owned());
    };
    let (id, instance) = (identity.node_id, identity.instance);
    let cluster = match identity.cluster {
        Some(cluster) => format!("cluster {cluster}"),
        None => "no cluster yet".to_owned(),
    };
    Ok(format!(
        "node {id} (instance {instance}) of {cluster}, {traps} trapped commands"
    ))
}

fn describe_log(log: &LogSummary) -> Result<String, Fault> {
    if log.committed > log.last {
        let text = "entries that were committed are missing";
        return Err(Fault::Damaged(text.to_owned()));
    }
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

/// Returns the last entry that a valid snapshot covers. Adds the maps that those name, each with its latest cut.
fn verify_snapshots(
    inspection: &Inspection,
    findings: &mut Findings<'_, impl Write>,
    maps: &mut BTreeMap<MapId, MapName>,
) -> Result<Option<LogId>, RecoveryError> {
    let mut covered = None;
    for path in inspection.snapshots()? {
        let name = name("snapshots", &path);
        if has_extension(&path, "snap") {
            let found = snapshot(&path, findings).map(|(last, named, text)| {
                maps.extend(named.into_iter().map(|name| (name.id, name)));
                covered = covered.max(Some(last));
                text
            });
            findings.add(&name, found, SNAPSHOT)?;
        } else if has_extension(&path, "bad") {
            findings.note(format_args!(
                "{name}: was found damaged before and is not used"
            ))?;
        }
    }
    Ok(covered)
}

fn snapshot(
    path: &Path,
    findings: &Findings<'_, impl Write>,
) -> Result<(LogId, Vec<MapName>, String), Fault> {
    let backup = Backup::open(path, |bytes| findings.advance(bytes));
    let backup = backup.map_err(|error| match error {
        BackupError::Fsm(FsmError::Storage(error)) => error.into(),
        error => Fault::Damaged(error.to_string()),
    })?;
    if !backup.file().has_expected_name() {
        let text = "it has the name of another snapshot".to_owned();
        return Err(Fault::Damaged(text));
    }
    let (last, modules) = (backup.covered(), backup.cluster().modules.len());
    let bytes = backup.state_bytes();
    let text = format!(
        "up to entry {}, {modules} modules, {bytes} bytes of state",
        last.index
    );
    Ok((last, backup.maps()?, text))
}

/// Checks every pair, and their sum.
fn map(path: &Path, named: MapName) -> Result<String, Fault> {
    let read = || {
        let (view, head) = rkv_map::inspect(path, true)?;
        let head = head_of_map(head)?;
        named.expect_reached(&head)?;
        let (live, last) = (view.accounts().live, head.applied.map_or(0, |id| id.index));
        let module = head.active.as_ref().map_or("", |it| &it.description.name);
        Ok(format!(
            "up to entry {last}, {} pairs of {module}, {} bytes",
            live.pairs,
            live.used_bytes()
        ))
    };
    read().map_err(|error: FsmError| Fault::Damaged(error.to_string()))
}

fn module(path: &Path, findings: &Findings<'_, impl Write>) -> Result<String, Fault> {
    let unread = |error: io::Error| Fault::Unread(error.to_string());
    let mut file = File::open(path).map_err(unread)?;
    let (mut sha256, mut size) = (Sha256::new(), 0);
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let read = file.read(&mut buffer).map_err(unread)?;
        if read == 0 {
            break;
        }
        sha256.update(&buffer[..read]);
        size += read;
        findings.advance(read as u64);
    }
    let found = ModuleId(sha256.finalize().into());
    let named = path
        .file_stem()
        .and_then(|stem| stem.to_str()?.parse().ok());
    if named != Some(found) {
        return Err(Fault::Damaged(format!("its sha256 is {found}")));
    }
    Ok(format!("{size} bytes"))
}

fn has_extension(path: &Path, wanted: &str) -> bool {
    path.extension()
        .is_some_and(|extension| extension == wanted)
}

fn name(folder: &str, path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    format!("{folder}/{}", name.to_string_lossy())
}

//! `rkvd skip`: marks a log entry that crashes every node as failed.

use std::io::Write;
use std::path::PathBuf;

use openraft::EntryPayload;

use super::Outcome;
use super::error::RecoveryError;
use super::plan::newest_valid_snapshot;
use super::report::line;
use rkv_storage::{Inspection, StorageError, skip_entry};
use rkv_types::{LogIndex, NodeInfo};
use rkv_wire::{Content, Proposal};

/// Options of `rkvd skip`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct SkipOptions {
    /// Data directory of a node. The node must not run
    #[arg(long, env = "RKV_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,

    /// Log index of the entry
    #[arg(long, value_name = "N")]
    pub(crate) index: LogIndex,

    /// Skip the entry. Without this flag nothing is changed
    #[arg(long = "yes")]
    pub(crate) confirmed: bool,
}

/// Prints the entry. Marks it as failed if that is confirmed.
///
/// # Errors
/// If the entry cannot be skipped.
pub(crate) fn skip(options: &SkipOptions, out: &mut impl Write) -> Result<Outcome, RecoveryError> {
    let (data_dir, index) = (&options.data_dir, options.index);
    let inspection = Inspection::open(data_dir)?;
    let (identity, _) = inspection.identity()?;
    let identity = identity.ok_or(StorageError::NoNode {
        dir: data_dir.clone(),
    })?;
    let mut entry = None;
    let log = inspection.log(|found| {
        if found.log_id.index == index {
            entry = Some(describe(&found.payload));
        }
    })?;
    let refused = |reason: String| RecoveryError::NotSkipped { index, reason };
    let snapshot = newest_valid_snapshot(&inspection)?;
    if let Some(snapshot) = snapshot.filter(|snapshot| snapshot.covered().index >= index) {
        let Some(pending) = snapshot.pending(index)? else {
            let covered = snapshot.covered().index;
            return Err(refused(format!(
                "a snapshot covers the log up to entry {covered}, so the node does not run it again"
            )));
        };
        entry = Some(describe_proposal(&pending));
    }
    let entry = entry.ok_or_else(|| {
        refused(match (log.first, log.last) {
            (Some(first), Some(last)) => {
                format!("the log has entries {} to {}", first.index, last.index)
            }
            _ => "the log has no entries".to_owned(),
        })
    })?;
    let entry = entry.map_err(|kind| {
        refused(format!(
            "it is {kind}, and only commands and activations can be left out"
        ))
    })?;
    let id = identity.node_id;
    line(out, "node", format_args!("{id}, in {}", data_dir.display()))?;
    line(out, "entry", format_args!("{index}: {entry}"))?;
    if !options.confirmed {
        let would =
            "mark it as failed, without effect, even if a client was told that it succeeded";
        line(out, "would", would)?;
        let todo =
            "nothing was changed; stop every node of the cluster, and repeat it with --yes on each";
        line(out, "to do", todo)?;
        return Ok(Outcome::Open);
    }
    skip_entry(&inspection.into_dir(), index)?;
    line(
        out,
        "done",
        "the node skips the entry from its next start on",
    )?;
    let next = "do the same on every other node before any of them starts: otherwise their states will differ";
    line(out, "next", next)?;
    Ok(Outcome::Good)
}

/// Describes an entry. Returns the description as `Err` if the entry cannot be
/// skipped.
fn describe(
    payload: &EntryPayload<Content, openraft::Membership<u64, NodeInfo>>,
) -> Result<String, &'static str> {
    let proposal = match payload {
        EntryPayload::Blank => return Err("an empty entry of a new leader"),
        EntryPayload::Membership(_) => return Err("a change of the membership"),
        EntryPayload::Normal(content) => content.proposal(),
    };
    describe_proposal(proposal)
}

fn describe_proposal(proposal: &Proposal) -> Result<String, &'static str> {
    match proposal {
        Proposal::Machine { machine, content } => {
            let what = describe_proposal(content.proposal())?;
            Ok(format!("{what}, for the state machine {machine}"))
        }
        Proposal::Command(command) => Ok(format!("a command of {} bytes", command.bytes.len())),
        Proposal::Activate(activation) => Ok(format!(
            "the activation of module {}, which then does not become active",
            activation.module
        )),
        Proposal::SetAside(_) => Ok("a removal, which then does not happen".to_owned()),
        Proposal::ModuleChunk { .. } | Proposal::ModuleCommit { .. } => {
            Err("a part of an uploaded module")
        }
        Proposal::RemoveModule { .. }
        | Proposal::Checkpoint(_)
        | Proposal::DropPrevious
        | Proposal::DropKept(_)
        | Proposal::SetRule(_)
        | Proposal::LeaveOut { .. }
        | Proposal::PauseClock { .. }
        | Proposal::AddMachine { .. }
        | Proposal::RemoveMachine { .. }
        | Proposal::Auth(_)
        | Proposal::Alarm { .. }
        | Proposal::Secret(_)
        | Proposal::RaiseVersion(_) => Err("an internal entry, which runs no module"),
        Proposal::Unknown => Err("an entry of a newer version of rkvd"),
    }
}

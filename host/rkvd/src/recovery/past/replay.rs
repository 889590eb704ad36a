//! Applies the log of an archive to its base, up to a moment.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use indicatif::ProgressBar;
use openraft::EntryPayload;
use rkv_machine::{Backup, MachineHandle, Provenance, Purpose};
use rkv_storage::SnapshotFile;
use rkv_trial::past::{self, Correction, Scratch};
use rkv_types::{LogIndex, MAIN_MACHINE};
use rkv_wire::{Checkpoint, Content, Entry, Proposal, StateSource, proposal_of};
use serde_json::{Value, json};

use super::log_input::{LogInput, Timed};
use super::products::{print_call, print_rows};
use super::{failed, host};
use crate::progress;
use crate::recovery::{Outcome, RecoveryError};

/// The most entries that are applied at once.
const BATCH_ENTRIES: usize = 1_024;

/// An export purges its own log after this many bytes.
const PURGE_BYTES: u64 = 4 << 20;

/// Options of `rkvd replay`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ReplayOptions {
    /// A folder with the file `base`. The log comes twice on standard input
    folder: PathBuf,
    /// Stop after this entry
    #[arg(long, default_value_t = u64::MAX)]
    until_index: u64,
    /// Stop before the first entry with a later time
    #[arg(long, default_value_t = u64::MAX)]
    until_ms: u64,
    /// Print the entries from this time on
    #[arg(long)]
    list_since_ms: Option<u64>,
    /// Print the entries from this index on
    #[arg(long)]
    list_since_index: Option<u64>,
    /// Replace the module whose id begins like this with the file `module` of the folder
    #[arg(long)]
    instead: Option<String>,
    /// There is no earlier base
    #[arg(long)]
    is_oldest: bool,
    /// Write the file `backup` into the folder
    #[arg(long)]
    backup: bool,
    /// Print the keys with this prefix
    #[arg(long)]
    keys: Option<String>,
    /// Print the rows of this service
    #[arg(long)]
    rows: Option<String>,
    /// Print only the rows of this table
    #[arg(long)]
    table: Option<String>,
    /// Run the last entry of this machine again, with the file `module` of the folder if that exists
    #[arg(long)]
    call: Option<String>,
    /// The rule that this module replaces
    #[arg(long)]
    rule: Option<String>,
}

impl ReplayOptions {
    /// The machine that is printed. The commands of all others are left out.
    fn exported(&self) -> Option<&str> {
        (self.rows.as_deref())
            .or(self.call.as_deref())
            .or(self.keys.as_ref().map(|_| MAIN_MACHINE))
    }
}

/// The findings of a first pass over the log.
#[derive(Debug, Default)]
struct Survey {
    /// The last entry of the moment, and the newest time up to there.
    last: (LogIndex, u64),
    /// The entries that have crashed every node. A later entry says so.
    left_out: Vec<LogIndex>,
    /// The entries at which an activation with `from=snapshot` needs a snapshot.
    snapshots: BTreeSet<LogIndex>,
    /// The checkpoints that have a digest of the leader.
    digests: u64,
}

/// Prints a line for each listed entry, and then one with the result. That result may be the request for an earlier base.
///
/// # Errors
/// If the moment cannot be computed, or differs from what the cluster had.
pub(crate) fn replay(options: &ReplayOptions) -> Result<Outcome, RecoveryError> {
    let mut out = BufWriter::new(io::stdout());
    crate::allocator::return_freed_memory()?;
    let runtime = crate::node::runtime()?;
    // On any other thread, each call of a module would start a thread.
    let result = rkv_wasm::with_guest_stack(|| runtime.block_on(run(options, &mut out)))?;
    match result.and_then(|result| Ok(writeln!(out, "{result}").and_then(|()| out.flush())?)) {
        Err(RecoveryError::System(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            Ok(Outcome::Open)
        }
        printed => printed.map(|()| Outcome::Good),
    }
}

async fn run(options: &ReplayOptions, out: &mut impl Write) -> Result<Value, RecoveryError> {
    let folder = &options.folder;
    let base = Backup::open(&folder.join("base"), drop).map_err(RecoveryError::Backup)?;
    let origin = base
        .provenance()
        .cloned()
        .ok_or_else(|| failed("the base names no cluster"))?;
    let (first, survey) = (base.covered().index, Survey::of(options, &base)?);
    let activated =
        (options.instead.as_deref()).and_then(|bad| Correction::first_activation(&base, bad));
    let needed = survey
        .snapshots
        .first()
        .copied()
        .filter(|index| *index < first);
    let needed = needed
        .into_iter()
        .chain(activated.map(|index| index.saturating_sub(1)))
        .min();
    if let Some(index) = needed.filter(|_| !options.is_oldest) {
        return Ok(json!({ "needs_base": index }));
    }
    let host = host()?;
    let open = async |name| {
        Scratch::exact(
            &folder.join(name),
            host.clone(),
            (&base, origin.cluster),
            &survey.left_out,
        )
        .await
    };
    let real = open("real").await?;
    let mut correction = match &options.instead {
        Some(bad) => Some(Correction::new(
            open("corrected").await?,
            &base,
            bad,
            std::fs::read(folder.join("module"))?,
        )?),
        None => None,
    };
    survey
        .apply(options, first, &real, correction.as_mut(), out)
        .await?;
    let (index, time_ms) = survey.last;
    let mut result = json!({ "index": index, "time_ms": time_ms, "digests": survey.digests });
    result["correction"] = json!(correction.as_ref().map(Correction::report).transpose()?);
    let scratch = correction
        .as_ref()
        .map_or(&real, |correction| &correction.scratch);
    let mut halted = scratch.halted();
    halted.retain(|(machine, _)| {
        options
            .exported()
            .is_none_or(|exported| exported == machine)
    });
    result["halted"] = json!(halted);
    result["machines"] = json!(scratch.digests());
    // `rkv` refuses a correction that has not touched the machine.
    let is_wanted = |machine: &&str| {
        correction.is_none() || !result["correction"]["activations"][*machine].is_null()
    };
    match (&options.keys, options.exported().filter(is_wanted)) {
        (Some(prefix), Some(_)) => {
            super::keys::print(scratch.machines.main(), prefix.as_bytes(), out).await?
        }
        (None, Some(machine)) if options.call.is_some() => {
            print_call(
                scratch,
                machine,
                options.until_index,
                (folder, options.rule.clone()),
                out,
            )
            .await?
        }
        (None, Some(machine)) => {
            print_rows(scratch, machine, options.table.as_deref(), out).await?
        }
        (_, None) => {}
    }
    if options.backup {
        // A restore starts its indexes above those that the cluster can have used since this time.
        let purpose = Purpose::Copy(Some(Provenance { time_ms, ..origin }));
        let file = scratch
            .machines
            .write_snapshot(purpose)
            .await
            .map_err(failed)?;
        save(&file, &folder.join("backup")).map_err(failed)?;
    }
    Ok(result)
}

/// Replaces a command for another machine, on which no result of `machine` depends. A blank entry would change the digest of the
/// store, so the replacement is for a machine that does not exist.
fn keep_only(machine: &str, entry: &mut Entry) {
    static NOTHING: LazyLock<Content> = LazyLock::new(|| {
        let nobody = "left-out-of-an-export".parse().expect("the name is valid");
        Proposal::Checkpoint(Checkpoint::default())
            .for_machine(&nobody)
            .into()
    });
    let addressed = proposal_of(entry).map(Proposal::addressed);
    if addressed.is_some_and(|(name, proposal)| name != machine && proposal.command().is_some()) {
        entry.payload = EntryPayload::Normal(NOTHING.clone());
    }
}

impl Survey {
    /// The second pass: applies the entries after `first`, and prints those that are to be listed.
    async fn apply(
        &self,
        options: &ReplayOptions,
        first: LogIndex,
        real: &Scratch,
        mut correction: Option<&mut Correction>,
        out: &mut impl Write,
    ) -> Result<(), RecoveryError> {
        let since = (options.list_since_ms, options.list_since_index);
        let only = options.exported().filter(|_| correction.is_none());
        let wanted = correction.is_some() || since != (None, None);
        let progress = match since {
            (None, None) => progress::entries("replaying", self.last.0 - first),
            _ => ProgressBar::hidden(),
        };
        let (mut log, mut purged_at) = (LogInput::after(first), 0);
        while let Some(mut entries) = log.next()? {
            entries.retain(|(entry, _)| entry.log_id.index <= self.last.0);
            if let Some(machine) = only {
                entries
                    .iter_mut()
                    .for_each(|(entry, _)| keep_only(machine, entry));
            }
            for batch in self.batches(&entries) {
                if options.call.is_some() {
                    // The machine may have been added since the base.
                    for machine in real.machines.all() {
                        machine
                            .pin_entry(options.until_index)
                            .await
                            .map_err(failed)?;
                    }
                }
                let plain = || batch.iter().map(|(entry, _)| entry.clone()).collect();
                let replies = real.apply(plain(), wanted).await?;
                expect_agreement(real, only)?;
                for ((entry, time_ms), reply) in batch.iter().zip(&replies) {
                    let is_listed = since.0.is_some_and(|ms| *time_ms >= ms)
                        || since.1.is_some_and(|index| entry.log_id.index >= index);
                    if is_listed
                        && let Some(line) = past::line(&real.machines, entry, *time_ms, reply)
                    {
                        writeln!(out, "{line}")?;
                    }
                }
                let last = &batch[batch.len() - 1].0;
                self.take_snapshot(real, last).await?;
                if let Some(correction) = &mut correction {
                    correction.apply(plain(), &replies).await?;
                    self.take_snapshot(&correction.scratch, last).await?;
                }
                progress.inc(batch.len() as u64);
            }
            if only.is_some() && self.snapshots.is_empty() && log.bytes - purged_at > PURGE_BYTES {
                real.purge_log().await?;
                purged_at = log.bytes;
            }
        }
        Ok(())
    }

    fn of(options: &ReplayOptions, base: &Backup) -> Result<Self, RecoveryError> {
        let (first, mut has_ended) = (base.covered().index, false);
        let base_ms = base
            .provenance()
            .map_or(0, |origin| origin.time_ms)
            .min(options.until_ms);
        let mut survey = Self {
            last: (first, base.written_ms().max(base_ms)),
            ..Self::default()
        };
        let mut log = LogInput::after(first);
        while let Some(entries) = log.next()? {
            for (entry, time_ms) in entries {
                let index = entry.log_id.index;
                has_ended |= index > options.until_index || time_ms > options.until_ms;
                match proposal_of(&entry).map(|proposal| proposal.addressed().1) {
                    Some(Proposal::LeaveOut { index }) => survey.left_out.push(*index),
                    _ if has_ended => {}
                    Some(Proposal::Activate(activation)) => {
                        if let StateSource::Snapshot(at) = activation.state {
                            survey.snapshots.insert(at);
                        }
                    }
                    Some(Proposal::Checkpoint(checkpoint)) => {
                        survey.digests += u64::from(checkpoint.outcomes.is_some());
                    }
                    _ => {}
                }
                if !has_ended {
                    survey.last = (index, survey.last.1.max(time_ms));
                }
            }
        }
        Ok(survey)
    }

    /// Commands share a batch. Any other entry is alone, so that each batch has the same machines and modules throughout.
    fn batches<'a>(&self, entries: &'a [Timed]) -> impl Iterator<Item = &'a [Timed]> {
        let is_command = |timed: &Timed| {
            matches!(timed.0.payload, EntryPayload::Blank)
                || proposal_of(&timed.0)
                    .is_some_and(|proposal| proposal.addressed().1.command().is_some())
        };
        let runs = entries.chunk_by(move |left, right| {
            is_command(left) && is_command(right) && !self.snapshots.contains(&left.0.log_id.index)
        });
        runs.flat_map(|run| run.chunks(BATCH_ENTRIES))
    }

    async fn take_snapshot(&self, scratch: &Scratch, after: &Entry) -> Result<(), RecoveryError> {
        let index = after.log_id.index;
        // A module that breaks before its first snapshot starts again at its activation, from an empty state.
        let is_activation = matches!(
            proposal_of(after).map(|proposal| proposal.addressed().1),
            Some(Proposal::Activate(_))
        );
        if self.snapshots.contains(&index) && !is_activation {
            let written = scratch.machines.write_snapshot(Purpose::Keep).await;
            written.map_err(failed)?;
        }
        // A frozen state would keep the writes of its time in memory.
        scratch.machines.skip_due_snapshot().await;
        Ok(())
    }
}

/// Fails if a checkpoint has shown that the cluster has computed other results.
fn expect_agreement(scratch: &Scratch, only: Option<&str>) -> Result<(), RecoveryError> {
    let is_replayed =
        |machine: &MachineHandle| only.is_none_or(|only| machine.name().as_str() == only);
    for machine in scratch.machines.all().into_iter().filter(is_replayed) {
        if let Some(divergence) = *machine.divergences().borrow() {
            let (name, index) = (machine.name(), divergence.index);
            return Err(RecoveryError::Past(format!(
                "the replay of the machine {name} differs from the cluster's digest at entry {index}. Its module may not be \
                 deterministic, or the entries were skipped with `rkvd skip`. `rkv archive status` lists the bases: choose a \
                 moment at one of them, or after a later one"
            )));
        }
    }
    Ok(())
}

fn save(file: &SnapshotFile, path: &Path) -> io::Result<()> {
    let (mut copy, mut buffer, mut offset) = (File::create(path)?, vec![0; 1 << 20], 0);
    while let filled @ 1.. = file.read_at(offset, &mut buffer)? {
        copy.write_all(&buffer[..filled])?;
        offset += filled as u64;
    }
    Ok(())
}

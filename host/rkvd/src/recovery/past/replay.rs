//! Applies the log of an archive to its base, up to a moment.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use rkv_machine::{Backup, Provenance, Purpose};
use rkv_storage::SnapshotFile;
use rkv_trial::past::{self, Correction, Scratch};
use rkv_types::LogIndex;
use rkv_wire::{Entry, Proposal, StateSource, proposal_of};
use serde_json::{Value, json};

use super::log_file::{LogFile, Timed};
use super::{failed, host};
use crate::progress::Progress;
use crate::recovery::{Outcome, RecoveryError};

/// The most entries that are applied at once.
const BATCH_ENTRIES: usize = 1_024;

/// Options of `rkvd replay`.
#[derive(Debug, Clone, clap::Args)]
pub struct ReplayOptions {
    /// A folder with the files `base` and `log`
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
}

/// What a first pass over the log has found.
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
pub fn replay(options: &ReplayOptions) -> Result<Outcome, RecoveryError> {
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
    let needed = survey.snapshots.first().copied().filter(|it| *it < first);
    let needed = needed
        .into_iter()
        .chain(activated.map(|it| it.saturating_sub(1)))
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
    let since = (options.list_since_ms, options.list_since_index);
    let progress = Progress::entries("replaying", survey.last.0 - first, since == (None, None));
    let mut log = LogFile::open(&folder.join("log"), first)?;
    while let Some(mut entries) = log.next()? {
        entries.retain(|it| it.0.log_id.index <= survey.last.0);
        for batch in survey.batches(&entries) {
            let plain: Vec<Entry> = batch.iter().map(|it| it.0.clone()).collect();
            let wanted = correction.is_some() || since != (None, None);
            let replies = real.apply(plain.clone(), wanted).await?;
            expect_agreement(&real)?;
            let is_listed = |it: &(&Timed, _)| {
                since.0.is_some_and(|ms| it.0.1 >= ms)
                    || since.1.is_some_and(|index| it.0.0.log_id.index >= index)
            };
            for (timed, reply) in batch.iter().zip(&replies).filter(is_listed) {
                past::line(&real.machines, &timed.0, timed.1, reply)
                    .map_or(Ok(()), |line| writeln!(out, "{line}"))?;
            }
            if let Some(correction) = &mut correction {
                correction.apply(plain, &replies).await?;
            }
            for scratch in [&real]
                .into_iter()
                .chain(correction.iter().map(|it| &it.scratch))
            {
                survey
                    .take_snapshot(scratch, &batch[batch.len() - 1].0)
                    .await?;
            }
            progress.advance(batch.len() as u64);
        }
    }
    drop(progress);
    let (index, time_ms) = survey.last;
    let mut result = json!({ "index": index, "time_ms": time_ms, "digests": survey.digests });
    result["correction"] = json!(correction.as_ref().map(Correction::report).transpose()?);
    let scratch = correction.as_ref().map_or(&real, |it| &it.scratch);
    result["halted"] = json!(scratch.halted());
    result["machines"] = json!(scratch.digests());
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

impl Survey {
    fn of(options: &ReplayOptions, base: &Backup) -> Result<Self, RecoveryError> {
        let (first, mut has_ended) = (base.covered().index, false);
        let base_ms = base
            .provenance()
            .map_or(0, |it| it.time_ms)
            .min(options.until_ms);
        let mut survey = Self {
            last: (first, base.written_ms().max(base_ms)),
            ..Self::default()
        };
        let mut log = LogFile::open(&options.folder.join("log"), first)?;
        while let Some(entries) = log.next()? {
            for (entry, time_ms) in entries {
                let index = entry.log_id.index;
                has_ended |= index > options.until_index || time_ms > options.until_ms;
                match proposal_of(&entry).map(|it| it.addressed().1) {
                    Some(Proposal::LeaveOut { index }) => survey.left_out.push(*index),
                    _ if has_ended => {}
                    Some(Proposal::Activate(activation)) => {
                        if let StateSource::Snapshot(at) = activation.state {
                            survey.snapshots.insert(at);
                        }
                    }
                    Some(Proposal::Checkpoint(it)) => {
                        survey.digests += u64::from(it.outcomes.is_some())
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
        let is_command =
            |it: &Timed| proposal_of(&it.0).is_some_and(|it| it.addressed().1.command().is_some());
        let runs = entries.chunk_by(move |left, right| {
            is_command(left) && is_command(right) && !self.snapshots.contains(&left.0.log_id.index)
        });
        runs.flat_map(|it| it.chunks(BATCH_ENTRIES))
    }

    async fn take_snapshot(&self, scratch: &Scratch, after: &Entry) -> Result<(), RecoveryError> {
        let index = after.log_id.index;
        // A module that breaks before its first snapshot starts again at its activation, from an empty state.
        let is_activation = matches!(
            proposal_of(after).map(|it| it.addressed().1),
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
fn expect_agreement(scratch: &Scratch) -> Result<(), RecoveryError> {
    for machine in scratch.machines.all() {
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

//! `rkv archive`, and the exports that read the past.

mod archiver;
mod download;
mod log;
mod replay;
mod status;

use std::io::Read;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail};
use rkv_archive::{Moment, Place, now_ms};
use rkv_client::Client;
use rkv_client::debugging::Replay;
use serde_json::json;

use crate::args::{Archive, Past};
use crate::cluster::backup::Destination;
use crate::common::daemon::{daemon, in_workspace, lines_of};
use crate::common::output::{Output, shown, warn};
use crate::common::progress::during;
use crate::common::secret::is_stdout;
use crate::{Misuse, Outcome};
pub(crate) use replay::{Call, Reading};
use replay::{Function, Job, Product, Reached};
use status::point_json;

pub(crate) async fn run(
    client: &Client,
    output: Output,
    command: Archive,
) -> anyhow::Result<Outcome> {
    match command {
        Archive::Run { place, keep_for } => archiver::run(client, &place, keep_for).await?,
        Archive::Status { place } => status::print(&Place::open(&place, false)?, output).await?,
        Archive::Log {
            place,
            since,
            until,
        } => log::print(&Place::open(&place, false)?, output, since, until).await?,
        Archive::Verify { place, max_lag } => {
            let place = Place::open(&place, false)?;
            in_workspace(async |folder| verify(&place, max_lag, folder, output).await).await?;
        }
        Archive::Backup {
            place,
            file,
            at,
            force,
        } => {
            let destination = Destination::open(&file, force)?;
            in_workspace(async |folder| backup(&place, at, folder, destination, output).await)
                .await?;
        }
    }
    Ok(Outcome::Done)
}

/// Calls `take` with each line that `rkvd` prints of a backup, or of a moment of an archive.
pub(crate) async fn read(
    past: &Past,
    from: &Path,
    reading: Reading<'_>,
    take: impl FnMut(&str) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let place = from.to_str().filter(|text| Place::is_named_by(text));
    let (place, moment) = match (place, past.at) {
        (Some(place), Some(moment)) => (Place::open(place, false)?, moment),
        (None, None) => {
            let read =
                async |folder: &Path| lines_of(reader_of_backup(from, reading, folder), take).await;
            return in_workspace(read).await;
        }
        (Some(_), None) => bail!(Misuse(
            "an archive needs a moment, such as --at 3h or --at latest. For a backup, name its file"
        )),
        (None, Some(_)) => bail!(Misuse(
            "with --at, --from is an archive: a folder that exists, or s3://BUCKET/PREFIX"
        )),
    };
    let job = Job {
        moment,
        product: Product::Export(reading),
        instead: past.instead.as_ref(),
    };
    let replay = async |folder: &Path| replay::to_moment(&place, folder, &job, take).await;
    let reached = in_workspace(replay).await?;
    let machine = match reading {
        Reading::Keys(_) => "main",
        Reading::Rows { machine, .. } => machine,
    };
    if let Some(correction) = &reached.correction
        && !correction.activations.contains_key(machine)
    {
        let others: Vec<&str> = correction.activations.keys().map(String::as_str).collect();
        bail!(
            "the module given with --instead has never run in the machine {machine}: export {} instead",
            others.join(" or ")
        );
    }
    tell(&reached);
    Ok(())
}

/// Replays an archive up to a command, and reports all that this command does.
pub(crate) async fn replay_call(place: &str, call: Call<'_>) -> anyhow::Result<Replay> {
    let (place, mut report) = (Place::open(place, false)?, None);
    let job = Job {
        moment: Moment::Index(call.index),
        product: Product::Call(call),
        instead: None,
    };
    let take = |line: &str| {
        report = Some(serde_json::from_str(line)?);
        Ok(())
    };
    in_workspace(async |folder| replay::to_moment(&place, folder, &job, take).await).await?;
    report.context("rkvd is of another release than rkv: install both of the same")
}

fn reader_of_backup(backup: &Path, reading: Reading<'_>, folder: &Path) -> std::process::Command {
    let mut command = daemon();
    match reading {
        Reading::Keys(prefix) => command
            .args(["keys", "--"])
            .arg(backup)
            .arg(folder.join("keys"))
            .arg(prefix),
        Reading::Rows { machine, table } => {
            command
                .arg("export")
                .args(table.map(|table| format!("--table={table}")));
            command.arg("--").arg(backup).arg(machine)
        }
    };
    command
}

fn tell(reached: &Reached) {
    eprintln!("the state at {}", reached.point());
    for (machine, reason) in &reached.halted {
        warn(&format!(
            "the machine {machine} has halted, and has only its last good state: {reason}"
        ));
    }
    let Some(correction) = &reached.correction else {
        return;
    };
    if let Some(index) = correction.missed {
        eprintln!(
            "warning: the module was also active from entry {index} on. That is before the archive, so it stays as it was"
        );
    }
    let functions = &correction.functions;
    let total = |count: fn(&Function) -> u64| functions.iter().map(count).sum::<u64>();
    eprintln!(
        "activations replaced: {}. Commands since the first: {}, of which {} get another answer than their clients got",
        correction.activations.values().sum::<u64>(),
        total(|function| function.commands),
        total(|function| function.differences),
    );
    for function in functions.iter().filter(|function| function.differences > 0) {
        let name = shown(format!("{} {}", function.machine, function.function).as_bytes());
        eprintln!(
            "  {name}: {} of {}",
            function.differences, function.commands
        );
    }
    if let reversals @ 1.. = total(|function| function.reversals) {
        eprintln!(
            "warning: {reversals} commands are now refused instead of accepted, or the reverse. If they take ids from a counter, all \
             later ids have shifted, and commands that name an id have changed the wrong rows (docs/operating/undo.md)"
        );
    }
}

async fn backup(
    place: &str,
    at: Moment,
    folder: &Path,
    mut destination: Destination<'_>,
    output: Output,
) -> anyhow::Result<()> {
    let (path, place) = (destination.path, Place::open(place, false)?);
    let reached = replay::to_moment(&place, folder, &Job::backup(at), |_| Ok(())).await?;
    tell(&reached);
    let mut source = std::fs::File::open(folder.join(replay::BACKUP))?;
    let (mut buffer, mut bytes) = (vec![0; 1 << 20], 0);
    while let filled @ 1.. = source.read(&mut buffer)? {
        destination.file.write(&buffer[..filled])?;
        bytes += filled;
    }
    destination.publish()?;
    if !is_stdout(path) {
        let mut result = point_json(reached.point());
        result["bytes"] = bytes.into();
        result["digests"] = json!(reached.machines);
        output.print(&result, |_| format!("{bytes} bytes"))?;
    }
    Ok(())
}

async fn verify(
    place: &Place,
    max_lag: Option<Duration>,
    folder: &Path,
    output: Output,
) -> anyhow::Result<()> {
    let catalog = during("listing the archive", place.checked_catalog()).await?;
    let faults = place.faults(&catalog);
    let way = catalog
        .find(Moment::Latest)
        .map_err(|error| status::with_cause(error, &faults))?;
    let lag = Duration::from_millis(now_ms().saturating_sub(way.span.last.time_ms));
    if max_lag.is_some_and(|max_lag| lag > max_lag) {
        bail!(
            "the archive ends at {}, {} s ago, which is more than --max-lag allows: check that `rkv archive run` is running",
            way.span.last,
            lag.as_secs()
        );
    }
    let job = Job::backup(Moment::Latest);
    let reached = replay::along(place, &way, folder, &job, |_| Ok(())).await?;
    if let Some((machine, reason)) = reached.halted.first() {
        bail!(
            "the machine {machine} halts in the replay of the archive: {reason}. Check that machine with `rkv status`"
        );
    }
    let (point, digests) = (reached.point(), reached.digests);
    let mut result = point_json(point);
    result["compared_digests"] = digests.into();
    output.print(&result, |_| {
        format!("restored {point}; digests that equal the cluster's: {digests}")
    })?;
    status::expect_none(&faults)
}

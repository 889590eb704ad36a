//! `rkv archive`, and the backups of the past that exports read.

mod archiver;
mod log;
mod replay;
mod status;

use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, bail};
use rkv_archive::{End, Moment, Place, Point};
use rkv_client::Client;
use serde_json::json;

use crate::args::{Archive, Past};
use crate::common::daemon::Workspace;
use crate::common::output::{Output, shown};
use crate::common::progress::during;
use crate::common::secret::{SecretFile, is_stdout};
use crate::{Misuse, Outcome};
use replay::{Job, Reached};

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
            Workspace::with(async |folder| {
                verify((&Place::open(&place, false)?, max_lag), folder, output).await
            })
            .await?;
        }
        Archive::Backup { place, file, at } => {
            Workspace::with(async |folder| backup((&place, at), folder, &file, output).await)
                .await?;
        }
    }
    Ok(Outcome::Done)
}

/// The backup that an export of `machine` reads: the file that the user has named, or one in `folder`.
pub(crate) async fn backup_for(
    (past, machine): (&Past, &str),
    from: &Path,
    folder: &Path,
) -> anyhow::Result<PathBuf> {
    let place = from.to_str().filter(|it| Place::is_named_by(it));
    let (place, moment) = match (place, past.at) {
        (Some(place), Some(moment)) => (place, moment),
        (None, None) => return Ok(from.to_owned()),
        (Some(_), None) => bail!(Misuse(
            "an archive needs a moment, such as --at 3h or --at latest. For a backup, name its file"
        )),
        (None, Some(_)) => bail!(Misuse(
            "with --at, --from is an archive: a folder that exists, or s3://BUCKET/PREFIX"
        )),
    };
    let job = Job {
        instead: past.instead.as_ref(),
        ..Job::backup(moment)
    };
    let reached = replay::to_moment(&Place::open(place, false)?, folder, &job).await?;
    if let Some(others) = reached
        .correction
        .as_ref()
        .map(|it| &it.activations)
        .filter(|it| !it.contains_key(machine))
    {
        let others: Vec<&str> = others.keys().map(String::as_str).collect();
        bail!(
            "the module of --instead has never run in the machine {machine}: export {} instead",
            others.join(" or ")
        );
    }
    tell(&reached);
    Ok(folder.join(replay::BACKUP))
}

fn tell(reached: &Reached) {
    eprintln!("the state at {}", reached.point());
    for (machine, reason) in &reached.halted {
        let text =
            format!("the machine {machine} has halted, and has only its last good state: {reason}");
        eprintln!("warning: {}", shown(text.as_bytes()));
    }
    let Some(correction) = &reached.correction else {
        return;
    };
    if let Some(index) = correction.missed {
        eprintln!(
            "warning: the module was also active from entry {index} on. That is before the archive, so it stays as it was"
        );
    }
    let differing = || correction.functions.iter().filter(|it| it.differences > 0);
    eprintln!(
        "activations replaced: {}. Commands since the first: {}, of which {} get another answer than their clients got",
        correction.activations.values().sum::<u64>(),
        correction
            .functions
            .iter()
            .map(|it| it.commands)
            .sum::<u64>(),
        differing().map(|it| it.differences).sum::<u64>(),
    );
    for it in differing() {
        let name = shown(format!("{} {}", it.machine, it.function).as_bytes());
        eprintln!("  {name}: {} of {}", it.differences, it.commands);
    }
    if let reversals @ 1.. = correction
        .functions
        .iter()
        .map(|it| it.reversals)
        .sum::<u64>()
    {
        eprintln!(
            "warning: {reversals} commands are now refused instead of accepted, or the reverse. If they take ids from a counter, all \
             later ids have shifted, and commands that name an id have changed the wrong rows (docs/operating/undo.md)"
        );
    }
}

async fn backup(
    (place, at): (&str, Moment),
    folder: &Path,
    path: &Path,
    output: Output,
) -> anyhow::Result<()> {
    if is_stdout(path) && io::stdout().is_terminal() {
        bail!(Misuse(
            "a backup is not for a terminal: name a file, or use a pipe"
        ));
    }
    let mut file = SecretFile::create(path)?;
    let reached = replay::to_moment(&Place::open(place, false)?, folder, &Job::backup(at)).await?;
    tell(&reached);
    let mut source = std::fs::File::open(folder.join(replay::BACKUP))?;
    let (mut buffer, mut bytes) = (vec![0; 1 << 20], 0);
    while let filled @ 1.. = source.read(&mut buffer)? {
        file.write(&buffer[..filled])?;
        bytes += filled;
    }
    file.publish()?;
    if !is_stdout(path) {
        let mut result = point_json(reached.point());
        result["bytes"] = bytes.into();
        result["digests"] = json!(reached.machines);
        output.print(&result, |_| format!("{bytes} bytes"))?;
    }
    Ok(())
}

async fn verify(
    (place, max_lag): (&Place, Option<Duration>),
    folder: &Path,
    output: Output,
) -> anyhow::Result<()> {
    let catalog = during("listing the archive", place.catalog()).await?;
    let way = catalog.find(Moment::Latest)?;
    let lag = UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .saturating_sub(Duration::from_millis(way.span.last.time_ms));
    if max_lag.is_some_and(|it| lag > it) {
        bail!(
            "the archive ends at {}, {} s ago: check that `rkv archive run` is running",
            way.span.last,
            lag.as_secs()
        );
    }
    let reached = replay::along(
        place,
        &way,
        folder,
        &Job::backup(Moment::Latest),
        |_| Ok(()),
    )
    .await?;
    if let Some((machine, reason)) = reached.halted.first() {
        bail!(
            "the machine {machine} halts in the replay: {reason}. Check that machine with `rkv status`"
        );
    }
    let (point, digests) = (reached.point(), reached.digests);
    let mut result = point_json(point);
    result["compared_digests"] = digests.into();
    output.print(&result, |_| {
        format!("restored {point}; digests that equal the cluster's: {digests}")
    })?;
    let damage = || {
        if let Some(broken) = catalog
            .ways()?
            .iter()
            .find(|it| it.span.end == End::Missing)
        {
            bail!(broken.ending());
        }
        status::missing_parts(place, &catalog)
            .next()
            .map_or(Ok(()), |it| Err(it.into()))
    };
    damage().context("earlier moments cannot all be restored")
}

fn point_json(point: Point) -> serde_json::Value {
    json!({ "index": point.index, "time": rkv_archive::time_text(point.time_ms) })
}

//! Downloads a base and the log after it, and has `rkvd` replay them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use futures::{StreamExt, TryStreamExt, stream};
use rkv_archive::{Base, Moment, Name, PART_BYTES, Place, Point, Segment, Way};
use serde::Deserialize;

use crate::args::Instead;
use crate::common::daemon::{daemon, lines_of};
use crate::common::progress::Step;
use crate::module::component::Component;

/// The file in which `rkvd` leaves the backup.
pub(super) const BACKUP: &str = "backup";

/// The most objects that are read at once, and their most bytes.
const READS: usize = 32;
const READ_BYTES: u64 = 4 * PART_BYTES;

pub(super) struct Job<'a> {
    pub(super) moment: Moment,
    /// Lists the entries from this moment on, instead of writing a backup.
    pub(super) since: Option<Moment>,
    pub(super) instead: Option<&'a Instead>,
}

impl Job<'_> {
    pub(super) fn backup(moment: Moment) -> Self {
        Self {
            moment,
            since: None,
            instead: None,
        }
    }
}

/// The last line of `rkvd replay`.
#[derive(Deserialize)]
#[serde(untagged)]
enum Ending {
    Reached(Reached),
    /// The replay has to begin at or before this entry.
    NeedsBase {
        needs_base: u64,
    },
}

#[derive(Deserialize)]
pub(super) struct Reached {
    index: u64,
    time_ms: u64,
    /// How many digests of the cluster were compared.
    pub(super) digests: u64,
    /// The machines without a state, with the reasons.
    pub(super) halted: Vec<(String, String)>,
    /// The digest of each machine.
    pub(super) machines: BTreeMap<String, String>,
    pub(super) correction: Option<Correction>,
}

#[derive(Deserialize)]
pub(super) struct Correction {
    /// The replaced activations of each machine.
    pub(super) activations: BTreeMap<String, u64>,
    /// An activation of the bad module that is older than the archive.
    pub(super) missed: Option<u64>,
    pub(super) functions: Vec<Function>,
}

#[derive(Deserialize)]
pub(super) struct Function {
    pub(super) machine: String,
    pub(super) function: String,
    pub(super) commands: u64,
    pub(super) differences: u64,
    /// The commands that are accepted in only one of the two pasts.
    pub(super) reversals: u64,
}

impl Reached {
    pub(super) fn point(&self) -> Point {
        let (index, time_ms) = (self.index, self.time_ms);
        Point { index, time_ms }
    }
}

pub(super) async fn to_moment(
    place: &Place,
    folder: &Path,
    job: &Job<'_>,
) -> anyhow::Result<Reached> {
    if let Some(instead) = job.instead {
        fs::copy(
            Component::of(&instead.source)?.path(),
            folder.join("module"),
        )
        .with_context(|| no_room(folder))?;
    }
    let catalog = crate::common::progress::during("listing the archive", place.catalog()).await?;
    along(place, &catalog.find(job.moment)?, folder, job, |_| Ok(())).await
}

/// Calls `listed` with the JSON of each listed entry.
pub(super) async fn along(
    place: &Place,
    way: &Way<'_>,
    folder: &Path,
    job: &Job<'_>,
    mut listed: impl FnMut(&str) -> anyhow::Result<()>,
) -> anyhow::Result<Reached> {
    let mut base = way.base_for(match job.since {
        // A base has the entry at its index already.
        Some(Moment::Index(first)) => Moment::Index(first.saturating_sub(1)),
        since => since.unwrap_or(job.moment),
    });
    loop {
        download(place, way, (base, &way.segments(base, job.moment)), folder).await?;
        let mut last: Option<String> = None;
        let command = command(folder, job, base == way.span.bases[0]);
        lines_of(command, |line| {
            last.replace(line.to_owned())
                .map_or(Ok(()), |it| listed(&it))
        })
        .await?;
        let ending = serde_json::from_str(&last.unwrap_or_default());
        match ending.context("rkvd is of another release than rkv: install both of the same")? {
            Ending::Reached(reached) => return Ok(reached),
            Ending::NeedsBase { needs_base } => {
                let earlier = way.base_for(Moment::Index(needs_base));
                anyhow::ensure!(
                    earlier < base,
                    "the archive has no base before entry {needs_base}"
                );
                base = earlier;
            }
        }
    }
}

fn command(folder: &Path, job: &Job<'_>, is_oldest: bool) -> Command {
    let flag = |name: &str, moment| match moment {
        Moment::Latest => format!("--{name}-index={}", u64::MAX),
        Moment::Index(index) => format!("--{name}-index={index}"),
        Moment::Time(ms) => format!("--{name}-ms={ms}"),
    };
    let mut command = daemon();
    command.arg("replay").arg(flag("until", job.moment));
    command.arg(
        job.since
            .map_or("--backup".to_owned(), |it| flag("list-since", it)),
    );
    command.args(job.instead.map(|it| format!("--instead={}", it.bad)));
    command
        .args(is_oldest.then_some("--is-oldest"))
        .arg("--")
        .arg(folder);
    command
}

async fn download(
    place: &Place,
    way: &Way<'_>,
    (base, segments): (Base, &[Segment]),
    folder: &Path,
) -> anyhow::Result<()> {
    let _step = Step::begin("reading the archive");
    let create = |name| File::create(folder.join(name)).map(BufWriter::new);
    let (mut backup, mut log) = (create("base")?, create("log")?);
    let names = [Name::Base(base)].into_iter().chain(base.parts());
    let names: Vec<Name> = names
        .chain(segments.iter().map(|it| Name::Segment(*it)))
        .collect();
    let (mut count, mut bytes) = (0, 0);
    let groups = names.chunk_by(|name, _| {
        let size = if let Name::Segment(it) = name {
            it.bytes
        } else {
            PART_BYTES
        };
        (count, bytes) = (count + 1, bytes + size);
        let has_room = count < READS && bytes < READ_BYTES;
        if !has_room {
            (count, bytes) = (0, 0);
        }
        has_room
    });
    for group in groups {
        let contents = stream::iter(group)
            .map(|name| place.get(way.origin, *name))
            .buffered(READS);
        for (name, content) in group.iter().zip(contents.try_collect::<Vec<_>>().await?) {
            let written = match name {
                Name::Segment(it) => {
                    let head = [it.end.time_ms, content.len() as u64]
                        .map(u64::to_le_bytes)
                        .concat();
                    log.write_all(&head).and_then(|()| log.write_all(&content))
                }
                _ => backup.write_all(&content),
            };
            written.with_context(|| no_room(folder))?;
        }
    }
    backup
        .flush()
        .and(log.flush())
        .with_context(|| no_room(folder))
}

fn no_room(folder: &Path) -> String {
    format!(
        "cannot write to {} (TMPDIR chooses another folder)",
        folder.display()
    )
}

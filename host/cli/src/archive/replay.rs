//! Has `rkvd` replay a base and the log after it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use rkv_archive::{Error, Moment, Place, Point, Way};
use serde::Deserialize;

use super::download::{Objects, no_room};
use super::status::with_cause;
use crate::args::Instead;
use crate::common::daemon::{daemon, lines_of_fed};
use crate::common::progress::during;
use crate::module::component::Component;

/// The file in which `rkvd` leaves the backup.
pub(super) const BACKUP: &str = "backup";

/// The data that an export reads.
#[derive(Clone, Copy)]
pub(crate) enum Reading<'a> {
    /// The keys of the store with this prefix.
    Keys(&'a str),
    /// The rows of a service.
    Rows {
        machine: &'a str,
        table: Option<&'a str>,
    },
}

/// A command that is to run again.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) machine: &'a str,
    pub(crate) index: u64,
    /// A component that runs the command instead of the recorded module, and the rule that it replaces.
    pub(crate) module: Option<&'a Path>,
    pub(crate) rule: Option<&'a str>,
}

/// The result of a replay.
#[derive(Clone, Copy)]
pub(super) enum Product<'a> {
    /// The file [`BACKUP`].
    Backup,
    /// A line for each entry from this moment on.
    Changes(Moment),
    /// The lines of an export. Only the commands of that machine are replayed.
    Export(Reading<'a>),
    /// One line with the report of a command.
    Call(Call<'a>),
}

pub(super) struct Job<'a> {
    pub(super) moment: Moment,
    pub(super) product: Product<'a>,
    pub(super) instead: Option<&'a Instead>,
}

impl Job<'_> {
    pub(super) fn backup(moment: Moment) -> Self {
        Self {
            moment,
            product: Product::Backup,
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

/// Like [`along`], on the first way to the moment whose objects are whole.
pub(super) async fn to_moment(
    place: &Place,
    folder: &Path,
    job: &Job<'_>,
    mut listed: impl FnMut(&str) -> anyhow::Result<()>,
) -> anyhow::Result<Reached> {
    let instead = job
        .instead
        .map(|instead| Component::of(&instead.source))
        .transpose()?;
    let module = match job.product {
        Product::Call(call) => call.module,
        _ => instead.as_ref().map(Component::path),
    };
    if let Some(module) = module {
        fs::copy(module, folder.join("module")).with_context(|| no_room(folder))?;
    }
    let mut catalog = during("listing the archive", place.catalog()).await?;
    // An earlier base, or the segments of a second archiver, may lead around a damaged object.
    loop {
        let way = catalog.find(job.moment);
        let way = way.map_err(|error| with_cause(error, &place.faults(&catalog)))?;
        let origin = way.origin;
        let error = match along(place, &way, folder, job, &mut listed).await {
            Ok(reached) => return Ok(reached),
            Err(error) => error,
        };
        let Some(Error::Object { name, damage, .. }) = error.downcast_ref() else {
            return Err(error);
        };
        eprintln!("warning: {error}");
        let history = catalog.0.entry(origin).or_default();
        history.exclude(**name, damage.clone());
    }
}

/// Calls `listed` with the JSON of each line of the product.
pub(super) async fn along(
    place: &Place,
    way: &Way<'_>,
    folder: &Path,
    job: &Job<'_>,
    mut listed: impl FnMut(&str) -> anyhow::Result<()>,
) -> anyhow::Result<Reached> {
    let objects = Objects {
        place,
        origin: way.origin,
    };
    let mut base = way.base_for(match job.product {
        // A base has the entry at its index already.
        Product::Changes(Moment::Index(first)) | Product::Call(Call { index: first, .. }) => {
            Moment::Index(first.saturating_sub(1))
        }
        Product::Changes(since) => since,
        Product::Backup | Product::Export(_) => job.moment,
    });
    loop {
        during("reading the base", objects.save_base(base, folder)).await?;
        let segments = way.segments(base, job.moment);
        let feed = async |input| objects.send_log(&segments, input).await;
        let mut last: Option<String> = None;
        let command = command(folder, job, base == way.span.bases[0]);
        lines_of_fed(command, feed, |line| {
            last.replace(line.to_owned())
                .map_or(Ok(()), |earlier| listed(&earlier))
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
    match job.product {
        Product::Backup => command.arg("--backup"),
        Product::Changes(since) => command.arg(flag("list-since", since)),
        Product::Call(call) => command
            .arg(format!("--call={}", call.machine))
            .args(call.rule.map(|rule| format!("--rule={rule}"))),
        Product::Export(Reading::Keys(prefix)) => command.arg(format!("--keys={prefix}")),
        Product::Export(Reading::Rows { machine, table }) => command
            .arg(format!("--rows={machine}"))
            .args(table.map(|table| format!("--table={table}"))),
    };
    command.args(
        job.instead
            .map(|instead| format!("--instead={}", instead.bad)),
    );
    command
        .args(is_oldest.then_some("--is-oldest"))
        .arg("--")
        .arg(folder);
    command
}

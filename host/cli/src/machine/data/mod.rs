//! The commands with which root reads, changes and checks the rows of a service.

mod claims;
mod csv;
mod export;
mod header;
mod ignored;
mod import;
mod lines;
mod remarks;
mod source;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use anyhow::bail;
use rkv_client::operator::{Batch, Selection};
use rkv_client::tables::{Job, Schema};
use rkv_client::{Client, Error};
use serde_json::value::RawValue;

use super::tables::{self, print_json};
use crate::Outcome;
use crate::args::data::{Delete, Put, Rows};
use crate::input::{REQUEST, read};
use crate::output::{Output, shown};
pub(super) use export::run as export;
pub(super) use import::run as import;

/// Rows per request.
const PAGE_ROWS: u64 = 1_000;

/// The codes with which a service reports a missing row, and a row with another tag.
const NOT_FOUND: u32 = 7;
const CHANGED: u32 = 10;

const JOB_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The pages are read one after another, so they are not one consistent snapshot.
pub(super) async fn print_rows(client: &Client, args: &Rows) -> anyhow::Result<()> {
    let mut rows = Selection::of(&args.table).prefix(&args.prefix);
    rows = args.index.iter().fold(rows, |rows, it| rows.index(it));
    rows = args.filters.iter().fold(rows, |rows, it| rows.filter(it));
    if args.tags {
        rows = rows.with_tags();
    }
    if args.count {
        return Ok(writeln!(
            io::stdout(),
            "{}",
            client.count_rows(&rows).await?
        )?);
    }
    let (mut left, mut after) = (args.limit.unwrap_or(u64::MAX), None);
    while left > 0 {
        let page = client
            .select::<Box<RawValue>>(&rows, after.as_deref(), left.min(PAGE_ROWS) as u32)
            .await?;
        page.items
            .iter()
            .try_for_each(|row| print_json(row.get()))?;
        after = page.next;
        left = after.as_ref().map_or(0, |_| left - page.items.len() as u64);
    }
    Ok(())
}

pub(super) async fn put(client: &Client, Put { table, row }: Put) -> anyhow::Result<Outcome> {
    let json = match &*row {
        "-" => read(Path::new("-"), REQUEST)?.into(),
        _ => row.into(),
    };
    outcome(
        client
            .put_rows(&Batch {
                table,
                version: None,
                import: None,
                json,
            })
            .await,
    )
}

pub(super) async fn delete(client: &Client, args: &Delete) -> anyhow::Result<Outcome> {
    outcome(
        client
            .delete_row(&args.table, &args.key, args.tag.as_deref())
            .await,
    )
}

/// Gives a missing row and a changed row their own exit codes.
fn outcome(written: Result<(), Error>) -> anyhow::Result<Outcome> {
    if let Err(Error::Refused { problem, .. }) = &written
        && let Some(failure) = &problem.failure
        && let NOT_FOUND | CHANGED = failure.code
    {
        eprintln!("rkv: {}", shown(failure.message.as_bytes()));
        return Ok(if failure.code == CHANGED {
            Outcome::NotMet
        } else {
            Outcome::Missing
        });
    }
    Ok(written.map(|()| Outcome::Done)?)
}

/// Prints each fault as it is found.
pub(super) async fn verify(
    client: &Client,
    output: Output,
    repair: bool,
) -> anyhow::Result<Outcome> {
    let mut found = find_faults(client, output).await?;
    if repair && !found.indexes.is_empty() {
        for (table, index) in &found.indexes {
            eprintln!(
                "building the index {} again",
                shown(format!("{table}.{index}").as_bytes())
            );
            client.rebuild_index(table, index).await?;
        }
        let is_rebuild = |job: &Job| job.kind == "build";
        wait_for_jobs(client, is_rebuild).await?;
        found = find_faults(client, output).await?;
    }
    let advice = match (found.faults, found.indexes.is_empty()) {
        (0, _) => "",
        (_, true) => ": fix the rows with `rkv machine put` or `rkv machine delete`",
        (_, false) => ": --repair builds the indexes again",
    };
    eprintln!(
        "{} rows checked, {} faults{advice}",
        found.rows, found.faults
    );
    Ok(if found.faults == 0 {
        Outcome::Done
    } else {
        Outcome::NotMet
    })
}

#[derive(Default)]
struct Findings {
    rows: u64,
    faults: u64,
    /// The indexes with faults, each after its table.
    indexes: BTreeSet<(String, String)>,
}

async fn find_faults(client: &Client, output: Output) -> anyhow::Result<Findings> {
    let (schema, mut found): (Schema, _) = (client.schema().await?, Findings::default());
    for (name, table) in &schema.tables {
        for index in [None]
            .into_iter()
            .chain(table.indexes.keys().map(|it| Some(it.as_str())))
        {
            let mut after = None;
            loop {
                let step = client.verify_rows(name, index, after.as_deref()).await?;
                found.rows += if index.is_none() { step.checked } else { 0 };
                found.faults += step.faults.len() as u64;
                for fault in step.faults {
                    output.print(&fault, |it| shown(it.message.as_bytes()))?;
                    found
                        .indexes
                        .extend(fault.index.map(|it| (name.clone(), it)));
                }
                after = step.after;
                if after.is_none() {
                    break;
                }
            }
        }
    }
    for job in &schema.jobs {
        eprintln!("warning: not finished: {}", tables::job(job));
    }
    Ok(found)
}

/// Waits while the service works on the jobs that `is_awaited` selects. Fails if they cannot make progress.
async fn wait_for_jobs(client: &Client, is_awaited: impl Fn(&Job) -> bool) -> anyhow::Result<()> {
    loop {
        let Schema { jobs, .. } = client.schema().await?;
        let Some(job) = jobs
            .iter()
            .find(|it| is_awaited(it) && it.state != "unused")
        else {
            return Ok(());
        };
        if jobs.iter().all(|it| it.state != "running") {
            bail!("{}", tables::job(job));
        }
        tokio::time::sleep(JOB_POLL_INTERVAL).await;
    }
}

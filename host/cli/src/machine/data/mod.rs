//! The commands with which root reads and changes the rows of a service, or the raw pairs of another stored machine.

mod claims;
mod csv;
mod differences;
mod export;
mod header;
mod ignored;
mod import;
pub(super) mod lines;
mod merge;
mod pairs;
mod remarks;
mod repair;
mod row;
mod source;

use std::io::{self, Write};
use std::path::Path;

use rkv_client::operator::{Batch, Selection};
use rkv_client::{Client, Error};
use serde_json::value::RawValue;

use super::tables::print_json;
use crate::Outcome;
use crate::args::data::{Delete, Import, Put, Repair, Rows};
use crate::common::input::{REQUEST, read_text};
use crate::common::output::{Output, say};
pub(crate) use export::print as print_export;
pub(super) use export::run as export;
use row::{CHANGED, NOT_FOUND};

/// Rows per request.
const PAGE_ROWS: u64 = 1_000;

pub(super) async fn import(client: &Client, output: Output, args: &Import) -> anyhow::Result<()> {
    match pairs::active_module(client).await? {
        Some(active) => pairs::import(client, output, &active, args).await,
        None => import::run(client, output, args).await,
    }
}

pub(super) async fn repair(client: &Client, name: &str, args: &Repair) -> anyhow::Result<Outcome> {
    match pairs::active_module(client).await? {
        Some(active) => pairs::repair(client, name, &active, args).await,
        None => repair::run(client, args).await,
    }
}

/// The pages are read one after another, so they are not one consistent snapshot.
pub(super) async fn print_rows(client: &Client, args: &Rows) -> anyhow::Result<()> {
    let mut rows = Selection::of(&args.table).prefix(&args.prefix);
    if let Some(index) = &args.index {
        rows = rows.index(index);
    }
    for condition in &args.filters {
        rows = rows.filter(condition);
    }
    if args.tags {
        rows = rows.with_tags();
    }
    if args.count {
        let count = client.count_rows(&rows).await?;
        return Ok(writeln!(io::stdout(), "{count}")?);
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
        "-" => read_text(Path::new("-"), REQUEST)?.into(),
        _ => row.into(),
    };
    let batch = Batch {
        table,
        version: None,
        import: None,
        json,
    };
    outcome(client.put_rows(&batch).await)
}

pub(super) async fn delete(client: &Client, args: &Delete) -> anyhow::Result<Outcome> {
    let tag = args.tag.as_deref();
    outcome(client.delete_row(&args.table, &args.key, tag).await)
}

/// Gives a missing row and a changed row their own exit codes.
fn outcome(written: Result<(), Error>) -> anyhow::Result<Outcome> {
    if let Err(Error::Refused { problem, .. }) = &written
        && let Some(failure) = &problem.failure
        && let NOT_FOUND | CHANGED = failure.code
    {
        say(&failure.message);
        return Ok(if failure.code == CHANGED {
            Outcome::NotMet
        } else {
            Outcome::Missing
        });
    }
    Ok(written.map(|()| Outcome::Done)?)
}

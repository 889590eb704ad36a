//! Checks a whole export of raw pairs, keeps them in a temporary file, and then writes them.

use std::collections::HashSet;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};

use anyhow::{Context, bail, ensure};
use rkv_client::Client;
use rkv_client::stored::PairEdit;
use rkv_client::switch::Activation;
use serde_json::json;

use super::{Writer, read, warn_if_unfinished};
use crate::Misuse;
use crate::args::data::{Format, Import};
use crate::common::output::{Output, confirm};
use crate::common::progress::during;

/// A pair counts towards the quota with this much more than its key and its value.
const PAIR_BYTES: u64 = 32;

pub(crate) async fn run(
    client: &Client,
    output: Output,
    active: &Activation,
    args: &Import,
) -> anyhow::Result<()> {
    const UNCHANGED: &str = "nothing was imported";
    if args.table.is_some() || args.format == Some(Format::Csv) || !args.ignore.is_empty() {
        bail!(Misuse(
            "the machine has no tables: leave out --table, --format and --ignore"
        ));
    }
    let (mut checked, count, wake_ms) = check(active, args).context(UNCHANGED)?;
    if args.dry_run {
        return Ok(output.print(&json!({ "checked": count }), |_| {
            format!("{count} pairs can be imported")
        })?);
    }
    if args.replace
        && !args.yes
        && !confirm(&format!(
            "Replace all pairs by the {count} pairs of the file?"
        ))?
    {
        bail!("{UNCHANGED}: replacing all pairs needs confirmation (--yes)");
    }
    checked.rewind()?;
    let mut writer = Writer::new(client, args.batch.into()).await?;
    let write = async {
        if args.replace {
            writer.clear().await?;
        }
        for line in BufReader::new(checked).lines() {
            writer.add(serde_json::from_str(&line?)?).await?;
        }
        anyhow::Ok(writer.finish(wake_ms).await?)
    };
    during("importing", write)
        .await
        .map_err(|error| writer.explain(error))?;
    Ok(output.print(&json!({ "imported": count }), |_| {
        format!("{count} pairs imported")
    })?)
}

/// Returns a file with a line for each pair, their number, and the time of the export's timer.
fn check(active: &Activation, args: &Import) -> anyhow::Result<(File, usize, Option<u64>)> {
    let input: Box<dyn Read> = if args.file.as_os_str() == "-" {
        Box::new(io::stdin())
    } else {
        Box::new(
            File::open(&args.file)
                .with_context(|| format!("cannot read {}", args.file.display()))?,
        )
    };
    let mut checked =
        BufWriter::new(tempfile::tempfile().context("cannot create a temporary file: set TMPDIR")?);
    let (hashers, mut keys) = ([RandomState::new(), RandomState::new()], HashSet::new());
    let (quota, mut bytes) = (active.limits.quota_bytes.unwrap_or(u64::MAX), 0);
    let header = read(input, active, |key, value| {
        ensure!(
            keys.insert(hashers.each_ref().map(|hasher| hasher.hash_one(&key))),
            "an earlier line has the same key"
        );
        bytes += (key.len() + value.len()) as u64 + PAIR_BYTES;
        ensure!(
            bytes <= quota,
            "the pairs exceed the quota of {} MiB: raise it with `rkv machine activate NAME ID --quota-mb N`",
            quota >> 20
        );
        serde_json::to_writer(&mut checked, &PairEdit::new(&key, Some(&value)))?;
        Ok(writeln!(checked)?)
    })?;
    warn_if_unfinished(&header);
    Ok((checked.into_inner()?, keys.len(), header.wake_ms))
}

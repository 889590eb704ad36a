//! `rkv machine repair`: a three-way merge of two exports into the present rows.

use std::collections::BTreeMap;

use anyhow::ensure;
use rkv_client::operator::Batch;
use rkv_client::tables::Schema;
use rkv_client::{Client, Error};
use serde_json::Value;

use super::differences::{Difference, Differences};
use super::row::{Fields, look_up};
use crate::Outcome;
use crate::args::data::Repair;
use crate::machine::tables::print_json;

/// A row as the service has it now.
#[derive(Default)]
struct Present {
    row: Option<String>,
    tag: Option<String>,
}

pub(crate) async fn run(client: &Client, args: &Repair) -> anyhow::Result<Outcome> {
    let mut found = Differences::between(&args.wrong, &args.right)?;
    ensure!(
        args.ignore_counters || !found.has_other_counters,
        "the counters of the exports differ. If one is from --instead, its ids have shifted, and commands that name an id have changed \
         the wrong rows: see docs/operating/undo.md. If both are of the real past, pass --ignore-counters"
    );
    let schema: Schema = client.schema().await?;
    for (table, _) in found.rows.keys() {
        ensure!(
            schema.tables.get(table).map(|described| described.version)
                == found.header.version(table),
            "the service has no table `{table:.200}` in the version of the exports: check the machine's name, or export a later moment"
        );
    }
    let mut rows: Vec<_> = std::mem::take(&mut found.rows).into_iter().collect();
    // A row that goes may hold a unique value that another row needs.
    rows.sort_by_key(|(_, difference)| difference.right.is_some());
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for ((table, key), difference) in &rows {
        let present = read(client, table, key).await?;
        let (result, reason) = if is_same(&present.row, &difference.right) {
            ("right already", None)
        } else if !is_same(&present.row, &difference.wrong) {
            ("by hand", Some("it has been changed since".to_owned()))
        } else if args.dry_run {
            ("can be repaired", None)
        } else {
            let version = found.header.version(table);
            match write(client, table, key, version, difference, present.tag).await {
                Err(Error::Refused { problem, .. }) if problem.failure.is_some() => {
                    ("by hand", problem.failure.map(|failure| failure.message))
                }
                written => written.map(|()| ("repaired", None))?,
            }
        };
        *counts.entry(result).or_default() += 1;
        let [wrong, right, now] = [&difference.wrong, &difference.right, &present.row]
            .map(|row| row.as_deref().unwrap_or("null"));
        let table = serde_json::to_string(table)?;
        let reason = reason
            .map(|text| format!(r#","reason":{},"now":{now}"#, Value::from(text)))
            .unwrap_or_default();
        print_json(&format!(
            r#"{{"result":"{result}","table":{table},"wrong":{wrong},"right":{right}{reason}}}"#
        ))?;
    }
    let told: Vec<String> = counts
        .iter()
        .map(|(result, count)| format!(", {result}: {count}"))
        .collect();
    eprintln!("rows that differ: {}{}", rows.len(), told.concat());
    Ok(if counts.contains_key("by hand") {
        Outcome::NotMet
    } else {
        Outcome::Done
    })
}

/// Compares the text of each field, in any order of the fields.
fn is_same(left: &Option<String>, right: &Option<String>) -> bool {
    let [left, right] = [left, right].map(|row| {
        let Fields(fields) = serde_json::from_str(row.as_deref()?).ok()?;
        let texts = fields.into_iter().map(|(name, value)| (name, value.get()));
        Some(Vec::from_iter(texts))
    });
    left == right
}

async fn read(client: &Client, table: &str, key: &str) -> anyhow::Result<Present> {
    let Some(row) = look_up(client, table, key).await? else {
        return Ok(Present::default());
    };
    let Fields(mut fields) = serde_json::from_str(row.get())?;
    let tag = fields
        .remove("$tag")
        .map(|tag| serde_json::from_str(tag.get()))
        .transpose()?;
    Ok(Present {
        row: Some(serde_json::to_string(&fields)?),
        tag,
    })
}

/// The service refuses unless the row still has this tag, or without a tag, unless the row is still missing.
async fn write(
    client: &Client,
    table: &str,
    key: &str,
    version: Option<u32>,
    difference: &Difference,
    tag: Option<String>,
) -> Result<(), Error> {
    let Some(right) = &difference.right else {
        return client.delete_row(table, key, tag.as_deref()).await;
    };
    // A row has at least the fields of its key.
    let json = format!(r#"{{"$tag":{},{}"#, Value::from(tag), &right[1..]);
    let batch = Batch {
        table: table.to_owned(),
        version,
        import: None,
        json: json.into(),
    };
    client.put_rows(&batch).await
}

//! Writes the keys of an import, after checking that the cluster accepts all of them.

use std::collections::HashSet;
use std::ptr;

use anyhow::{Context, anyhow, ensure};
use rkv_client::keys::{Condition, Step, Txn};
use rkv_client::{Client, Error};
use serde_json::json;

use super::{Life, Record};
use crate::Outcome;
use crate::common::output::{Output, applied, say};

pub(super) const UNCHANGED: &str = "nothing was imported";

/// A transaction ends after this many keys, or after [`BATCH_BYTES`].
const BATCH_KEYS: usize = 100;
const BATCH_BYTES: usize = 1 << 20;

pub(super) async fn all(
    client: &Client,
    output: Output,
    records: Vec<Record>,
    is_missing_only: bool,
) -> anyhow::Result<Outcome> {
    // A transaction may write a key only once.
    let mut seen = HashSet::new();
    let (mut last, mut replaced): (Vec<&Record>, Vec<&Record>) = records
        .iter()
        .rev()
        .partition(|record| seen.insert(&record.key));
    last.reverse();
    replaced.reverse();
    let (skipped, kept): (Vec<&Record>, Vec<&Record>) = last
        .into_iter()
        .partition(|pair| pair.life == Life::Unknown);

    rehearse(client, &kept).await.context(UNCHANGED)?;
    let (mut written, mut spared) = (0, Vec::new());
    for batch in batches(&kept) {
        let existing = write(client, batch, is_missing_only)
            .await
            .with_context(|| {
                let (first, count) = (batch[0], batch.len());
                format!("after {written} keys, at the {count} that begin with {first}")
            })?;
        written += batch.len() - existing.len();
        spared.extend(existing);
    }

    tell("keys that exist, and keep their values", &spared);
    tell("keys that a later line replaces", &replaced);
    tell(
        "keys that were skipped, since the time of their lease is unknown",
        &skipped,
    );
    let flagged: Vec<&Record> = kept.iter().copied().filter(|pair| pair.has_flags).collect();
    tell("keys that were written without Consul's flags", &flagged);
    let mut result = json!({ "keys": written });
    if !skipped.is_empty() {
        result["skipped"] = skipped.len().into();
    }
    if is_missing_only {
        result["existing"] = spared.len().into();
    }
    output.print(&result, |_| format!("{written} keys"))?;
    ensure!(
        skipped.is_empty(),
        "{} keys were skipped. To import such a key, give its line a `ttl`, or remove its `lease` to make it permanent",
        skipped.len()
    );
    Ok(Outcome::Done)
}

/// Returns the keys that were not written, because they exist.
async fn write<'a>(
    client: &Client,
    batch: &[&'a Record],
    is_missing_only: bool,
) -> anyhow::Result<Vec<&'a Record>> {
    let txn = |conditions, records: &[&Record]| Txn {
        conditions,
        then: records
            .iter()
            .map(|record| put(record, &record.value))
            .collect(),
        ..Txn::default()
    };
    if !is_missing_only {
        applied(client.txn(&txn(Vec::new(), batch)).await)?;
        return Ok(Vec::new());
    }
    let txns: Vec<Txn> = batch
        .iter()
        .map(|pair| txn(vec![Condition::exists(&pair.key, false)], &[pair]))
        .collect();
    let Some(were_missing) = applied(client.txn_each(&txns).await)? else {
        eprintln!(
            "rkv: the answer for {} keys was lost, so those of them that existed are counted as written",
            batch.len()
        );
        return Ok(Vec::new());
    };
    let spared = batch.iter().zip(were_missing);
    Ok(spared
        .filter_map(|(record, was_missing)| (!was_missing).then_some(*record))
        .collect())
}

fn tell(what: &str, records: &[&Record]) {
    if let Some(first) = records.first() {
        say(&format!("{what}: {}, first {first}", records.len()));
    }
}

fn put(record: &Record, value: &[u8]) -> Step {
    match record.life {
        Life::For(ttl) => Step::put_for(&record.key, value, ttl),
        Life::Permanent | Life::Unknown => Step::put(&record.key, value),
    }
}

fn batches<'a>(records: &'a [&'a Record]) -> impl Iterator<Item = &'a [&'a Record]> {
    let (mut keys, mut bytes) = (0, 0);
    records.chunk_by(move |record, _| {
        keys += 1;
        bytes += record.key.len() + record.value.len();
        let has_room = keys < BATCH_KEYS && bytes < BATCH_BYTES;
        if !has_room {
            (keys, bytes) = (0, 0);
        }
        has_room
    })
}

/// Fails if a key exceeds the user's rights or the node's limits. Writes nothing: a node also validates the branch of a
/// transaction that is not taken. Only the longest value needs to be sent.
async fn rehearse(client: &Client, records: &[&Record]) -> anyhow::Result<()> {
    let longest = records.iter().rev().max_by_key(|record| record.value.len());
    let step = |record: &&Record| {
        let is_longest = longest.is_some_and(|longest| ptr::eq(*longest, *record));
        put(record, if is_longest { &record.value } else { &[] })
    };
    let ask = async |records: &[&Record]| {
        let txn = Txn {
            otherwise: records.iter().map(step).collect(),
            ..Txn::default()
        };
        applied(client.txn(&txn).await)
    };
    let is_about_a_key = |error: &Error| matches!(error, Error::Refused { problem, .. } if [403, 413].contains(&problem.status));
    for batch in records.chunks(BATCH_KEYS) {
        match ask(batch).await {
            Ok(_) => {}
            Err(error) if is_about_a_key(&error) => {
                for record in batch {
                    if let Err(error) = ask(&[record]).await
                        && is_about_a_key(&error)
                    {
                        return Err(error).context(record.to_string());
                    }
                }
                return Err(error.into());
            }
            // This transaction writes nothing, so an unknown outcome only means that the node is unavailable.
            Err(Error::Unknown { node, reason }) => {
                return Err(anyhow!("{node} did not answer: {reason}"));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

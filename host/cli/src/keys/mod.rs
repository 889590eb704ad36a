//! Keys and values.

pub(crate) mod bench;
pub(crate) mod browse;
pub(crate) mod lease;
pub(crate) mod sizes;
pub(crate) mod transfer;

use std::collections::BTreeSet;
use std::io::{self, IsTerminal, Write};
use std::path::Path;

use anyhow::{Context, bail};
use rkv_client::keys::{Condition, Step, Txn};
use rkv_client::watch::{Change, News};
use rkv_client::{Client, KeyValue};
use serde_json::json;

use crate::Outcome;
use crate::args::Put;
use crate::common::input::{self, REQUEST};
use crate::common::output::{Output, applied, confirm, shown};
use browse::{item, line};

/// Keys deleted per transaction.
const BATCH: usize = 100;

pub(crate) async fn get(client: &Client, output: Output, key: &str) -> anyhow::Result<Outcome> {
    let Some(kv) = client.get(key).await? else {
        if output.json {
            output.print(&json!(null), ToString::to_string)?;
        } else {
            eprintln!("rkv: there is no key {}", shown(key.as_bytes()));
        }
        return Ok(Outcome::Missing);
    };
    if output.json {
        output.print(&kv, |_| String::new())?;
        return Ok(Outcome::Done);
    }
    let mut stdout = io::stdout().lock();
    if stdout.is_terminal() {
        writeln!(stdout, "{}", shown(&kv.value))?;
    } else {
        // Write the exact bytes, so that a stored file keeps its checksum.
        stdout.write_all(&kv.value)?;
    }
    stdout.flush()?;
    Ok(Outcome::Done)
}

pub(crate) async fn put(client: &Client, output: Output, put: Put) -> anyhow::Result<Outcome> {
    let value = match (put.value.as_deref(), &put.file) {
        (_, Some(file)) => input::read(file, REQUEST)?,
        (None | Some("-"), None) => input::read(Path::new("-"), REQUEST)?,
        (Some(value), None) => value.as_bytes().to_vec(),
    };
    let condition = match put.if_revision {
        Some(revision) => Some(Condition::revision(&put.key, revision)),
        None if put.if_absent => Some(Condition::exists(&put.key, false)),
        None => None,
    };
    let step = match (put.ttl, put.lease) {
        (Some(ttl), _) => Step::put_for(&put.key, value, ttl),
        (None, Some(lease)) => Step::put_with(&put.key, value, lease),
        (None, None) if put.keep_lease => Step::put_keeping_lease(&put.key, value),
        (None, None) => Step::put(&put.key, value),
    };
    let txn = Txn {
        conditions: condition.into_iter().collect(),
        then: vec![step],
        otherwise: Vec::new(),
    };
    let done = match client.txn(&txn).await {
        Err(error) if error.is_applied() && !txn.conditions.is_empty() => {
            return Err(error).context("whether the condition held is unknown");
        }
        done => output.response(done)?,
    };
    let Some(done) = done else {
        return Ok(Outcome::Done);
    };
    let result = json!({ "written": done.succeeded, "revision": done.revision });
    if !done.succeeded {
        if output.json {
            output.print(&result, ToString::to_string)?;
        } else {
            eprintln!("rkv: the condition does not hold, nothing was written");
        }
        return Ok(Outcome::NotMet);
    }
    output.print(&result, |_| done.revision.to_string())?;
    Ok(Outcome::Done)
}

pub(crate) async fn delete(
    client: &Client,
    output: Output,
    keys: Vec<String>,
    prefix: Option<String>,
    yes: bool,
) -> anyhow::Result<Outcome> {
    let mut deleted = 0;
    if let Some(prefix) = prefix {
        // List only the keys, because the values may not fit into memory.
        let (mut listing, mut found) = (client.listing(&prefix).await?, Vec::new());
        while let Some(kv) = listing.next().await? {
            found.push(kv.key);
        }
        let question = format!("Delete {} keys?", found.len());
        if !yes && !found.is_empty() && !confirm(&question)? {
            bail!(
                "nothing was deleted, because the deletion was not confirmed: --yes deletes without asking"
            );
        }
        for batch in found.chunks(BATCH) {
            let then = batch.iter().map(Step::delete).collect();
            let txn = Txn {
                then,
                ..Txn::default()
            };
            deleted += match applied(client.txn(&txn).await)? {
                Some(done) => done.results.iter().map(|result| result.deleted).sum(),
                // The response is lost. All keys of the batch existed a moment ago, so count them all.
                None => i64::try_from(batch.len())?,
            };
        }
    }
    let is_one = keys.len() == 1;
    for key in keys {
        // If the response is lost, the key is deleted anyway.
        let existed = applied(client.delete(&key).await)?.unwrap_or(true);
        deleted += i64::from(existed);
        if is_one && !existed {
            output.print(&json!({ "deleted": 0 }), |_| "0".to_owned())?;
            return Ok(Outcome::Missing);
        }
    }
    output.print(&json!({ "deleted": deleted }), |_| deleted.to_string())?;
    Ok(Outcome::Done)
}

pub(crate) async fn compact(
    client: &Client,
    output: Output,
    revision: Option<i64>,
) -> anyhow::Result<Outcome> {
    let oldest = client.compact(revision).await?;
    output.print(&json!({ "oldest_revision": oldest }), |_| {
        oldest.to_string()
    })?;
    // The note is optional, so an error here must not fail the command.
    if client
        .overview()
        .await
        .is_ok_and(|overview| overview.previous.is_some())
    {
        eprintln!(
            "note: the state from before the last activation is kept for a rollback, with its values. If the disk is \
             short, `rkv machine drop-previous main` frees it"
        );
    }
    Ok(Outcome::Done)
}

pub(crate) async fn add(
    client: &Client,
    output: Output,
    key: &str,
    by: i64,
) -> anyhow::Result<Outcome> {
    if let Some(sum) = output.response(client.add(key, by).await)? {
        output.print(&json!({ "value": sum }), |_| sum.to_string())?;
    }
    Ok(Outcome::Done)
}

pub(crate) async fn watch(
    client: &Client,
    output: Output,
    prefix: &str,
    values: bool,
) -> anyhow::Result<Outcome> {
    let mut watch = if values {
        client.watch(prefix)
    } else {
        client.watch_names(prefix)
    };
    let put = |kv: KeyValue| {
        output.print(&json!({ "type": "put", "item": item(&kv, values) }), |_| {
            format!("put\t{}", line(&kv, values))
        })
    };
    let delete = |key: &[u8]| {
        let key = shown(key);
        output.print(&json!({ "type": "delete", "key": key }), |_| {
            format!("delete\t{key}")
        })
    };
    // The keys that the reader has, and those of them that a new listing has not confirmed yet.
    let (mut known, mut unconfirmed) = (BTreeSet::new(), BTreeSet::new());
    loop {
        match watch.next().await? {
            News::Begin => unconfirmed.append(&mut known),
            News::Complete => {
                for key in std::mem::take(&mut unconfirmed) {
                    delete(Vec::as_slice(&key))?;
                }
            }
            News::Present(kv) => {
                unconfirmed.remove(&kv.key);
                known.insert(kv.key.clone());
                put(kv)?;
            }
            News::Changed(changes) => {
                for change in changes {
                    match change {
                        Change::Put(kv) => {
                            known.insert(kv.key.clone());
                            put(kv)?;
                        }
                        Change::Delete(key) => {
                            known.remove(&key);
                            delete(&key)?;
                        }
                    }
                }
            }
        }
    }
}

pub(crate) async fn txn(client: &Client, output: Output, file: &Path) -> anyhow::Result<Outcome> {
    let answer = client
        .api("POST", "/txn", input::read_text(file, REQUEST)?)
        .await?;
    let answer: serde_json::Value = serde_json::from_slice(&answer.body)?;
    output.print(&answer, ToString::to_string)?;
    match answer["succeeded"].as_bool() {
        Some(false) => Ok(Outcome::NotMet),
        _ => Ok(Outcome::Done),
    }
}

//! A three-way merge of two exports of raw pairs into the present pairs.
//!
//! The host does not know which pairs belong together, so by default it repairs all of them or none.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use anyhow::{Context, ensure};
use rkv_api::machines::pairs::PairsHeader;
use rkv_api::text::{Key, Value};
use rkv_client::Client;
use rkv_client::stored::PairEdit;
use rkv_client::switch::Activation;
use serde_json::json;

use super::{Writer, read, warn_if_unfinished};
use crate::Outcome;
use crate::args::data::Repair;
use crate::machine::tables::print_json;

/// The differing pairs are kept in memory.
const MAX_BYTES: usize = 1 << 30;

const PAIRS_PER_REQUEST: usize = 10_000;

/// The values of one key. `None` where the key is missing.
#[derive(Default)]
struct Versions {
    wrong: Option<Vec<u8>>,
    right: Option<Vec<u8>>,
    now: Option<Vec<u8>>,
}

impl Versions {
    fn has_changed(&self) -> bool {
        self.now != self.wrong && self.now != self.right
    }
}

type Differences = BTreeMap<Vec<u8>, Versions>;

fn read_file(
    path: &Path,
    active: &Activation,
    take: impl FnMut(Vec<u8>, Vec<u8>) -> anyhow::Result<()>,
) -> anyhow::Result<PairsHeader> {
    let opened = || {
        let file = File::open(path)?;
        ensure!(
            file.metadata()?.is_file(),
            "it may be read twice, so save the export in a file"
        );
        read(file, active, take)
    };
    opened().with_context(|| format!("cannot use {}", path.display()))
}

/// The pairs that differ, and the time of the right export's timer if that differs too.
fn differences(active: &Activation, args: &Repair) -> anyhow::Result<(Differences, Option<u64>)> {
    let hashers = [RandomState::new(), RandomState::new()];
    let hash = |bytes: &[u8]| hashers.each_ref().map(|hasher| hasher.hash_one(bytes));
    // By the hash of each key: the hashes of its wrong and its right value.
    let mut values = HashMap::<_, [Option<_>; 2]>::new();
    let paths = [&args.wrong, &args.right];
    let mut timers = [None; 2];
    for (side, path) in paths.iter().enumerate() {
        let header = read_file(path, active, |key, value| {
            ensure!(
                values.entry(hash(&key)).or_default()[side]
                    .replace(hash(&value))
                    .is_none(),
                "an earlier line has the same key"
            );
            Ok(())
        })?;
        warn_if_unfinished(&header);
        timers[side] = header.wake_ms;
    }
    values.retain(|_, [wrong, right]| wrong != right);
    let (mut found, mut bytes) = (Differences::new(), 0);
    for (side, path) in paths.iter().enumerate() {
        read_file(path, active, |key, value| {
            if values.contains_key(&hash(&key)) {
                bytes += key.len() + value.len();
                ensure!(
                    bytes < MAX_BYTES,
                    "more than 1 GiB of pairs differ: use `rkv machine import --replace`"
                );
                let versions = found.entry(key).or_default();
                *[&mut versions.wrong, &mut versions.right][side] = Some(value);
            }
            Ok(())
        })?;
    }
    Ok((found, timers[1].filter(|_| timers[0] != timers[1])))
}

pub(crate) async fn run(
    client: &Client,
    name: &str,
    active: &Activation,
    args: &Repair,
) -> anyhow::Result<Outcome> {
    let (mut found, wake_ms) = differences(active, args)?;
    for (key, versions) in &mut found {
        let (first, _) = client.pairs(name, key, None, 1).await?;
        versions.now = first
            .into_iter()
            .find(|pair| pair.key == *key)
            .map(|pair| pair.value);
    }
    let changed = found
        .values()
        .filter(|versions| versions.has_changed())
        .count();
    let writes = !args.dry_run && (changed == 0 || args.partial);
    if writes {
        let mut writer = Writer::new(client, PAIRS_PER_REQUEST).await?;
        write(&mut writer, &found, wake_ms)
            .await
            .map_err(|error| writer.explain(error))?;
    }
    let mut counts = BTreeMap::<&str, u64>::new();
    for (key, versions) in &found {
        let result = match versions {
            _ if versions.now == versions.right => "right already",
            _ if versions.has_changed() => "by hand",
            _ if writes => "repaired",
            _ => "can be repaired",
        };
        *counts.entry(result).or_default() += 1;
        let shown = |value: &Option<Vec<u8>>| value.as_deref().map(Value::printable);
        let mut line = json!(Key::printable(key));
        (line["result"], line["wrong"], line["right"]) = (
            json!(result),
            json!(shown(&versions.wrong)),
            json!(shown(&versions.right)),
        );
        if versions.has_changed() {
            line["now"] = json!(shown(&versions.now));
        }
        print_json(&line.to_string())?;
    }
    let told: Vec<String> = counts
        .iter()
        .map(|(result, count)| format!(", {result}: {count}"))
        .collect();
    eprintln!("pairs that differ: {}{}", found.len(), told.concat());
    if changed > 0 && !writes && !args.dry_run {
        eprintln!(
            "nothing was written, because pairs that have been changed since may belong together with the others. Put the value of `now` into \
             the wrong export and the value that you want into the right one, or pass --partial"
        );
    }
    Ok(if changed > 0 {
        Outcome::NotMet
    } else {
        Outcome::Done
    })
}

async fn write(
    writer: &mut Writer<'_>,
    found: &Differences,
    wake_ms: Option<u64>,
) -> anyhow::Result<()> {
    for (key, versions) in found
        .iter()
        .filter(|(_, versions)| versions.now == versions.wrong)
    {
        let expect = Some(
            versions
                .wrong
                .as_deref()
                .map(Value::printable)
                .unwrap_or_default(),
        );
        writer
            .add(PairEdit {
                expect,
                ..PairEdit::new(key, versions.right.as_deref())
            })
            .await?;
    }
    // A repetition must not run the module's timer again.
    let has_written = writer.is_held || !writer.pairs.is_empty();
    Ok(writer.finish(wake_ms.filter(|_| has_written)).await?)
}

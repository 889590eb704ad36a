//! Measures memory, disk space and restart time with many keys.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::snapshot::{Pace, due_after, measure_snapshot};
use crate::cli::ScaleArgs;
use crate::cluster::{Cluster, Launch};
use crate::node::Node;
use crate::store;
use crate::table::{Table, mebibytes, millis, seconds, verdict};
use crate::usage;

/// Size of a key and its value in bytes.
const RECORD: u64 = 116;
/// The highest accepted memory use per key, in bytes.
const MAX_MEMORY_PER_KEY: f64 = 320.0;
/// The highest accepted restart time with a million keys.
const MAX_RESTART: Duration = Duration::from_secs(2);
/// Duration of writes before the snapshot starts.
const BEFORE_SNAPSHOT: Duration = Duration::from_secs(5);
const RESTART_TIMEOUT: Duration = Duration::from_secs(600);

/// Fills a node, restarts it, and adds another one.
pub(crate) async fn scale(launch: &Launch, args: ScaleArgs) -> Result<Table> {
    let batches = args.keys.div_ceil(store::BATCH);
    let pace = Pace::Steady;
    let threshold = batches + pace.entries(BEFORE_SNAPSHOT);
    let mut cluster = Cluster::start(launch, 1, &due_after(threshold)).await?;
    let node = &cluster.nodes()[0];
    let empty = usage::resident(&[pid(node)?])?;
    let before = usage::written(node.data_dir())?;
    let begin = Instant::now();
    store::load(node, args.keys, &store::value(0)).await?;
    let loading = begin.elapsed();
    let impact = measure_snapshot(node, threshold, pace).await?;
    let snapshot = size_of(&node.data_dir().join("snapshots"))?;
    let memory = usage::resident(&[pid(node)?])?.saturating_sub(empty);
    let written = usage::written(node.data_dir())?.zip(before);
    let log = size_of(&node.data_dir().join("log.wal"))?;
    let data = size_of(node.data_dir())?;

    let restart = cluster.node_mut(0).time_restart(RESTART_TIMEOUT).await?;

    let begin = Instant::now();
    cluster.grow(launch, &[], RESTART_TIMEOUT).await?;
    cluster.wait_until_applied().await?;
    let join = begin.elapsed();

    let keys = args.keys as f64;
    let user = (args.keys * RECORD) as f64;
    let mut table = Table::new(
        format!(
            "scale: one node, {} keys of 16 bytes with values of 100",
            args.keys
        ),
        &["", "", ""],
    );
    let per_key = memory as f64 / keys;
    let memory_verdict = verdict(
        &format!("<= {MAX_MEMORY_PER_KEY:.0}"),
        per_key <= MAX_MEMORY_PER_KEY,
    );
    table.row(&[
        "memory per key",
        &format!("{per_key:.0} bytes"),
        &memory_verdict,
    ]);
    let rate = keys / loading.as_secs_f64();
    table.row(&[
        "load, 100 keys a batch",
        &seconds(loading),
        &format!("{rate:.0} keys/s"),
    ]);
    let [longest, before] = impact.longest();
    table.row(&[
        "snapshot",
        &seconds(impact.duration()),
        &mebibytes(snapshot),
    ]);
    table.row(&[
        "longest pause of a writer during it",
        &millis(longest),
        &format!("{} before", millis(before)),
    ]);
    if let Some((after, before)) = written {
        let factor = format!("{:.2} per user byte", (after - before) as f64 / user);
        table.row(&["written to the disk", &mebibytes(after - before), &factor]);
    }
    table.row(&["log afterwards", &mebibytes(log)]);
    let factor = format!("{:.2} per user byte", data as f64 / user);
    table.row(&["data directory afterwards", &mebibytes(data), &factor]);
    let verdict = if args.keys == 1_000_000 {
        verdict(
            &format!("< {} s", MAX_RESTART.as_secs()),
            restart < MAX_RESTART,
        )
    } else {
        String::new()
    };
    table.row(&["kill -9, restart, serves", &seconds(restart), &verdict]);
    table.row(&["another node joins, has all", &seconds(join)]);
    Ok(table)
}

fn pid(node: &Node) -> Result<u32> {
    node.pid().context("the node has ended")
}

/// Disk space of a file or folder, in bytes.
fn size_of(path: &Path) -> Result<u64> {
    use std::os::unix::fs::MetadataExt;

    let found = fs::symlink_metadata(path)?;
    if !found.is_dir() {
        // stat(2) always counts units of 512 bytes.
        return Ok(found.blocks() * 512);
    }
    let mut sum = 0;
    for entry in fs::read_dir(path)? {
        sum += size_of(&entry?.path())?;
    }
    Ok(sum)
}

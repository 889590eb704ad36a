//! Measures writes and restarts with states of different sizes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::task::JoinSet;

use crate::cli::ProportionArgs;
use crate::client::Connection;
use crate::cluster::{Cluster, Launch};
use crate::node::Node;
use crate::samples::Samples;
use crate::store;
use crate::table::{Table, mebibytes, millis, seconds};
use crate::usage;

const WRITERS: u64 = 64;
/// Interval of checks for a new snapshot. Writing one takes longer.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const RESTART_TIMEOUT: Duration = Duration::from_secs(600);

/// For each size, fills a node, overwrites random keys and restarts the node.
pub(crate) async fn proportion(launch: &Launch, args: &ProportionArgs) -> Result<Table> {
    let mut table = Table::new(
        format!(
            "proportion: one node, {WRITERS} writers of random keys for {} s, keys of 16 bytes with values of 100",
            args.each
        ),
        &[
            "keys",
            "writes/s",
            "p50",
            "p99",
            "longest",
            "snapshots",
            "bytes/write (process)",
            "bytes/write (disk)",
            "memory",
            "data",
            "file",
            "restart",
        ],
    );
    for &keys in &args.keys {
        let row = measure(launch, keys, Duration::from_secs(args.each)).await?;
        // The next size can take minutes, and fail.
        eprintln!("{}", row.join("  "));
        table.row(&row);
    }
    Ok(table)
}

async fn measure(launch: &Launch, keys: u64, duration: Duration) -> Result<[String; 12]> {
    let mut cluster = Cluster::start(launch, 1, &[]).await?;
    let node = &cluster.nodes()[0];
    store::load(node, keys, &store::value(0)).await?;

    let pid = node.pid().context("the node has ended")?;
    let (own, disk) = (
        usage::written_by(pid)?,
        usage::written(launch.dir.as_path())?,
    );
    let begin = Instant::now();
    let (writes, snapshots) = write_for(node, keys, duration).await?;
    let took = begin.elapsed();
    let own = usage::written_by(pid)? - own;
    let disk = usage::written(launch.dir.as_path())?
        .zip(disk)
        .map(|(after, before)| after - before);

    let (memory, map) = (usage::resident(&[pid])?, node.stats().await?.fsm.map);
    let restart = cluster.node_mut(0).time_restart(RESTART_TIMEOUT).await?;

    let count = writes.len() as f64;
    let [p50, p99, longest] = [50, 99, 100].map(|percent| millis(writes.percentile(percent)));
    let per_write = |bytes: u64| format!("{:.0}", bytes as f64 / count);
    Ok([
        keys.to_string(),
        format!("{:.0}", count / took.as_secs_f64()),
        p50,
        p99,
        longest,
        snapshots.to_string(),
        per_write(own),
        disk.map(per_write).unwrap_or_default(),
        mebibytes(memory),
        mebibytes(map.used_bytes),
        mebibytes(map.file_bytes),
        seconds(restart),
    ])
}

/// Returns the latency of each write and the number of new snapshots.
async fn write_for(node: &Node, keys: u64, duration: Duration) -> Result<(Samples, u64)> {
    let deadline = Instant::now() + duration;
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        writers.spawn(overwrite(node.connect()?, writer, keys, deadline));
    }
    let (mut snapshots, mut newest) = (0, node.stats().await?.snapshot_index);
    while Instant::now() < deadline {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let found = node.stats().await?.snapshot_index;
        snapshots += u64::from(found != newest);
        newest = found;
    }
    let mut writes = Samples::default();
    while let Some(writer) = writers.join_next().await {
        writes.append(writer??);
    }
    Ok((writes, snapshots))
}

async fn overwrite(
    mut connection: Connection,
    writer: u64,
    keys: u64,
    deadline: Instant,
) -> Result<Samples> {
    let mut writes = Samples::default();
    for count in 1.. {
        let start = Instant::now();
        if start >= deadline {
            break;
        }
        let path = format!("/keys/{}", store::key(random_key(writer, count) % keys));
        let value = store::value(count);
        let response = connection.post(&path, value.as_bytes()).await?;
        response.success()?;
        writes.push(start.elapsed());
    }
    Ok(writes)
}

/// Repeatable random numbers, from the finalizer of splitmix64.
fn random_key(writer: u64, count: u64) -> u64 {
    let mut mixed = (writer << 48 | count).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn writers_spread_over_all_keys() {
        let drawn = (0..WRITERS).flat_map(|writer| (1..100).map(move |count| (writer, count)));
        let keys: BTreeSet<u64> = drawn
            .map(|(writer, count)| random_key(writer, count) % 100)
            .collect();
        assert_eq!(keys.len(), 100);
    }
}

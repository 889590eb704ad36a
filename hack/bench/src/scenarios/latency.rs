//! Compares a PUT of one client with a write and fdatasync on the same disk.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::blocks::{Blocks, time_for};
use crate::cluster::{Cluster, Launch};
use crate::load;
use crate::samples::Samples;
use crate::table::{Table, verdict};

/// The measurement alternates between disk and node this often, so that disturbances affect both
/// equally.
const BLOCKS: u32 = 10;
/// The smallest possible durable write is one page.
const PAGE: [u8; 4096] = [0xa5; 4096];
/// Size of the file that is overwritten, in pages.
const OVERWRITTEN_PAGES: u64 = 1024;
/// Number of PUTs for warm-up.
const WARM_UP: u64 = 200;
/// The highest accepted ratio of a PUT to an append.
const MAX_RATIO: f64 = 1.4;

/// Measures each of the three operations for a third of `duration`.
pub(crate) async fn latency(launch: &Launch, duration: Duration) -> Result<Table> {
    let dir = launch.temp_dir()?;
    let growing = File::create(dir.path().join("growing"))?;
    let allocated = File::create(dir.path().join("allocated"))?;
    for page in 0..OVERWRITTEN_PAGES {
        allocated.write_all_at(&PAGE, page * PAGE.len() as u64)?;
    }
    allocated.sync_all()?;
    let cluster = Cluster::start(launch, 1, &[]).await?;
    let mut connection = cluster.nodes()[0].connect()?;
    for count in 0..WARM_UP {
        load::put(&mut connection, 0, count).await?;
    }

    let block = duration / (3 * BLOCKS);
    let mut appends = 0..;
    let mut overwrites = (0..OVERWRITTEN_PAGES).cycle();
    let [mut append, mut overwrite, mut node] = <[Blocks; 3]>::default();
    for _ in 0..BLOCKS {
        append.push(&write_for(block, &growing, &mut appends)?);
        overwrite.push(&write_for(block, &allocated, &mut overwrites)?);
        node.push(
            &time_for(block, async |count| {
                load::put(&mut connection, 0, count).await.map(drop)
            })
            .await?,
        );
    }

    let mut table = Table::new(
        format!(
            "latency: one node, one client, values of {} bytes",
            load::VALUE.len()
        ),
        &["", "p50", "p99", "operations"],
    );
    table.row(&append.cells("bare 4 KiB append + fdatasync"));
    table.row(&overwrite.cells("bare 4 KiB overwrite + fdatasync"));
    table.row(&node.cells("acknowledged PUT"));
    let two_decimals = |ratio: f64| format!("{ratio:.2}");
    let [p50, p99] = node.ratios(&append);
    let verdict = verdict(&format!("p50 <= {MAX_RATIO}"), p50 <= MAX_RATIO);
    let [p50, p99] = [p50, p99].map(two_decimals);
    table.row(&["ratio to the append", &p50, &p99, &verdict]);
    let [p50, p99] = node.ratios(&overwrite).map(two_decimals);
    table.row(&["ratio to the overwrite", &p50, &p99]);
    Ok(table)
}

/// Writes and syncs one page after the other. A write after the end of the file also has to store
/// the new file length.
fn write_for(
    duration: Duration,
    file: &File,
    pages: &mut impl Iterator<Item = u64>,
) -> Result<Samples> {
    let begun = Instant::now();
    let mut samples = Samples::default();
    while begun.elapsed() < duration
        && let Some(page) = pages.next()
    {
        let start = Instant::now();
        file.write_all_at(&PAGE, page * PAGE.len() as u64)?;
        file.sync_data()?;
        samples.push(start.elapsed());
    }
    Ok(samples)
}

//! Measures what it costs to keep a state: after a rollback of a large store, and after the reset and the removal of a large
//! neighbour.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::json;

use super::modules;
use super::steps::Steps;
use super::writers::Writers;
use crate::cli::KeptArgs;
use crate::cluster::{Cluster, Launch};
use crate::node::Node;
use crate::table::{Table, millis, verdict};
use crate::{store, usage};

const MAX_PAUSE: Duration = Duration::from_millis(100);
const MAX_WRITTEN_BYTES: u64 = 10_000_000;
const VALUE_BYTES: u64 = 3_000;

/// The writes between an activation and its rollback.
const SMALL_WRITES: u64 = 250;

/// The time for the flushes and the snapshot that follow a switch.
const SETTLE: Duration = Duration::from_secs(5);

pub(crate) async fn kept(launch: &Launch, args: KeptArgs) -> Result<Table> {
    let cluster = Cluster::start(launch, 1, &[]).await?;
    let node = cluster.leader_node().await?;
    let keys = args.megabytes * 1_000_000 / VALUE_BYTES;
    store::load(node, keys, &"x".repeat(VALUE_BYTES as usize)).await?;
    let mut headers = Steps::HEADERS.to_vec();
    headers.extend(["", "written"]);
    let title = format!(
        "kept: 1 node, a store of {} MB, a neighbour of half that",
        args.megabytes
    );
    let mut table = Table::new(title, &headers);

    let store = modules::build("rkv-kv-stored", &launch.target)?;
    for (round, request) in (0..).zip(["rollback", "rollback?state=previous"]) {
        let module = modules::upload(node, &modules::variant(&store, round)).await?;
        modules::switch(node, &format!("/fsm/activate?module={module}")).await?;
        let mut connection = node.connect()?;
        for number in 0..SMALL_WRITES {
            connection
                .put(&format!("/keys/small-{number}"), request.as_bytes())
                .await?
                .success()?;
        }
        let (took, written) =
            written_by(node, modules::switch(node, &format!("/fsm/{request}"))).await?;
        let mut cells = vec![request.to_owned(), millis(took)];
        cells.resize(headers.len() - 1, String::new());
        cells.push(verdict(
            &format!("{} kB < 10 MB", written / 1_000),
            written < MAX_WRITTEN_BYTES,
        ));
        table.row(&cells);
    }

    let rows = modules::build("rkv-rows-stored", &launch.target)?;
    let rows = modules::upload(node, &rows).await?;
    let add = format!("/machines/large?module={rows}&check=false");
    node.connect()?.put(&add, b"").await?.success()?;
    store::load(node, 1_000, &store::value(0)).await?;
    let mut writers = Writers::connect(node, 4, 1_000).await?;
    for name in ["reset", "remove"] {
        fill(node, keys / 2).await?;
        let mut steps = Steps::default();
        let work = async {
            let mut connection = node.connect()?;
            let started = Instant::now();
            let response = if name == "reset" {
                connection
                    .post(
                        &format!("/machines/large/activate?module={rows}&state=reset"),
                        b"",
                    )
                    .await?
            } else {
                connection.delete("/machines/large").await?
            };
            response.success().map(|_| (started.elapsed(), ()))
        };
        let ((), written) = written_by(node, steps.step(&cluster, &mut writers, work)).await?;
        let mut cells = steps.cells_with_verdict(name, MAX_PAUSE);
        cells.push(format!("{} kB, with the writers' data", written / 1_000));
        table.row(&cells);
    }
    Ok(table)
}

async fn fill(node: &Node, rows: u64) -> Result<()> {
    let command = json!({ "add": { "rows": 500, "bytes": VALUE_BYTES } }).to_string();
    let mut connection = node.connect()?;
    for _ in 0..rows / 500 {
        connection
            .post("/machines/large/apply", command.as_bytes())
            .await?
            .success()?;
    }
    Ok(())
}

/// The result of `work`, and the bytes that the node has written because of it.
async fn written_by<T>(node: &Node, work: impl Future<Output = Result<T>>) -> Result<(T, u64)> {
    let pid = node.pid().context("the node has ended")?;
    let mut before = u64::MAX;
    // Earlier flushes must not count.
    for _ in 0..60 {
        let now = usage::written_by(pid)?;
        if now.abs_diff(std::mem::replace(&mut before, now)) < 1_000_000 {
            break;
        }
        tokio::time::sleep(SETTLE).await;
    }
    let result = work.await?;
    tokio::time::sleep(SETTLE).await;
    Ok((result, usage::written_by(pid)? - before))
}

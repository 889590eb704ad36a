//! Measures how long no write is acknowledged after the leader was killed or stopped.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::client::Connection;
use crate::cluster::{Cluster, Launch};
use crate::load;
use crate::samples::Samples;
use crate::table::{Table, millis};

const NODES: u64 = 3;
const ROUNDS: u32 = 5;
/// Acknowledged writes before the leader is stopped.
const STEADY_ACKS: u32 = 50;
/// Pause of a writer after an error. Limits the precision of the measurement.
const RETRY_PAUSE: Duration = Duration::from_millis(2);
/// Timeout for the next acknowledged write.
const LIMIT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy)]
enum Departure {
    /// `kill -9`.
    Crash,
    /// SIGTERM: the leader transfers its leadership first.
    Terminate,
}

/// An acknowledged write.
#[derive(Debug, Clone, Copy)]
struct Ack {
    at: Instant,
    /// Position of the node that acknowledged the write.
    node: usize,
}

/// Stops the leader [`ROUNDS`] times in each way, and restarts it.
pub(crate) async fn failover(launch: &Launch) -> Result<Table> {
    let mut cluster = Cluster::start(launch, NODES, &[]).await?;
    let mut table = Table::new(
        format!(
            "failover: {NODES} nodes, {ROUNDS} rounds, longest time without an acknowledged write"
        ),
        &["", "median", "shortest", "longest"],
    );
    for (name, departure) in [
        ("kill -9 of the leader", Departure::Crash),
        ("SIGTERM to the leader", Departure::Terminate),
    ] {
        let mut gaps = Samples::default();
        for _ in 0..ROUNDS {
            gaps.push(round(&mut cluster, departure).await?);
        }
        let [median, shortest] = [50, 0].map(|percent| millis(gaps.percentile(percent)));
        table.row(&[name, &median, &shortest, &millis(gaps.max())]);
    }
    Ok(table)
}

/// Stops the leader under load. Returns the longest time between two acknowledged writes, up to the
/// first one by another node.
async fn round(cluster: &mut Cluster, departure: Departure) -> Result<Duration> {
    let leader = cluster.leader().await?;
    let (sender, mut acks) = mpsc::channel(1024);
    let mut writers = JoinSet::new();
    for (position, node) in cluster.nodes().iter().enumerate() {
        writers.spawn(write(node.connect()?, position, sender.clone()));
    }
    for _ in 0..STEADY_ACKS {
        next(&mut acks).await?;
    }

    let node = cluster.node_mut(leader);
    let mut last = Instant::now();
    match departure {
        Departure::Crash => node.kill(),
        Departure::Terminate => node.terminate(),
    }
    let mut gap = Duration::ZERO;
    loop {
        let ack = next(&mut acks).await?;
        gap = gap.max(ack.at.saturating_duration_since(last));
        last = last.max(ack.at);
        if ack.node != leader {
            break;
        }
    }
    writers.shutdown().await;

    if let Departure::Terminate = departure {
        node.wait_for_exit().await?;
    }
    node.restart().await?;
    cluster.wait_until_applied().await?;
    Ok(gap)
}

async fn next(acks: &mut mpsc::Receiver<Ack>) -> Result<Ack> {
    let ack = tokio::time::timeout(LIMIT, acks.recv());
    let ack = ack
        .await
        .with_context(|| format!("no write in {} s", LIMIT.as_secs()))?;
    ack.context("all writers have ended")
}

/// Writes to one node repeatedly, and reports each acknowledged write.
async fn write(mut connection: Connection, position: usize, acks: mpsc::Sender<Ack>) {
    for count in 0.. {
        match load::put(&mut connection, position, count).await {
            Ok(_) => {
                let ack = Ack {
                    at: Instant::now(),
                    node: position,
                };
                if acks.send(ack).await.is_err() {
                    return;
                }
            }
            Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
        }
    }
}

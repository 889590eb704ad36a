//! Measures what watches cost writers, and checks that each watch gets all changes of its own key, in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use serde::Deserialize;
use tokio::task::JoinSet;

use crate::cli::WatchesArgs;
use crate::client::Connection;
use crate::cluster::{Cluster, Launch};
use crate::samples::median;
use crate::store;
use crate::table::{Table, verdict};
use crate::{usage, wait};

const NODES: u64 = 3;
const WRITERS: usize = 16;
/// The required writes per second with watches, as a part of those without.
const MIN_RATIO: f64 = 0.8;
/// Timeout until the watches have got the last change.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Writes for `duration` twice in each round. The writers use the leader, the watches all nodes.
pub(crate) async fn watches(
    launch: &Launch,
    duration: Duration,
    args: WatchesArgs,
) -> Result<Table> {
    let cluster = Cluster::start(launch, NODES, &[]).await?;
    let nodes = cluster.nodes();
    let pids: Vec<u32> = nodes.iter().filter_map(|node| node.pid()).collect();
    let leader = &nodes[cluster.leader().await?];
    let count = args.watches as usize;
    let mut writers = Vec::new();
    for first in 0..WRITERS {
        let keys = (first..count).step_by(WRITERS);
        writers.push(Writer {
            connection: leader.connect()?,
            written: keys.map(|key| (key, 0)).collect(),
            writes: 0,
        });
    }

    let (mut without, mut with, mut memory) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..args.rounds {
        without.push(write_for(&mut writers, duration, &pids).await?);
        let before = usage::resident(&pids)?;
        let mut watches = Watches::open(&cluster, count).await?;
        memory.push(usage::resident(&pids)?.saturating_sub(before) as f64);
        with.push(write_for(&mut writers, duration, &pids).await?);
        watches.expect_all(&writers).await?;
    }

    let ratios = without.iter().zip(&with);
    let ratio = median(ratios.map(|(without, with)| with.per_second / without.per_second));
    let title = format!(
        "watches: {NODES} nodes, {WRITERS} writers, medians of {} rounds. Every watch got its changes in order",
        args.rounds
    );
    let mut table = Table::new(title, &["", "writes/s", "CPU of the nodes per write"]);
    for (name, runs) in [("without watches", &without), ("with watches", &with)] {
        let per_second = median(runs.iter().map(|run| run.per_second));
        let cpu = median(runs.iter().map(|run| run.cpu_per_write));
        let cpu = format!("{:.0} us", cpu * 1e6);
        table.row(&[name, &format!("{per_second:.0}"), &cpu]);
    }
    let bar = verdict(&format!(">= {MIN_RATIO}"), ratio >= MIN_RATIO);
    table.row(&["ratio", &format!("{ratio:.2}"), &bar]);
    let kib = median(memory.into_iter()) / 1024.0 / count as f64;
    table.row(&["memory per watch", &format!("{kib:.0} KiB")]);
    Ok(table)
}

#[derive(Debug)]
struct Run {
    per_second: f64,
    /// Seconds.
    cpu_per_write: f64,
}

async fn write_for(writers: &mut Vec<Writer>, duration: Duration, pids: &[u32]) -> Result<Run> {
    let total = |writers: &[Writer]| writers.iter().map(|writer| writer.writes).sum::<u64>();
    let before = total(writers);
    let cpu = usage::cpu(pids)?;
    let begin = Instant::now();
    let mut busy = JoinSet::new();
    for writer in writers.drain(..) {
        busy.spawn(writer.write_until(begin + duration));
    }
    while let Some(writer) = busy.join_next().await {
        writers.push(writer??);
    }
    let writes = total(writers) - before;
    Ok(Run {
        per_second: writes as f64 / begin.elapsed().as_secs_f64(),
        cpu_per_write: (usage::cpu(pids)? - cpu).as_secs_f64() / writes as f64,
    })
}

/// Numbers the values of its keys: 1, 2, 3.
#[derive(Debug)]
struct Writer {
    connection: Connection,
    /// Each key with the last value.
    written: Vec<(usize, u64)>,
    writes: u64,
}

impl Writer {
    async fn write_until(mut self, deadline: Instant) -> Result<Self> {
        while Instant::now() < deadline {
            let turn = self.writes as usize % self.written.len();
            let (key, value) = &mut self.written[turn];
            *value += 1;
            let path = format!("/keys/{}", store::key(*key as u64));
            let body = value.to_string();
            let response = self.connection.post(&path, body.as_bytes()).await?;
            response.success()?;
            self.writes += 1;
        }
        Ok(self)
    }
}

/// A watch for each key. Dropping them closes their connections.
#[derive(Debug)]
struct Watches {
    followers: JoinSet<Result<()>>,
    /// The last value that each watch got.
    received: Arc<[AtomicU64]>,
}

impl Watches {
    /// Returns when every watch has got the present value of its key.
    async fn open(cluster: &Cluster, count: usize) -> Result<Self> {
        let received: Arc<[AtomicU64]> = (0..count).map(|_| AtomicU64::new(0)).collect();
        let mut followers = JoinSet::new();
        for (key, node) in (0..count).zip(cluster.nodes().iter().cycle()) {
            let path = format!("/keys/{}?watch=true", store::key(key as u64));
            let mut events = node.connect()?.events(&path).await?;
            let mut values = Values::default();
            while !values.is_synced {
                values.read(events.next().await?)?;
            }
            let received = Arc::clone(&received);
            followers.spawn(async move {
                loop {
                    values.read(events.next().await?)?;
                    received[key].store(values.last, Ordering::Relaxed);
                }
            });
        }
        Ok(Self {
            followers,
            received,
        })
    }

    /// Waits until every watch has got the last value of its key.
    async fn expect_all(&mut self, writers: &[Writer]) -> Result<()> {
        let complete = wait::until("every watch is complete", DELIVERY_TIMEOUT, async || {
            let mut written = writers.iter().flat_map(|writer| &writer.written);
            let late =
                written.find(|(key, last)| self.received[*key].load(Ordering::Relaxed) != *last);
            match late {
                None => Ok(Some(())),
                Some((key, last)) => bail!("{} has value {last}", store::key(*key as u64)),
            }
        });
        tokio::select! {
            complete = complete => complete,
            Some(ended) = self.followers.join_next() => ended?,
        }
    }
}

/// Checks the events of one watch: no value may be missing.
#[derive(Debug, Default)]
struct Values {
    last: u64,
    is_synced: bool,
}

/// The data of a `put` event, or of a `change` event.
#[derive(Debug, Deserialize)]
struct Data {
    value: Option<String>,
    #[serde(default)]
    changes: Vec<Data>,
}

impl Values {
    fn read(&mut self, data: Data) -> Result<()> {
        let is_change = self.is_synced;
        // Only the event `synced` has neither a value nor changes.
        self.is_synced |= data.value.is_none() && data.changes.is_empty();
        for value in data.changes.iter().chain([&data]).flat_map(|it| &it.value) {
            let value = value.parse()?;
            ensure!(
                !is_change || value == self.last + 1,
                "a watch got {value} after {}",
                self.last
            );
            self.last = value;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_missing_change_is_found() {
        let mut values = Values::default();
        let mut read = |data| values.read(serde_json::from_value(data).unwrap());
        let change = |value: &str| json!({"revision": 1, "changes": [{"value": value}]});
        read(json!({"key": "k", "value": "7"})).unwrap();
        read(json!({"revision": 9})).unwrap();
        read(change("8")).unwrap();
        assert!(read(change("10")).is_err());
    }
}

//! Measures how a snapshot of a large state affects writers.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::modules;
use crate::cli::SnapshotArgs;
use crate::client::Connection;
use crate::cluster::{Cluster, Launch};
use crate::load;
use crate::node::Node;
use crate::samples::Samples;
use crate::stats::entries_between;
use crate::table::{Table, millis, verdict};

/// Size of the values of the state.
const VALUE_BYTES: usize = 10 << 10;
/// Values per request, which makes half a megabyte of JSON.
const BATCH: u64 = 50;
/// Writes per second of all writers together, unless they write without pauses.
const WRITES_PER_SECOND: u32 = 200;
/// Writers that take turns, each with its own connection. A single one could not keep its rate if a
/// write takes 5 ms.
const WRITERS: u32 = 8;
/// Interval of requests for statistics, and so the precision of the snapshot's start and end.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Timeout for a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(90);
/// The longest accepted interruption.
const MAX_WRITE_LATENCY: Duration = Duration::from_millis(50);

/// Number of entries before the snapshot, for writers without pauses.
const UNPACED_ENTRIES: u64 = 100_000;
/// The lowest accepted share of the throughput during a snapshot.
const MIN_THROUGHPUT_RATIO: f64 = 0.5;

/// A write and its latency.
struct Write {
    due: Instant,
    /// Time from `due` to the acknowledgement.
    took: Duration,
}

/// A period of the measurement.
pub(super) struct Phase {
    begin: Instant,
    end: Instant,
}

impl Phase {
    /// Latencies of the writes that were in progress during this period.
    fn of(&self, writes: &[Write]) -> Samples {
        let in_progress =
            |write: &&Write| write.due <= self.end && write.due + write.took >= self.begin;
        writes
            .iter()
            .filter(in_progress)
            .map(|write| write.took)
            .collect()
    }

    /// Acknowledged writes per second in this period.
    fn per_second(&self, writes: &[Write]) -> f64 {
        let acknowledged = writes.iter().filter(|write| {
            let at = write.due + write.took;
            self.begin <= at && at <= self.end
        });
        acknowledged.count() as f64 / self.duration().as_secs_f64()
    }

    fn duration(&self) -> Duration {
        self.end - self.begin
    }

    fn cells(&self, name: &str, writes: &[Write]) -> [String; 6] {
        let samples = self.of(writes);
        let duration = format!("{:.1} s", self.duration().as_secs_f64());
        let rate = format!("{:.0}", self.per_second(writes));
        let [p50, p99, longest] = [50, 99, 100].map(|percent| millis(samples.percentile(percent)));
        [name.to_owned(), duration, rate, p50, p99, longest]
    }
}

/// The effect of a snapshot on writers.
pub(super) struct Impact {
    writes: Vec<Write>,
    before: Phase,
    during: Phase,
}

impl Impact {
    /// The longest latency during the snapshot, and before it.
    pub(super) fn longest(&self) -> [Duration; 2] {
        [&self.during, &self.before].map(|phase| phase.of(&self.writes).max())
    }

    /// Throughput during the snapshot, divided by that before it.
    fn throughput(&self) -> f64 {
        self.during.per_second(&self.writes) / self.before.per_second(&self.writes)
    }
}

/// Flags for a snapshot after this number of entries, and for no other reason.
pub(super) fn due_after(entries: u64) -> [String; 2] {
    [
        format!("--snapshot-entries={entries}"),
        format!("--snapshot-bytes={}", 1_u64 << 40),
    ]
}

/// Fills a cluster and writes until the end of a snapshot, which starts after a number of entries:
/// at a steady rate, after about `duration`.
pub(crate) async fn snapshot(
    launch: &Launch,
    duration: Duration,
    args: SnapshotArgs,
) -> Result<Table> {
    let batches = (args.size.megabytes * 1_000_000).div_ceil(BATCH * VALUE_BYTES as u64);
    let pace = if args.unpaced {
        Pace::None
    } else {
        Pace::Steady
    };
    let threshold = batches + pace.entries(duration);
    let cluster = Cluster::start(launch, args.nodes, &due_after(threshold)).await?;
    let leader = cluster.leader_node().await?;
    // The snapshots of a stored machine do not contain its state.
    let store = modules::upload(leader, &modules::build("rkv-kv", &launch.target)?).await?;
    modules::switch(leader, &format!("/fsm/activate?module={store}")).await?;
    fill(&mut leader.connect()?, batches).await?;
    cluster.wait_until_applied().await?;
    let memory = leader.stats().await?.fsm.memory_bytes;
    let impact = measure_snapshot(leader, threshold, pace).await?;

    let mut table = Table::new(
        format!(
            "snapshot: {} node(s), {} MB in values of 10 KiB, guest memory {} MB, {}",
            args.nodes,
            batches * BATCH * VALUE_BYTES as u64 / 1_000_000,
            memory / 1_000_000,
            match pace {
                Pace::Steady => format!("{WRITES_PER_SECOND} writes/s"),
                Pace::None => format!("{WRITERS} clients without a pause"),
            }
        ),
        &[
            "writers",
            "duration",
            "writes/s",
            "p50",
            "p99",
            "longest pause",
        ],
    );
    table.row(&impact.before.cells("before the snapshot", &impact.writes));
    table.row(&impact.during.cells("during it", &impact.writes));
    let [longest, before] = impact.longest();
    let pause_ratio = longest.as_secs_f64() / before.as_secs_f64();
    let throughput = impact.throughput();
    let verdict = match pace {
        Pace::Steady => verdict(
            &format!("< {} ms", MAX_WRITE_LATENCY.as_millis()),
            longest < MAX_WRITE_LATENCY,
        ),
        Pace::None => verdict(
            &format!("writes/s >= {MIN_THROUGHPUT_RATIO}"),
            throughput >= MIN_THROUGHPUT_RATIO,
        ),
    };
    table.row(&[
        "ratio",
        "",
        &format!("{throughput:.2}"),
        "",
        "",
        &format!("{pause_ratio:.2}"),
        &verdict,
    ]);
    Ok(table)
}

/// The rate of writers.
#[derive(Debug, Clone, Copy)]
pub(super) enum Pace {
    /// At [`WRITES_PER_SECOND`].
    Steady,
    /// Without pauses.
    None,
}

impl Pace {
    /// Number of entries before the snapshot.
    pub(super) fn entries(self, duration: Duration) -> u64 {
        match self {
            Self::Steady => u64::from(WRITES_PER_SECOND) * duration.as_secs(),
            Self::None => UNPACED_ENTRIES,
        }
    }
}

/// Writes to the leader until `threshold` entries have triggered a snapshot, and until that is
/// complete.
pub(super) async fn measure_snapshot(leader: &Node, threshold: u64, pace: Pace) -> Result<Impact> {
    let taken = leader.stats().await?.snapshot_index;
    let (stop, stopped) = watch::channel(false);
    let begin = Instant::now();
    let mut writers = write_from(leader, pace, &stopped).await?;
    let during = tokio::select! {
        snapshot = watch_snapshot(leader, threshold, taken) => snapshot?,
        Some(ended) = writers.join_next() => {
            ended??;
            bail!("a writer ended before the snapshot");
        }
    };
    stop.send(true).context("all writers have ended")?;
    let mut writes = Vec::new();
    while let Some(writer) = writers.join_next().await {
        writes.append(&mut writer??);
    }
    let before = Phase {
        begin,
        end: during.begin,
    };
    Ok(Impact {
        writes,
        before,
        during,
    })
}

async fn fill(connection: &mut Connection, batches: u64) -> Result<()> {
    let value = "x".repeat(VALUE_BYTES);
    for batch in 0..batches {
        let pairs: serde_json::Map<_, _> = (batch * BATCH..(batch + 1) * BATCH)
            .map(|key| (format!("state-{key:08}"), value.as_str().into()))
            .collect();
        let pairs = serde_json::to_vec(&pairs)?;
        connection.post("/keys", &pairs).await?.success()?;
    }
    Ok(())
}

/// Waits for the next snapshot after `taken` that `threshold` has triggered, and returns its start and end.
async fn watch_snapshot(node: &Node, threshold: u64, mut taken: Option<u64>) -> Result<Phase> {
    let deadline = Instant::now() + SNAPSHOT_TIMEOUT;
    let mut begin = None;
    let mut looked = Instant::now();
    loop {
        let look = Instant::now();
        let stats = node.stats().await?;
        if begin.is_none() && stats.entries_behind_snapshot() >= threshold {
            // It started between the last two checks.
            begin = Some(looked);
        }
        if entries_between(taken, stats.snapshot_index) < threshold {
            // A snapshot for another reason has an unknown start.
            begin.take_if(|_| stats.snapshot_index != taken);
            taken = stats.snapshot_index;
        } else {
            let begin = begin.unwrap_or(looked);
            return Ok(Phase {
                begin,
                end: Instant::now(),
            });
        }
        ensure!(
            Instant::now() < deadline,
            "no snapshot in {} s, {} entries after the last one",
            SNAPSHOT_TIMEOUT.as_secs(),
            stats.entries_behind_snapshot()
        );
        looked = look;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Starts the writers, evenly distributed over an interval.
async fn write_from(
    node: &Node,
    pace: Pace,
    stopped: &watch::Receiver<bool>,
) -> Result<JoinSet<Result<Vec<Write>>>> {
    let pause = Duration::from_secs(1) / WRITES_PER_SECOND;
    let begin = Instant::now();
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let connection = node.connect()?;
        let stopped = stopped.clone();
        match pace {
            Pace::Steady => {
                let first = begin + pause * writer;
                let interval = pause * WRITERS;
                writers.spawn(write_at_pace(connection, writer, first, interval, stopped))
            }
            Pace::None => writers.spawn(write_without_pauses(connection, writer, stopped)),
        };
    }
    Ok(writers)
}

/// Writes every `interval` until `stopped`. If a write is late because of the previous one, its
/// latency counts from when it was due.
async fn write_at_pace(
    mut connection: Connection,
    writer: u32,
    first: Instant,
    interval: Duration,
    stopped: watch::Receiver<bool>,
) -> Result<Vec<Write>> {
    let mut writes = Vec::new();
    let mut next = first;
    for count in 0.. {
        let late = Instant::now() > next;
        tokio::time::sleep_until(next.into()).await;
        if *stopped.borrow() {
            break;
        }
        // The timer can be up to 1 ms late, which must not count.
        let due = if late { next } else { Instant::now() };
        let put = load::put(&mut connection, writer as usize, count).await;
        put.context("a paced writer failed")?;
        writes.push(Write {
            due,
            took: due.elapsed(),
        });
        next += interval;
    }
    Ok(writes)
}

/// Writes without pauses until `stopped`.
async fn write_without_pauses(
    mut connection: Connection,
    writer: u32,
    stopped: watch::Receiver<bool>,
) -> Result<Vec<Write>> {
    let mut writes = Vec::new();
    for count in 0.. {
        if *stopped.borrow() {
            break;
        }
        let due = Instant::now();
        let took = load::put(&mut connection, writer as usize, count).await?;
        writes.push(Write { due, took });
    }
    Ok(writes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_benchmark_phase_includes_every_write_that_overlaps_it_in_time() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let write = |due, took| Write {
            due: at(due),
            took: Duration::from_millis(took),
        };
        let writes = [
            write(0, 5),
            write(5, 10),
            write(12, 3),
            write(19, 50),
            write(30, 99),
        ];
        let phase = Phase {
            begin: at(10),
            end: at(20),
        };
        assert_eq!(phase.of(&writes).len(), 3);
        assert_eq!(phase.of(&writes).max(), Duration::from_millis(50));
        // Acknowledged at 15 and at 15 within 10 ms.
        assert!((phase.per_second(&writes) - 200.0).abs() < 1e-9);
    }
}

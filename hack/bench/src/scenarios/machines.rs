//! Measures what the trouble of a state machine costs the other machines, and its own other clients.

use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use serde_json::json;

use super::modules;
use crate::cli::MachinesArgs;
use crate::cluster::{Cluster, Launch};
use crate::node::Node;
use crate::samples::{Samples, median};
use crate::table::{Table, millis, verdict};

const HEALTHY: [&str; 7] = ["a", "b", "c", "d", "e", "f", "g"];
const TROUBLED: [&str; 3] = ["traps", "switched", "full"];
/// Clients of each machine.
const CLIENTS: usize = 8;
/// Small enough to be filled in a few seconds.
const MEMORY_MB: u64 = 16;
const JOB_BYTES: usize = 16 << 10;
/// Commands of one machine after the newest snapshot, before its first trap.
const BEHIND: usize = 100_000;
const MAX_LATENCY: Duration = Duration::from_millis(200);
const SECOND: Duration = Duration::from_secs(1);

/// The latencies of the clients that make no trouble, for each round without and with it.
type Rounds = Vec<[Samples; 2]>;

pub(crate) async fn machines(
    launch: &Launch,
    seconds: Duration,
    args: MachinesArgs,
) -> Result<Table> {
    let faulty = modules::build("rkv-faulty", &launch.target)?;
    let cluster = Cluster::start(launch, args.nodes, &[]).await?;
    let leader = cluster.leader_node().await?;
    let module = modules::upload(leader, &faulty).await?;
    let queue = modules::build("rkv-example-queue", &launch.target)?;
    let queue = modules::upload(leader, &queue).await?;
    let job = json!({ "add": { "payload": "x".repeat(JOB_BYTES) } }).to_string();
    for name in HEALTHY.iter().chain(&TROUBLED) {
        let target = format!("/machines/{name}?module={module}&memory_mb={MEMORY_MB}&check=false");
        leader.connect()?.put(&target, b"").await?.success()?;
    }

    let (one, mut sent) = (&HEALTHY[..1], 0);
    while sent < BEHIND {
        sent += count(leader, &[one[0]; 8], SECOND).await?.len();
    }
    let behind = leader.stats().await?.entries_behind_snapshot();
    let mut same = Rounds::new();
    for _ in 0..args.rounds {
        let calm = count(leader, one, seconds).await?;
        let panics = send(leader, one[0], "panic", seconds);
        same.push([
            calm,
            tokio::try_join!(count(leader, one, seconds), panics)?.0,
        ]);
    }

    let (fills, eats) = (Some((&queue, job.as_str())), Some((&module, "eat")));
    // The name, the command of `traps`, whether `switched` is activated, and the module and the command of `full`.
    let troubles = [
        ("seven beside one that panics", "panic", false, None),
        ("beside one that is activated", "add", true, None),
        ("beside one that fills up", "add", false, fills),
        ("beside one that runs out of memory", "add", false, eats),
        ("beside three, one fills up", "panic", true, fills),
        ("beside three, one runs out of memory", "panic", true, eats),
    ];
    let mut results = troubles.map(|(what, ..)| (what, Rounds::new()));
    let [traps, switched, full] = TROUBLED;
    let healthy = || count(leader, &HEALTHY, seconds);
    let all = |machine, command| {
        try_join_all((0..CLIENTS).map(move |_| send(leader, machine, command, seconds)))
    };
    for _ in 0..args.rounds {
        let (calm, _) = tokio::try_join!(healthy(), count(leader, &TROUBLED, seconds))?;
        for ((_, command, switches, hungry), (_, rounds)) in troubles.into_iter().zip(&mut results)
        {
            let quota = if hungry == fills { "&quota_mb=32" } else { "" };
            let (hungry, allocate) = hungry.unwrap_or((&module, "add"));
            let reset = format!(
                "/machines/{full}/activate?module={hungry}&state=reset&force=true&check=false{quota}"
            );
            modules::switch(leader, &reset).await?;
            let switching = if switches { seconds } else { Duration::ZERO };
            let (troubled, ..) = tokio::try_join!(
                healthy(),
                all(traps, command),
                all(full, allocate),
                all(switched, "add"),
                activate(leader, switched, &module, switching),
            )?;
            rounds.push([calm.clone(), troubled]);
        }
    }

    let MachinesArgs { nodes, rounds } = args;
    let mut table = Table::new(
        format!(
            "machines: {nodes} nodes, {CLIENTS} clients each, {rounds} rounds, {behind} log entries behind the snapshot \
             at the first trap"
        ),
        &[
            "",
            "calm/s",
            "slowest",
            "in trouble/s",
            "slowest",
            "kept",
            "worst round",
        ],
    );
    for (what, rounds) in results {
        let mut row = cells(what, &rounds, seconds, 70.0);
        row.push(verdict("<= 200 ms", slowest(&rounds, 1) <= MAX_LATENCY));
        table.row(&row);
    }
    table.row(&cells("beside a client that panics", &same, seconds, 50.0));
    Ok(table)
}

/// A row of the table. `bar` is the share of the throughput that has to be kept, in percent.
fn cells(what: &str, rounds: &Rounds, seconds: Duration, bar: f64) -> Vec<String> {
    let rate = |part: usize| {
        median(rounds.iter().map(|round| round[part].len() as f64)) / seconds.as_secs_f64()
    };
    let share = |[calm, troubled]: &[Samples; 2]| 100.0 * troubled.len() as f64 / calm.len() as f64;
    let kept = median(rounds.iter().map(share));
    vec![
        what.to_owned(),
        format!("{:.0}", rate(0)),
        millis(slowest(rounds, 0)),
        format!("{:.0}", rate(1)),
        millis(slowest(rounds, 1)),
        format!("{kept:.0} %"),
        format!("{:.0} %", rounds.iter().map(share).fold(kept, f64::min)),
        verdict(&format!(">= {bar} %"), kept >= bar),
    ]
}

fn slowest(rounds: &Rounds, part: usize) -> Duration {
    rounds
        .iter()
        .map(|round| round[part].max())
        .max()
        .unwrap_or_default()
}

/// Lets the clients of these machines count.
async fn count(leader: &Node, machines: &[&str], time: Duration) -> Result<Samples> {
    let clients = machines.repeat(CLIENTS).into_iter();
    let clients = clients.map(|machine| send(leader, machine, "add", time));
    let mut all = Samples::default();
    for samples in try_join_all(clients).await? {
        all.append(samples);
    }
    Ok(all)
}

/// One client that repeats a command without pauses.
async fn send(leader: &Node, machine: &str, command: &str, time: Duration) -> Result<Samples> {
    let (mut connection, mut samples) = (leader.connect()?, Samples::default());
    let target = format!("/machines/{machine}/apply");
    let expected: &[u16] = match command {
        "add" => &[200],
        "panic" | "eat" => &[422],
        _ => &[200, 422],
    };
    let end = Instant::now() + time;
    while Instant::now() < end {
        let start = Instant::now();
        let response = connection.post(&target, command.as_bytes()).await?;
        ensure!(expected.contains(&response.status), response.summary());
        samples.push(start.elapsed());
    }
    Ok(samples)
}

/// Activates a module every second.
async fn activate(leader: &Node, machine: &str, module: &str, time: Duration) -> Result<()> {
    for _ in 0..time.as_secs() {
        // Another limit each time, because a switch that changes nothing does nothing.
        let fuel = 1_000_000_000 + UNIX_EPOCH.elapsed()?.as_millis() % 1_000_000;
        let target =
            format!("/machines/{machine}/activate?module={module}&fuel={fuel}&check=false");
        let took = modules::switch(leader, &target).await?;
        tokio::time::sleep(SECOND.saturating_sub(took)).await;
    }
    Ok(())
}

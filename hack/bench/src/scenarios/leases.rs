//! Measures when leases end while the leader is killed, and what it costs to renew them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::json;
use tokio::task::JoinSet;

use crate::cli::LeasesArgs;
use crate::client::EventStream;
use crate::cluster::{Cluster, Launch};
use crate::compare::{Load, Operation, Outcome, Protocol};
use crate::node::Node;
use crate::store::{BATCH, key};
use crate::table::{Table, millis, verdict};
use crate::{usage, wait};

const NODES: usize = 3;
const TTL: Duration = Duration::from_secs(3);
/// The longest time from the TTL to the end of a lease, without the time without a leader.
const MAX_DELAY: Duration = Duration::from_secs(1);
/// Clients that renew leases without pauses.
const CLIENTS: u32 = 64;
const MIN_RENEWALS: f64 = 5_000.0;
/// Timeout for the first write after the leader was killed.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Renews leases for `duration`, then kills the leader in each round before its leases end.
pub(crate) async fn leases(launch: &Launch, duration: Duration, args: LeasesArgs) -> Result<Table> {
    let mut cluster = Cluster::start(launch, NODES as u64, &[]).await?;
    let renewals = renew_for(&cluster, duration).await?;

    let node = cluster.node_mut(NODES - 1);
    node.terminate();
    node.wait_for_exit().await?;
    node.set_failpoints("clock-ahead=return");
    node.restart().await?;
    let mut rounds = Vec::new();
    for _ in 0..args.rounds {
        cluster.wait_until_applied().await?;
        rounds.push(round(&mut cluster, args.leases).await?);
    }

    let title = format!(
        "leases: {NODES} nodes, {} rounds with {} leases of {} s, the leader killed before they end",
        args.rounds,
        args.leases,
        TTL.as_secs()
    );
    let mut table = Table::new(title, &["", "", ""]);
    let shortest = rounds.iter().map(|round| round.shortest).min();
    let shortest = shortest.unwrap_or_default();
    let bar = verdict(">= the TTL", shortest >= TTL);
    table.row(&["shortest life of a lease", &millis(shortest), &bar]);
    let delay = rounds.iter().map(Round::delay).max().unwrap_or_default();
    let bar = verdict("<= 1 s", delay <= MAX_DELAY);
    table.row(&[
        "latest end, after TTL + time without leader",
        &millis(delay),
        &bar,
    ]);
    let leaderless = rounds.iter().map(|round| round.leaderless).max();
    let leaderless = millis(leaderless.unwrap_or_default());
    table.row(&["longest time without leader", &leaderless]);
    let bar = verdict(">= 5000", renewals.outcome.per_second >= MIN_RENEWALS);
    let per_second = format!("{:.0}", renewals.outcome.per_second);
    table.row(&["renewals per second", &per_second, &bar]);
    let cpu = format!("{:.0} us", renewals.cpu_each * 1e6);
    table.row(&["CPU time of the nodes per renewal", &cpu]);
    Ok(table)
}

#[derive(Debug)]
struct Round {
    /// From before a lease was requested to the event of its end.
    shortest: Duration,
    /// From the answer to the request to the event of its end.
    longest: Duration,
    leaderless: Duration,
}

impl Round {
    fn delay(&self) -> Duration {
        self.longest.saturating_sub(TTL + self.leaderless)
    }
}

async fn round(cluster: &mut Cluster, leases: u64) -> Result<Round> {
    let leader = cluster.leader().await?;
    let other = &cluster.nodes()[(leader + 1) % NODES];
    let events = other.connect()?.events("/keys?prefix=key-&watch=true");
    let mut reader = JoinSet::new();
    reader.spawn(ends(events.await?, leases));
    let mut client = other.connect()?;

    let mut connection = cluster.nodes()[leader].connect()?;
    let mut granted = Vec::new();
    for first in (0..leases).step_by(BATCH as usize) {
        let numbers = first..leases.min(first + BATCH);
        let ttl = format!("{}s", TTL.as_secs());
        let puts =
            numbers.map(|number| json!({"put": {"key": key(number), "value": "", "ttl": ttl}}));
        let body = json!({"then": puts.collect::<Vec<_>>()}).to_string();
        let requested = Instant::now();
        let response = connection.post("/txn", body.as_bytes()).await?;
        response.success()?;
        granted.push((requested, Instant::now()));
    }

    cluster.node_mut(leader).kill();
    let killed = Instant::now();
    wait::until("another node leads", ELECTION_TIMEOUT, async || {
        client.put("/keys/leader", b"").await?.success()?;
        Ok(Some(()))
    })
    .await?;
    let leaderless = killed.elapsed();

    let ends = reader.join_next().await.context("there is a reader")???;
    cluster.node_mut(leader).restart().await?;
    let lives = (0..).zip(&ends).map(|(number, end)| {
        let (requested, answered) = granted[number / BATCH as usize];
        (*end - requested, *end - answered)
    });
    let (from_request, from_answer): (Vec<_>, Vec<_>) = lives.unzip();
    Ok(Round {
        shortest: from_request.into_iter().min().unwrap_or_default(),
        longest: from_answer.into_iter().max().unwrap_or_default(),
        leaderless,
    })
}

/// Returns when each key was deleted, in the order of the keys.
async fn ends(mut events: EventStream, leases: u64) -> Result<Vec<Instant>> {
    #[derive(Deserialize)]
    struct Event {
        #[serde(default)]
        changes: Vec<Change>,
    }
    #[derive(Deserialize)]
    struct Change {
        r#type: String,
        key: String,
    }
    let mut ends = BTreeMap::new();
    while (ends.len() as u64) < leases {
        let event: Event = events.next().await?;
        for change in event.changes {
            if change.r#type == "delete" {
                let number = change.key.strip_prefix("key-").context("an unknown key")?;
                ends.insert(number.parse::<u64>()?, Instant::now());
            }
        }
    }
    Ok(ends.into_values().collect())
}

#[derive(Debug)]
struct Renewals {
    outcome: Outcome,
    /// Seconds.
    cpu_each: f64,
}

async fn renew_for(cluster: &Cluster, duration: Duration) -> Result<Renewals> {
    let leader = cluster.leader_node().await?;
    let mut connection = leader.connect()?;
    for id in 1..=CLIENTS {
        let path = format!("/leases/{id}?ttl=60s");
        connection.put(&path, b"").await?.success()?;
    }
    let load = Load {
        protocol: Protocol::Rest,
        system: "rkv",
        operation: Operation::Renew,
        connections: CLIENTS,
        keys: CLIENTS.into(),
        duration,
        seed: 0,
    };
    let pids: Vec<u32> = cluster.nodes().iter().filter_map(Node::pid).collect();
    let cpu = usage::cpu(&pids)?;
    let outcome = load.run(leader.http_addr()).await?;
    let cpu = usage::cpu(&pids)? - cpu;
    Ok(Renewals {
        cpu_each: cpu.as_secs_f64() / outcome.requests as f64,
        outcome,
    })
}

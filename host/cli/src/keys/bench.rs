//! `rkv bench`: measures throughput and latency.

use std::time::{Duration, Instant};

use rkv_client::{Client, Error};
use serde_json::json;

use crate::Outcome;
use crate::args::Bench;
use crate::common::output::{Output, applied};

pub(crate) async fn run(client: &Client, output: Output, bench: Bench) -> anyhow::Result<Outcome> {
    // Separate clients would not share their requests.
    let client = &client.without_batches();
    let prefix = format!("rkv-bench/{}/", std::process::id());
    let value = "x".repeat(bench.bytes);
    let keys: Vec<String> = (0..bench.clients)
        .map(|number| format!("{prefix}{number}"))
        .collect();
    let begin = Instant::now();
    let clients = keys
        .iter()
        .map(|key| one_client(client, key, &value, &bench));
    let measured = futures::future::try_join_all(clients).await;
    let elapsed = begin.elapsed();
    for key in &keys {
        applied(client.delete(key).await)?;
    }
    let mut times: Vec<Duration> = measured?.into_iter().flatten().collect();
    times.sort_unstable();
    let ms = |share: usize| {
        let place = (times.len() * share / 100).min(times.len().saturating_sub(1));
        times
            .get(place)
            .map_or(0.0, |time| time.as_secs_f64() * 1e3)
    };
    let per_second = times.len() as f64 / elapsed.as_secs_f64();
    let (median, slow, slowest) = (ms(50), ms(99), ms(100));
    let kind = if bench.reads { "reads" } else { "writes" };
    let json = json!({
        "kind": kind, "clients": bench.clients, "requests": times.len(), "per_second": per_second,
        "median_ms": median, "p99_ms": slow, "max_ms": slowest
    });
    output.print(&json, |_| {
        format!(
            "{per_second:.0} {kind} a second with {} clients. Half of them took less than {median:.2} ms, 99 % less than \
             {slow:.2} ms, the slowest {slowest:.2} ms",
            bench.clients
        )
    })?;
    Ok(Outcome::Done)
}

/// Sends requests sequentially, and returns their latencies.
async fn one_client(
    client: &Client,
    key: &str,
    value: &str,
    bench: &Bench,
) -> Result<Vec<Duration>, Error> {
    applied(client.put(key, value).await)?;
    let (begin, mut times) = (Instant::now(), Vec::new());
    while begin.elapsed() < bench.time {
        let sent = Instant::now();
        if bench.reads {
            client.get(key).await?;
        } else {
            applied(client.put(key, value).await)?;
        }
        times.push(sent.elapsed());
    }
    Ok(times)
}

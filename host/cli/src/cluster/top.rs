//! `rkv top`: the activity of each node.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use rkv_client::Client;
use rkv_client::debugging::Activity;
use serde::Serialize;

use super::{activity, ask_each};
use crate::Outcome;
use crate::common::output::{Output, shown};
use crate::common::stats::{Cluster, warning_line};

/// Clears the terminal, and moves the cursor to the top.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// The applied index of each node at the previous refresh.
type Before = BTreeMap<u64, u64>;

/// One refresh.
#[derive(Serialize)]
struct Screen {
    #[serde(flatten)]
    cluster: Cluster,
    activity: Vec<Activity>,
    /// Why no node has sent its activity.
    #[serde(skip_serializing_if = "Option::is_none")]
    no_activity: Option<String>,
}

pub(crate) async fn run(
    client: &Client,
    output: Output,
    every: Duration,
    times: Option<u64>,
) -> anyhow::Result<Outcome> {
    let (mut before, mut asked) = (Before::new(), Instant::now());
    let mut refreshes = 0;
    while times.is_none_or(|times| refreshes < times) {
        if refreshes > 0 {
            tokio::time::sleep(every).await;
        }
        let (cluster, activity) = tokio::join!(
            Cluster::ask(client),
            ask_each(client, async |client, id| client.activity(Some(id)).await)
        );
        let screen = Screen {
            cluster: cluster?,
            no_activity: activity.as_ref().err().map(|error| format!("{error:#}")),
            activity: activity.unwrap_or_default().0,
        };
        let elapsed = asked.elapsed();
        asked = Instant::now();
        if io::stdout().is_terminal() {
            write!(io::stdout(), "{CLEAR}")?;
        }
        output.print(&screen, |screen| table(screen, &before, elapsed))?;
        before.clear();
        for (id, stats) in screen.cluster.answering() {
            before.insert(id, stats.applied_index.unwrap_or_default());
        }
        refreshes += 1;
    }
    Ok(Outcome::Done)
}

fn table(screen: &Screen, before: &Before, elapsed: Duration) -> String {
    let cluster = &screen.cluster;
    let newest = cluster.answering().map(|(_, stats)| stats.last_log_index);
    let newest = newest.max().flatten();
    let mut text = format!(
        "{:>5}  {:<10} {:>12} {:>8} {:>11} {:>10} {:>10} {:>10} {:>10} {:>8}",
        "node",
        "state",
        "applied",
        "behind",
        "entries/s",
        "calls/s",
        "memory",
        "process",
        "median ms",
        "p99 ms"
    );
    for node in &cluster.nodes {
        text += &format!("\n{:>5}  ", node.id);
        let Some(stats) = &node.stats else {
            text += "silent";
            continue;
        };
        let applied = stats.applied_index.unwrap_or_default();
        let entries = before.get(&node.id).map(|old| {
            u128::from(applied.saturating_sub(*old)) * 1_000 / elapsed.as_millis().max(1)
        });
        let activity = screen
            .activity
            .iter()
            .find(|activity| activity.node == node.id);
        text += &format!(
            "{:<10} {applied:>12} {:>8} {:>11} {:>10} {:>6} MiB {:>6} MiB",
            stats.state,
            newest.unwrap_or_default().saturating_sub(applied),
            entries.map_or("-".to_owned(), |rate| rate.to_string()),
            activity.map_or("-".to_owned(), |activity| format!(
                "{:.0}",
                activity.calls_per_second
            )),
            stats.fsm.memory_bytes >> 20,
            stats
                .resources
                .as_ref()
                .map_or(0, |process| process.resident_bytes >> 20)
        );
        if let Some(activity) = activity.filter(|activity| activity.calls_per_second > 0.0) {
            text += &format!(
                " {:>10.1} {:>8.1}",
                activity.median_us as f64 / 1e3,
                activity.p99_us as f64 / 1e3
            );
        }
    }
    for usage in cluster.usage() {
        text += &format!("\n{}", usage.line());
    }
    for line in activity::lines(&screen.activity) {
        text += &format!("\n{line}");
    }
    if let Some(reason) = &screen.no_activity {
        text += &format!(
            "\ncallers and slow requests are not shown: {}",
            shown(reason.as_bytes())
        );
    }
    for warning in cluster.warnings() {
        text += &format!("\n{}", warning_line(&warning));
    }
    text
}

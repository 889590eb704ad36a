//! `rkv top`: the activity of each node.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use rkv_client::Client;

use crate::Outcome;
use crate::common::output::Output;
use crate::common::stats::{Cluster, warning_line};

/// Clears the terminal, and moves the cursor to the top.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// The counts of commands and queries of each node at the previous refresh.
type Before = BTreeMap<u64, (u64, u64)>;

pub(crate) async fn run(
    client: &Client,
    output: Output,
    every: Duration,
    times: Option<u64>,
) -> anyhow::Result<Outcome> {
    let (mut before, mut asked) = (Before::new(), Instant::now());
    let mut shown = 0;
    while times.is_none_or(|times| shown < times) {
        if shown > 0 {
            tokio::time::sleep(every).await;
        }
        let cluster = Cluster::ask(client).await?;
        let elapsed = asked.elapsed();
        asked = Instant::now();
        if io::stdout().is_terminal() {
            write!(io::stdout(), "{CLEAR}")?;
        }
        output.print(&cluster, |cluster| table(cluster, &before, elapsed))?;
        before.clear();
        for (id, stats) in cluster.answering() {
            before.insert(id, (stats.fsm.commands, stats.fsm.queries));
        }
        shown += 1;
    }
    Ok(Outcome::Done)
}

fn table(cluster: &Cluster, before: &Before, elapsed: Duration) -> String {
    let newest = cluster.answering().map(|(_, stats)| stats.last_log_index);
    let newest = newest.max().flatten();
    let mut text = format!(
        "{:>5}  {:<10} {:>12} {:>8} {:>11} {:>10} {:>10}",
        "node", "state", "applied", "behind", "commands/s", "queries/s", "memory"
    );
    for node in &cluster.nodes {
        text += &format!("\n{:>5}  ", node.id);
        let Some(stats) = &node.stats else {
            text += "silent";
            continue;
        };
        let (commands, queries) = (stats.fsm.commands, stats.fsm.queries);
        // The first refresh has no earlier counts, so it shows zero.
        let old = before.get(&node.id).copied().unwrap_or((commands, queries));
        let rate = |new: u64, old: u64| {
            let done = new.saturating_sub(old);
            u128::from(done) * 1_000 / elapsed.as_millis().max(1)
        };
        let applied = stats.applied_index.unwrap_or_default();
        text += &format!(
            "{:<10} {applied:>12} {:>8} {:>11} {:>10} {:>6} MiB",
            stats.state,
            newest.unwrap_or_default().saturating_sub(applied),
            rate(commands, old.0),
            rate(queries, old.1),
            stats.fsm.memory_bytes >> 20
        );
    }
    for usage in cluster.usage() {
        text += &format!("\n{}", usage.line());
    }
    for warning in cluster.warnings() {
        text += &format!("\n{}", warning_line(&warning));
    }
    text
}

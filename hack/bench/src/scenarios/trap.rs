//! Measures how other writers are affected by a command that traps.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::modules;
use super::steps::{Steps, errors_row};
use super::writers::Writers;
use crate::cli::LoadArgs;
use crate::client::Connection;
use crate::cluster::{Cluster, Launch};
use crate::store;
use crate::table::Table;

const NODES: u64 = 3;
/// Fuel limit of an entry. A write needs a tenth of it.
const FUEL: u64 = 400_000;
const MAX_PAUSE: Duration = Duration::from_millis(10);

/// Runs a command that runs out of fuel, `rounds` times. Then writes for the same time without one.
pub(crate) async fn trap(launch: &Launch, args: LoadArgs) -> Result<Table> {
    let cluster = Cluster::start(launch, NODES, &[]).await?;
    let leader = cluster.leader_node().await?;
    store::load(leader, args.keys, &store::value(0)).await?;
    let module = modules::active(leader).await?;
    modules::switch(
        leader,
        &format!("/fsm/activate?module={module}&fuel={FUEL}"),
    )
    .await?;
    cluster.wait_until_applied().await?;
    let mut writers = Writers::connect(leader, args.writers, args.keys).await?;
    let mut connection = leader.connect()?;
    let command = large_command()?;

    let [mut trapping, mut nothing] = <[Steps; 2]>::default();
    let traps = leader.stats().await?.fsm.traps;
    for _ in 0..args.rounds {
        let before = trapping.duration();
        let work = async { Ok((run_out_of_fuel(&mut connection, &command).await?, ())) };
        trapping.step(&cluster, &mut writers, work).await?;
        let duration = trapping.duration() - before;
        nothing.pause(&cluster, &mut writers, duration).await?;
    }
    let traps = leader.stats().await?.fsm.traps - traps;
    ensure!(traps == args.rounds, "{traps} commands trapped");

    let mut table = Table::new(
        format!(
            "trap: {NODES} nodes, {} keys, {} writers, {} rounds",
            args.keys, args.writers, args.rounds,
        ),
        &Steps::HEADERS,
    );
    table.row(&trapping.cells_with_verdict("a command that traps", MAX_PAUSE));
    table.row(&nothing.cells("no trap, for as long"));
    table.row(&errors_row([&trapping, &nothing]));
    Ok(table)
}

/// A batch with too many writes for the fuel limit. Large values would delay others by their size alone.
fn large_command() -> Result<Vec<u8>> {
    let pairs: serde_json::Map<_, _> = (0..store::BATCH)
        .map(|number| (format!("large-{number}"), store::value(number).into()))
        .collect();
    Ok(serde_json::to_vec(&pairs)?)
}

async fn run_out_of_fuel(connection: &mut Connection, command: &[u8]) -> Result<Duration> {
    let start = Instant::now();
    let response = connection.post("/keys", command).await?;
    let took = start.elapsed();
    let trapped = response.status == 422 && response.summary().contains("\"trapped\"");
    ensure!(trapped, "a command without fuel: {}", response.summary());
    Ok(took)
}

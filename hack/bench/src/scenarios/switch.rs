//! Measures how writers are affected when the state machine is replaced.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::modules;
use super::steps::{Steps, errors_row};
use super::writers::Writers;
use crate::cli::LoadArgs;
use crate::cluster::{Cluster, Launch};
use crate::store;
use crate::table::Table;

const NODES: u64 = 3;
/// The longest accepted interruption of a writer.
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// Uploads another version of the store, activates it and rolls back under load, `rounds` times. Then writes for the
/// same time without a switch.
pub(crate) async fn switch(launch: &Launch, args: LoadArgs) -> Result<Table> {
    let component = modules::build("rkv-kv-stored", &launch.target)?;
    let cluster = Cluster::start(launch, NODES, &[]).await?;
    let leader = cluster.leader_node().await?;
    store::load(leader, args.keys, &store::value(0)).await?;
    cluster.wait_until_applied().await?;
    let mut writers = Writers::connect(leader, args.writers, args.keys).await?;

    let [mut upload, mut activate, mut roll_back, mut nothing] = <[Steps; 4]>::default();
    for round in 0..args.rounds {
        let bytes = modules::variant(&component, round);
        let uploaded = upload.step(&cluster, &mut writers, async {
            let start = Instant::now();
            let module = modules::upload(leader, &bytes).await?;
            Ok((start.elapsed(), module))
        });
        let target = format!("/fsm/activate?module={}", uploaded.await?);
        let before = activate.duration() + roll_back.duration();
        for (steps, target) in [(&mut activate, &*target), (&mut roll_back, "/fsm/rollback")] {
            let switch = async { Ok((modules::switch(leader, target).await?, ())) };
            steps.step(&cluster, &mut writers, switch).await?;
        }
        let switching = activate.duration() + roll_back.duration() - before;
        nothing.pause(&cluster, &mut writers, switching).await?;
    }

    let mut table = Table::new(
        format!(
            "switch: {NODES} nodes, {} keys, {} writers, {} rounds",
            args.keys, args.writers, args.rounds
        ),
        &Steps::HEADERS,
    );
    table.row(&upload.cells("upload, compiled everywhere"));
    for (name, steps) in [("activate", &activate), ("roll back", &roll_back)] {
        table.row(&steps.cells_with_verdict(name, MAX_PAUSE));
    }
    table.row(&nothing.cells("no switch, for as long"));
    table.row(&errors_row([&upload, &activate, &roll_back, &nothing]));
    Ok(table)
}

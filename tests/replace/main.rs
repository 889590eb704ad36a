//! Replaces the nodes of a cluster one by one with another build of the daemon, then goes back,
//! while clients read and write. `hack/upgrade.sh` builds both.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use rkv_tests::{Clients, Cluster, NodeSpec, Outcome};

/// Replaces the nodes of a cluster one by one with another build of rkvd, and back
#[derive(Debug, Parser)]
#[command(name = "rkv-replace")]
struct Flags {
    /// The build that the cluster starts with
    #[arg(long)]
    from: PathBuf,

    /// The build that replaces it
    #[arg(long)]
    to: PathBuf,

    /// Number of writers, and of readers
    #[arg(long, default_value_t = 16)]
    clients: usize,
}

fn with_daemon(daemon: &Path) -> impl Fn(&mut NodeSpec) {
    let daemon = daemon.to_owned();
    move |spec| spec.daemon = Some(daemon.clone())
}

/// Whether the older build can still run: the cluster must not use a newer log version.
async fn can_go_back(cluster: &mut Cluster, before: u32) -> bool {
    let leader = cluster.leader().await;
    cluster.client(leader).stats().await.log_version == before
}

#[tokio::main]
async fn main() -> ExitCode {
    let flags = Flags::parse();
    let mut cluster = Cluster::electing(&["--checkpoint-interval-ms", "1000"]);
    cluster.set_daemon(flags.from.clone());
    cluster.grow_to(3).await;
    let leader = cluster.leader().await;
    let version = cluster.client(leader).stats().await.log_version;

    for (direction, daemon) in [("forward", &flags.to), ("back", &flags.from)] {
        if direction == "back" && !can_go_back(&mut cluster, version).await {
            println!("back    skipped: the cluster uses entries that the older build cannot apply");
            continue;
        }
        let clients = Clients::start(&cluster, flags.clients);
        clients
            .replace_nodes(&mut cluster, with_daemon(daemon))
            .await;
        let report = clients.stop().await;
        println!(
            "{direction:<7} {} writes acknowledged, {} of unknown outcome, {} reads; the longest gap of a \
             writer: {} ms",
            report.history.count(Outcome::Acknowledged),
            report.history.count(Outcome::Unknown),
            report.reads,
            report.longest_gap.as_millis()
        );
        report.history.verify_everywhere(&mut cluster).await;
        cluster.assert_equal_digests().await;
    }
    println!("No acknowledged write was lost, and every refused request could be repeated.");
    ExitCode::SUCCESS
}

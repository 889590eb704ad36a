//! Replaces the nodes of a cluster one by one with another build of the daemon, goes back, goes forwards again and
//! finishes the upgrade, while clients read and write. Then it moves the keys to the newer store, and back.
//! `hack/upgrade.sh` builds both.

mod counters;
mod trial;

use std::path::PathBuf;

use clap::Parser;
use reqwest::Method;
use rkv_tests::Cluster;
use rkv_tests::wait::{TIMEOUT, until};
use serde::Deserialize;

use crate::trial::Trial;

/// Replaces the nodes of a cluster one by one with another build of rkvd, and back. Then upgrades it for good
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

    /// Use TLS, users and three state machines
    #[arg(long)]
    secure: bool,
}

/// `POST /upgrade`.
#[derive(Debug, Deserialize)]
struct Upgraded {
    log_version: u32,
}

#[tokio::main]
async fn main() {
    let flags = Flags::parse();
    let mut trial = Trial::start(&flags.from, flags.secure, flags.clients).await;
    let ids = trial.cluster.ids();
    let (first, others) = (ids[0], &ids[1..]);
    let older = newest_log_version(&trial.cluster, first).await;

    trial.replace(&ids, &flags.to).await;
    trial.end_phase("forward").await;
    let newer = newest_log_version(&trial.cluster, first).await;
    trial.replace(&ids, &flags.from).await;
    trial.end_phase("back").await;

    trial.replace(&[first], &flags.to).await;
    if older < newer {
        let too_early = async |cluster: &mut Cluster| finish_too_early(cluster, first).await;
        trial.step(too_early).await;
    }
    trial.replace(others, &flags.to).await;
    trial.end_phase("again").await;

    trial.log_version = newer;
    trial
        .step(async |cluster| finish(cluster, newer).await)
        .await;
    trial.step(take_backups).await;
    trial.replace(&ids, &flags.to).await;
    trial.end_phase("finish").await;

    trial.step(change_over).await;
    trial.replace(&ids, &flags.to).await;
    trial
        .step(async |cluster| drop(cluster.insist(Method::POST, "/fsm/rollback", &[200]).await))
        .await;
    trial.end_phase("store").await;
    println!(
        "No acknowledged write was lost, no node was repaired, and every refused request could be repeated."
    );
}

async fn newest_log_version(cluster: &Cluster, id: u64) -> u32 {
    cluster.client(id).stats().await.newest_log_version
}

/// Checks that the upgrade cannot be finished while only the node `upgraded` has the newer build.
async fn finish_too_early(cluster: &mut Cluster, upgraded: u64) {
    let lead = format!("/leader?id={upgraded}");
    until("the upgrade is refused", TIMEOUT, async || {
        cluster.insist(Method::POST, &lead, &[200]).await;
        let answer = cluster.client(upgraded).post("/upgrade", "").await;
        assert_ne!(answer.status, 200, "with older members: {answer}");
        answer.has_status(409)
    })
    .await;
}

async fn finish(cluster: &mut Cluster, log_version: u32) {
    let answer = cluster.insist(Method::POST, "/upgrade", &[200]).await;
    assert_eq!(answer.json::<Upgraded>().log_version, log_version);
}

/// Moves the keys to the store of the newer build.
async fn change_over(cluster: &mut Cluster) {
    let uploaded = cluster
        .insist(Method::POST, "/fsm/bundled", &[200, 201])
        .await;
    let uploaded: serde_json::Value = uploaded.json();
    assert_eq!(uploaded["description"]["stored"], true, "{uploaded}");
    let module = uploaded["module"].as_str().expect("an id");
    cluster
        .insist(
            Method::POST,
            &format!("/fsm/activate?module={module}"),
            &[200],
        )
        .await;
}

/// Makes each node write the state of all its machines under the new log version.
async fn take_backups(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster.client(id).wait_for("/backup").await;
    }
}

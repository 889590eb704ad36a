//! The trouble of a module stays its own: other commands go on, and nobody restarts a node.

use std::collections::BTreeSet;

use reqwest::Method;
use rkv_tests::Cluster;
use rkv_tests::wait::{check, eventually};

use crate::faults::start;

/// Waits until the only warning of each node begins with `name`.
async fn wait_for_warning(cluster: &Cluster, name: Option<&str>) {
    for id in cluster.ids() {
        let client = cluster.client(id);
        eventually("the nodes are ready and warn", async || {
            let answer = client.get("/readyz").await;
            let warnings = answer
                .text()
                .lines()
                .filter_map(|line| line.strip_prefix("[!]"));
            let names: BTreeSet<&str> = warnings
                .filter_map(|warning| warning.split(':').next())
                .collect();
            let is_expected = names == name.into_iter().collect();
            check(answer.status == 200 && is_expected, || answer.to_string())
        })
        .await;
    }
}

/// Every later command failed on what was due before it.
#[tokio::test]
async fn commands_go_on_after_a_timer_that_panics() {
    let (mut cluster, leader) = start(&[]).await;
    let client = cluster.client(leader);
    let apply = async |command: &str| client.apply(command.to_owned()).await;
    apply("add").await.expect(200);
    apply("panic-in 100").await.expect(200);
    wait_for_warning(&cluster, Some("timers")).await;
    assert_eq!(apply("add").await.expect(200).text(), "2");
    let view: serde_json::Value = client.get_json("/fsm").await;
    let warning = view["nodes"][0]["warnings"][0].as_str().unwrap_or_default();
    assert!(warning.contains("clock stands still"), "{view}");
    cluster.assert_equal_digests().await;

    // A restart replays the same. Another activation ends the trouble with its cause.
    let active = client.active_module().await;
    let reset = format!("/fsm/activate?module={active}&state=reset");
    client.post_ok(&reset, "").await;
    wait_for_warning(&cluster, None).await;
    assert_eq!(apply("add").await.expect(200).text(), "1");
}

/// The log was purged, and the next restart found a state that nobody could read.
#[tokio::test]
async fn a_module_that_cannot_read_its_snapshots_keeps_its_state_over_a_restart() {
    let flags = ["--snapshot-entries", "30", "--keep-entries", "5"];
    let (mut cluster, leader) = start(&flags).await;
    let client = cluster.client(leader);
    let apply = async |command: &str| {
        let answer = client.apply(command.to_owned()).await;
        answer.expect(200).text().to_owned()
    };
    apply("break-restore").await;
    for _ in 0..80 {
        apply("add").await;
    }
    wait_for_warning(&cluster, Some("snapshot")).await;
    cluster.kill_each(&cluster.ids());
    cluster.start_each(&cluster.ids());
    eventually("the state is whole after a restart", async || {
        let answer = client.try_send(Method::POST, "/fsm/query", "get").await?;
        answer.has_status(200)?;
        check(answer.text() == "80", || answer.to_string())
    })
    .await;
}

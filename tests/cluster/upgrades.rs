//! Clusters with nodes of two builds: this one, and this one with failpoints that simulate the
//! next: new fields in everything that is stored and sent, a new kind of log entry, and another
//! release of wasmtime. `hack/upgrade.sh` does the same with builds of two commits.

use reqwest::Method;
use rkv_tests::{Clients, Cluster, NodeSpec, assert_contains};

/// Frequent snapshots, so that nodes also read those of the other build.
const FLAGS: [&str; 2] = ["--checkpoint-interval-ms=200", "--snapshot-entries=500"];

fn next_build(spec: &mut NodeSpec) {
    spec.failpoints = Some("next-version=return;other-engine=return".to_owned());
}

/// Like [`next_build`], and the node proposes an entry that only the next build can apply.
fn next_build_with_its_entries(spec: &mut NodeSpec) {
    let failpoints = "next-version=return;other-engine=return;next-entry=return";
    spec.failpoints = Some(failpoints.to_owned());
}

fn this_build(spec: &mut NodeSpec) {
    spec.failpoints = None;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_rolling_upgrade_and_downgrade_cause_no_outage() {
    let mut cluster = Cluster::start_electing(3, &FLAGS).await;
    let clients = Clients::start(&cluster, 16);
    clients.replace_nodes(&mut cluster, next_build).await;
    clients.replace_nodes(&mut cluster, this_build).await;
    let report = clients.stop().await;
    println!("the longest gap of a writer: {:?}", report.longest_gap);
    report.history.verify_everywhere(&mut cluster).await;
    cluster.assert_equal_digests().await;
    for id in cluster.ids() {
        assert_eq!(cluster.client(id).stats().await.fsm.repairs, 0);
    }
}

/// The engine's version was once part of its fingerprint, so all nodes lost their state after an
/// update of wasmtime.
#[tokio::test]
#[ignore = "needs much time"]
async fn nodes_keep_their_state_with_a_new_engine_version() {
    let mut cluster = Cluster::start(3).await;
    cluster.leader_client().await.put("key", "value").await;
    cluster.kill_together(&cluster.ids());
    for id in cluster.ids() {
        cluster.node_mut(id).start_with(Some("other-engine=return"));
    }
    cluster.ready().await;
    for id in cluster.ids() {
        let value = cluster.client(id).stale_value("key").await;
        assert_eq!(value.as_deref(), Some(&b"value"[..]));
    }
}

async fn wait_for_log_version(cluster: &mut Cluster, version: u32) {
    for id in cluster.ids() {
        cluster
            .client(id)
            .wait_for_stats("the log version is in use", |stats| {
                stats.log_version == version
            })
            .await;
    }
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_new_log_format_version_is_enabled_only_after_every_member_supports_it() {
    let mut cluster = Cluster::start_with(3, &FLAGS).await;
    let old = cluster.follower().await;
    let others = cluster.others(old);
    for &id in &others {
        cluster.node_mut(id).stop().await;
        next_build_with_its_entries(cluster.node_mut(id).spec_mut());
        cluster.restart(id).await;
    }
    // The leader proposes the new entry with each checkpoint, and a checkpoint follows each write.
    let clients = Clients::start(&cluster, 4);
    for _ in 0..5 {
        clients.progress().await;
    }
    let current = cluster.client(old).stats().await.newest_log_version;
    wait_for_log_version(&mut cluster, current).await;
    cluster.client(old).get("/health").await.expect(200);

    cluster.node_mut(old).stop().await;
    next_build_with_its_entries(cluster.node_mut(old).spec_mut());
    cluster.restart(old).await;
    clients.progress().await;
    // An entry that needs the next version is refused, and does not raise the version by itself.
    wait_for_log_version(&mut cluster, current).await;
    cluster.insist(Method::POST, "/upgrade", &[200]).await;
    let next = cluster.client(old).stats().await.newest_log_version;
    wait_for_log_version(&mut cluster, next).await;

    // A downgrade is no longer possible: the older build reports that, and the others go on.
    cluster.node_mut(old).stop().await;
    this_build(cluster.node_mut(old).spec_mut());
    cluster.node_mut(old).start();
    let (client, reason) = (cluster.client(old), format!("log version {next}"));
    let refusal = client.wait_for_text("/health", 503, &reason).await;
    assert_contains!(refusal.problem(503).detail, &reason);
    clients.progress().await;
    cluster.node_mut(old).kill9();
    next_build_with_its_entries(cluster.node_mut(old).spec_mut());
    cluster.restart(old).await;
    let report = clients.stop().await;
    report.history.verify_everywhere(&mut cluster).await;
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn a_build_that_is_too_old_cannot_join() {
    let mut cluster = Cluster::empty(&FLAGS);
    let founder = cluster.prepare();
    next_build_with_its_entries(cluster.node_mut(founder).spec_mut());
    cluster.restart(founder).await;
    cluster.client(founder).put("key", "value").await;
    cluster.insist(Method::POST, "/upgrade", &[200]).await;
    let next = cluster.client(founder).stats().await.newest_log_version;
    wait_for_log_version(&mut cluster, next).await;
    let newcomer = cluster.prepare();
    let exit = cluster.node_mut(newcomer).run_to_exit().await;
    assert_ne!(exit.status.code(), Some(0));
    let reason = format!("log version {next}");
    assert_contains!(exit.log, &reason);
}

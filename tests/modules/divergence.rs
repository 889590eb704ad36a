//! A node whose results differ is detected, stops serving and takes the state of another one.

use reqwest::Method;
use rkv_tests::views::Stats;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Cluster, assert_contains};

use crate::guests::{quota, upload};

/// Frequent checkpoints, to find differences quickly. Few snapshots, so that the node must be
/// repaired by a peer.
const FLAGS: [&str; 2] = ["--checkpoint-interval-ms=200", "--snapshot-entries=100"];

/// Restarts a node so that it applies one later command wrongly.
async fn corrupt_a_command(cluster: &mut Cluster, id: u64) {
    // The first ones are replayed from the log.
    let failpoints = "command-garbled=150*off->1*return->off";
    cluster.restart_with(id, Some(failpoints)).await;
}

async fn write(cluster: &mut Cluster, from: u32) {
    for n in from..from + 200 {
        let leader = cluster.leader().await;
        cluster
            .client(leader)
            .put(&format!("key-{n}"), n.to_string())
            .await;
    }
}

async fn assert_repaired(cluster: &mut Cluster, id: u64) {
    eventually("the node was repaired", async || {
        let stats = cluster.client(id).stats().await;
        let good = stats.fsm.repairs > 0 && stats.fsm.quarantine.is_none();
        check(good, || format!("{:?}", stats.fsm))
    })
    .await;
    cluster.client(id).get("/health").await.expect(200);
    cluster.node(id).wait_for_log("quarantined").await;
    cluster.assert_equal_digests().await;
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn a_follower_with_a_wrong_state_is_repaired() {
    let mut cluster = Cluster::start_with(3, &FLAGS).await;
    let follower = cluster.follower().await;
    corrupt_a_command(&mut cluster, follower).await;
    write(&mut cluster, 0).await;
    assert_repaired(&mut cluster, follower).await;
}

#[tokio::test]
async fn a_leader_with_a_wrong_state_steps_down_and_is_repaired() {
    let mut cluster = Cluster::start_with(3, &FLAGS).await;
    let diverged = cluster.follower().await;
    corrupt_a_command(&mut cluster, diverged).await;
    // Restart the leader until this node is elected.
    while cluster.leader().await != diverged {
        let leader = cluster.leader().await;
        cluster.node_mut(leader).stop().await;
        cluster.restart(leader).await;
    }
    for n in 0..200 {
        // Some requests fail until the wrong leader has been replaced.
        let leader = cluster.leader().await;
        let path = format!("/keys/key-{n}?val={n}");
        let _ = cluster.client(leader).post(&path, "").await;
    }
    assert_repaired(&mut cluster, diverged).await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_node_with_an_incompatible_wasm_engine_is_unhealthy_and_blocks_activations() {
    let mut cluster = Cluster::start_with(3, &FLAGS).await;
    let module = upload(&mut cluster, quota()).await;
    let diverged = cluster.follower().await;
    cluster.node_mut(diverged).kill9();
    cluster
        .node_mut(diverged)
        .start_with(Some("other-results=return"));
    let refusal = cluster
        .client(diverged)
        .wait_for_text("/health", 503, "another engine")
        .await;
    assert_contains!(refusal.problem(503).detail, "another engine");
    // It still counts for the quorum, but an activation has to wait for it.
    let client = cluster.client(cluster.others(diverged)[0]);
    for n in 0..250 {
        let path = format!("/keys/key-{n}?val={n}");
        let answer = client.try_follow(Method::POST, &path, "").await;
        answer.expect("an answer").expect(200);
    }
    let target = format!("/fsm/activate?module={module}");
    let refused = client.try_follow(Method::POST, &target, "").await;
    let detail = refused.expect("an answer").problem(409).detail;
    assert_contains!(detail, &diverged.to_string());

    cluster.restart_with(diverged, None).await;
    cluster.assert_equal_digests().await;
    cluster.assert_same_state().await;
}

/// Without checkpoints no repair happens, so the activation alone must restore its state.
#[tokio::test]
#[ignore = "needs much time"]
async fn an_activation_from_a_snapshot_restores_the_state_of_a_quarantined_node() {
    let flags = ["--checkpoint-interval-ms=3600000", "--snapshot-entries=60"];
    let mut cluster = Cluster::empty(&flags);
    cluster.found_in_memory();
    cluster.grow_to(3).await;
    let module = upload(&mut cluster, quota()).await;
    write(&mut cluster, 0).await;
    let diverged = cluster.follower().await;
    // More than the 200 writes: after a failure during their replay, the first check would repair the node.
    let failpoints = "apply-fails=230*off->1*return->off";
    cluster.restart_with(diverged, Some(failpoints)).await;
    let client = cluster.client(cluster.others(diverged)[0]);
    eventually("the node has lost its state", async || {
        client.post_ok("/keys/more?val=x", "").await;
        let stats = cluster.client(diverged).stats().await;
        check(stats.fsm.quarantine.is_some(), || format!("{stats:?}"))
    })
    .await;
    let target = format!("/fsm/activate?module={module}&from=snapshot");
    client.post_ok(&target, "").await;
    cluster.assert_equal_digests().await;
    assert_eq!(cluster.client(diverged).stats().await.fsm.repairs, 0);
    cluster.assert_same_state().await;
}

/// These nodes replay earlier activations whose results they cannot compute. `state=reset` once did
/// not help them.
#[tokio::test]
#[ignore = "needs much time"]
async fn a_cluster_with_an_incompatible_wasm_engine_can_reset_its_state() {
    let mut cluster = Cluster::start_with(3, &FLAGS).await;
    let module = upload(&mut cluster, quota()).await;
    let leader = cluster.leader().await;
    let target = format!("/fsm/activate?module={module}");
    cluster.client(leader).post_ok(&target, "").await;
    let ids = cluster.ids();
    cluster.kill_together(&ids);
    for id in ids {
        cluster
            .node_mut(id)
            .start_with(Some("other-results=return"));
    }
    let client = cluster.client(leader);
    eventually("the state is reset", async || {
        let path = format!("{target}&state=reset");
        let answer = client.try_follow(Method::POST, &path, "").await?;
        answer.has_status(200)
    })
    .await;
    cluster.ready().await;
    write(&mut cluster, 0).await;
    cluster.assert_equal_digests().await;
    cluster.assert_same_state().await;
}

/// If the results of a module depend on the node, they differ again after each repair. That once
/// sent 4,147 snapshots to one node within 40 s. Here one node applies all commands wrongly.
#[tokio::test]
#[ignore = "needs much time"]
async fn repairs_stop_if_the_results_keep_differing() {
    let mut cluster = Cluster::start_with(3, &FLAGS).await;
    let diverged = cluster.follower().await;
    cluster.node_mut(diverged).kill9();
    cluster
        .node_mut(diverged)
        .start_with(Some("command-garbled=return"));
    let client = cluster.client(cluster.others(diverged)[0]);
    let differing = cluster.client(diverged);
    let stats = async || {
        let stats = differing.try_send(Method::GET, "/stats", "").await?;
        Ok::<_, String>(stats.expect(200).json::<Stats>().fsm)
    };
    let mut written = 0;
    let mut put = async || {
        written += 1;
        let path = format!("/keys/key-{written}?val={written}");
        client.post_ok(&path, "").await;
    };
    eventually("the node stops repairs and names the module", async || {
        put().await;
        let quarantine = stats().await?.quarantine.unwrap_or_default();
        check(quarantine.contains("rkvd fsm check"), || quarantine)
    })
    .await;
    let repairs = stats().await.expect("stats").repairs;
    assert!((1..=3).contains(&repairs), "{repairs} repairs");
    for _ in 0..200 {
        put().await;
    }
    let later = stats().await.expect("stats");
    assert!(
        later.quarantine.is_some() && later.repairs == repairs,
        "{later:?}"
    );

    // Another module ends the quarantine.
    let module = upload(&mut cluster, quota()).await;
    let target = format!("/fsm/activate?module={module}");
    client.post_ok(&target, "").await;
    eventually("the node is back in service", async || {
        let quarantine = stats().await?.quarantine;
        check(quarantine.is_none(), || format!("{quarantine:?}"))
    })
    .await;
}

//! Nodes that run, and make no progress. `tests/routines` has the same faults with real volumes and firewalls.

use reqwest::Method;
use rkv_tests::command_line::said;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, assert_contains};

async fn wait_for_successor(client: &Client, old: u64) {
    eventually("another node leads", async || {
        let _ = client.try_send(Method::POST, "/keys/busy", "x").await;
        let leader = client.stats().await.leader;
        check(leader.is_some_and(|id| id != old), || format!("{leader:?}"))
    })
    .await;
}

#[tokio::test]
async fn a_leader_with_a_closed_raft_port_transfers_leadership_and_is_named_in_a_warning() {
    let (mut cluster, links) = Cluster::start_linked(3, &[]).await;
    let old = cluster.leader().await;
    let through = cluster.others(old)[0];
    let client = cluster.client(through);
    links.close_port(old);
    wait_for_successor(&client, old).await;
    client.put("during", "x").await;
    let warning = format!("node {through} makes no progress with node {old}");
    client.wait_for_text("/readyz?verbose", 200, &warning).await;
    let series = format!("rkv_raft_peer_stall_seconds{{peer=\"{old}\",cause=\"silent\"}}");
    client.wait_for_text("/metrics", 200, &series).await;
    cluster
        .client(old)
        .wait_for_text("/readyz", 503, "[-]quorum")
        .await;
    let endpoints = [old, through].map(|id| cluster.http_addr(id));
    let status = said(&endpoints, &["status"], 0).await;
    assert_contains!(status, "\tleader", &warning);
    links.heal();
    cluster.ready().await;
    cluster.client(old).assert_value("during", "x").await;
}

#[tokio::test]
async fn a_leader_with_a_closed_raft_port_keeps_leading_if_no_other_node_can_take_over() {
    let (mut cluster, links) = Cluster::start_linked(3, &[]).await;
    let leader = cluster.leader().await;
    let [follower, dead] = cluster.others(leader)[..] else {
        unreachable!()
    };
    cluster.node_mut(dead).kill9();
    links.close_port(leader);
    let client = cluster.client(follower);
    client
        .wait_for_text("/readyz", 503, "requests do not reach the leader")
        .await;
    client.get("/health").await.expect(200);
    // The follower hears from nobody, but the leader's process still answers at its address for clients.
    let status = client
        .wait_for_text("/stats?scope=cluster", 200, "no_majority")
        .await;
    assert!(!status.text().contains("rkvd recover"), "{status}");
    cluster.client(leader).put("during", "x").await;
    assert!(!cluster.node(leader).log().contains("hands over"));

    cluster.node_mut(leader).kill9();
    client
        .wait_for_text("/stats?scope=cluster", 200, "rkvd recover")
        .await;
}

#[tokio::test]
async fn a_leader_with_a_stalled_disk_transfers_leadership_and_is_named_in_a_warning() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let slow = cluster.follower().await;
    let stall = "log-before-commit=100*off->sleep(20000)";
    cluster.restart_with(slow, Some(stall)).await;
    let client = cluster.client(cluster.others(slow)[0]);
    client.post_ok(&format!("/leader?id={slow}"), "").await;
    let events = cluster.client(slow).listen("/fsm/events", None).await;
    // Each write takes a commit, so that the stall begins.
    for number in 0..100 {
        client.put("key", number.to_string()).await;
    }
    wait_for_successor(&client, slow).await;
    let warning = format!("disk: node {slow} has waited");
    client
        .wait_for_text("/stats?scope=cluster", 200, &warning)
        .await;
    client.assert_value("key", "99").await;
    events.expect("a stream").end().await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_cluster_whose_disks_are_all_slow_keeps_its_leader() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    for id in cluster.ids() {
        let stall = "log-before-commit=100*off->sleep(3000)";
        cluster.restart_with(id, Some(stall)).await;
    }
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    let (term, mut slow_writes) = (client.stats().await.term, 0);
    while slow_writes < 5 {
        let _ = client.try_send(Method::POST, "/keys/key", "x").await;
        let status = client.get("/stats").await;
        slow_writes += usize::from(status.text().contains("has waited"));
    }
    let stats = client.stats().await;
    assert_eq!((stats.leader, stats.term), (Some(leader), term));
}

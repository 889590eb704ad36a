//! A write that is repeated with its `Idempotency-Key` is applied once.

use reqwest::Method;
use rkv_tests::{Client, Cluster, SteadyCluster};

async fn add(client: &Client, key: &str, number: u32) -> rkv_tests::Answer {
    let path = format!("/keys/idempotent?add={number}");
    let headers = [("idempotency-key", key)];
    client.send_with(Method::PATCH, &path, &headers, "").await
}

#[tokio::test]
async fn a_retried_write_returns_the_original_response_on_leader_and_follower() {
    let steady = SteadyCluster::start().await;
    let [leader, follower] = steady.roles();
    assert_eq!(add(&follower, "first", 1).await.expect(200).text(), "1");
    assert_eq!(add(&leader, "second", 1).await.expect(200).text(), "2");
    for client in [&leader, &follower] {
        assert_eq!(add(client, "first", 1).await.expect(200).text(), "1");
    }
    let problem = add(&leader, "first", 2).await.problem(422);
    assert_eq!(problem.code, "idempotency_key_reused");
    leader.assert_value("idempotent", "2").await;
    add(&leader, "", 1).await.problem(400);
}

#[tokio::test]
async fn the_stored_response_survives_a_failover_and_a_restart_from_a_snapshot() {
    let flags = ["--snapshot-entries", "20", "--keep-entries", "2"];
    let mut cluster = Cluster::start_with(3, &flags).await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    assert_eq!(add(&client, "k", 1).await.expect(200).text(), "1");
    for number in 0..60 {
        client.put("other", number.to_string()).await;
    }
    cluster.node_mut(leader).kill9();
    let next = cluster.leader().await;
    assert_eq!(
        add(&cluster.client(next), "k", 1).await.expect(200).text(),
        "1"
    );
    cluster.restart(leader).await;
    for id in cluster.ids() {
        cluster.kill_and_restart(id).await;
    }
    let leader = cluster.leader().await;
    assert_eq!(
        add(&cluster.client(leader), "k", 1)
            .await
            .expect(200)
            .text(),
        "1"
    );
}

//! Modules and state machines are changed while a voter is down.

use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Cluster, assert_contains};
use serde_json::Value;

use crate::guests::{faulty, faulty_next, quota, upload};
use crate::machines::start;

async fn changes_reach_a_voter_that_returns(flags: &[&str]) {
    let mut cluster = Cluster::start_with(3, flags).await;
    let (leader, down) = (cluster.leader().await, cluster.follower().await);
    let client = cluster.client(leader);
    client.put("before", "x").await;
    let bundled = client.active_module().await;
    cluster.node_mut(down).kill9();

    let module = upload(&mut cluster, quota()).await;
    let activate = format!("/fsm/activate?module={module}");
    let switched: Value = client.post(&activate, "").await.expect(200).json();
    let warnings = switched["warnings"].to_string();
    assert_contains!(warnings, &format!("nodes [{down}]"));
    client.put("dropped", "x").await;
    let rollback = "/fsm/rollback?state=previous";
    client.post(rollback, "").await.expect(200);
    let raise = format!("/fsm/activate?module={bundled}&quota_mb=777");
    client.post(&raise, "").await.expect(200);
    let counter = upload(&mut cluster, faulty()).await;
    let add = format!("/machines/counter?module={counter}");
    client.send(Method::PUT, &add, "").await.expect(201);
    for _ in 0..60 {
        client.command("counter", "add").await;
    }

    cluster.restart(down).await;
    let returned = cluster.client(down);
    assert_eq!(returned.keys().await, ["before"]);
    assert_eq!(returned.query("counter", "get").await, "60");
    let stats: Value = returned.get_json("/stats").await;
    assert_eq!(stats["fsm"]["map"]["quota_bytes"], 777 << 20);
    assert_eq!(stats["fsm"]["repairs"], 0);
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn a_voter_that_was_down_gets_the_changes_from_the_log() {
    changes_reach_a_voter_that_returns(&[]).await;
}

#[tokio::test]
async fn a_voter_that_was_down_gets_the_changes_from_a_snapshot() {
    changes_reach_a_voter_that_returns(&["--snapshot-entries", "10", "--keep-entries", "1"]).await;
}

#[tokio::test]
async fn a_voter_that_was_down_catches_up_after_a_module_is_activated_from_a_snapshot() {
    let (mut cluster, client) = start(&["one"], &[]).await;
    let down = cluster.follower().await;
    cluster.node_mut(down).kill9();
    client.command("one", "add").await;
    let next = upload(&mut cluster, faulty_next()).await;
    let activate = format!("/machines/one/activate?module={next}&from=snapshot");
    client.post(&activate, "").await.expect(200);
    client.command("one", "add").await;
    let expected = client.query("one", "get").await;

    cluster.restart(down).await;
    let returned = cluster.client(down);
    eventually("the node has the state", async || {
        let answer = returned.post("/machines/one/query", "get").await;
        check(answer.text() == expected, || answer.to_string())
    })
    .await;
    cluster.assert_equal_digests().await;
}

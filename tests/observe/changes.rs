//! Changes of the leader and of the members in the log and in `/servers`.

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster};
use serde::Deserialize;
use serde_json::Value;

/// A line of the log. Duplicate fields are an error, so parsing also detects them.
#[derive(Debug, Deserialize)]
struct Line {
    level: String,
    target: String,
    message: String,
    #[serde(flatten)]
    fields: serde_json::Map<String, Value>,
}

fn lines(cluster: &Cluster, id: u64) -> Vec<Line> {
    let log = cluster.node(id).log();
    let parsed = log
        .lines()
        .map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}")));
    parsed.collect()
}

/// Waits for a line with this message and field.
async fn wait_for_line(cluster: &Cluster, id: u64, message: &str, field: &str, value: &Value) {
    let what = format!("node {id} logs '{message}' with {field}={value}");
    eventually(&what, async || {
        let lines = lines(cluster, id);
        let found = lines
            .iter()
            .any(|line| line.message == message && line.fields.get(field) == Some(value));
        check(found, || format!("{lines:#?}"))
    })
    .await;
}

#[tokio::test]
async fn every_node_logs_a_change_of_the_leader() {
    let mut cluster = Cluster::start(3).await;
    let old = cluster.leader().await;
    cluster.node_mut(old).kill9();
    let new = cluster.leader().await;
    let term = cluster.client(new).stats().await.term;
    let message = "this node has become the leader";
    wait_for_line(&cluster, new, message, "term", &term.into()).await;
    for id in cluster.running().into_iter().filter(|id| *id != new) {
        wait_for_line(&cluster, id, "another node leads", "leader", &new.into()).await;
    }
    let next = cluster.follower().await;
    let path = format!("/leader?id={next}");
    cluster.client(new).post(&path, "").await.expect(200);
    let message = "this node has stepped down";
    wait_for_line(&cluster, new, message, "term", &term.into()).await;
}

/// With two of three nodes dead there is no election, so the last node stays without a leader.
#[tokio::test]
async fn a_node_logs_that_the_leader_is_lost() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    cluster.node_mut(follower).kill9();
    cluster.node_mut(leader).kill9();
    let last = cluster.running()[0];
    let message = "the leader is lost";
    wait_for_line(&cluster, last, message, "leader", &leader.into()).await;
}

#[tokio::test]
async fn every_node_logs_the_members_and_no_line_has_duplicate_fields_or_rust_syntax() {
    let cluster = Cluster::start(2).await;
    for id in cluster.ids() {
        let message = "the members of the cluster";
        wait_for_line(&cluster, id, message, "voters", &"[1, 2]".into()).await;
        for line in lines(&cluster, id) {
            assert!(line.target.starts_with("rkv"), "{line:?}");
            assert!(!line.level.is_empty(), "{line:?}");
            for value in line.fields.values() {
                assert!(!value.to_string().contains("Some("), "{line:?}");
            }
        }
    }
}

async fn wait_for_reachable(node: &Client, id: u64, reachable: bool) {
    let what = format!("node {id} is shown with reachable={reachable}");
    eventually(&what, async || {
        let servers = node.servers().await;
        let server = servers.iter().find(|server| server.id == id);
        let server = server.ok_or("it is no member")?;
        check(server.reachable == reachable, || format!("{servers:?}"))
    })
    .await;
}

#[tokio::test]
async fn every_node_shows_a_dead_member_as_unreachable() {
    let mut cluster = Cluster::start(3).await;
    let dead = cluster.follower().await;
    cluster.node_mut(dead).kill9();
    for id in cluster.running() {
        wait_for_reachable(&cluster.client(id), dead, false).await;
        wait_for_reachable(&cluster.client(id), id, true).await;
    }
    cluster.restart(dead).await;
    for id in cluster.ids() {
        wait_for_reachable(&cluster.client(id), dead, true).await;
    }
}

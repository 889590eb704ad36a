//! `--etcd-health`, and the signals of a cluster without a majority.

use std::collections::BTreeSet;

use rkv_tests::command_line::said;
use rkv_tests::{Answer, Client, Cluster, NamedNodes, Traffic, assert_contains};
use serde_json::{Value, json};

use crate::page::Page;

const ETCD_HEALTH: &[&str] = &["--etcd-health"];
const HEALTHY: &str = r#"{"health":"true","reason":""}"#;

/// The request of `etcdctl endpoint health`.
async fn read_health_key(node: &Client) -> Answer {
    node.post("/v3/kv/range", r#"{"key":"aGVhbHRo"}"#).await
}

/// A balancer kept such a follower in its pool.
#[tokio::test]
async fn a_follower_that_is_cut_off_is_unhealthy_and_alive() {
    let (mut cluster, links) = Cluster::start_linked(3, ETCD_HEALTH).await;
    let id = cluster.follower().await;
    let node = cluster.client(id);
    let others = BTreeSet::from_iter(cluster.others(id));
    links.partition(&BTreeSet::from([id]), &others, Traffic::Drop);
    // Already before the node has missed its leader.
    node.get("/health").await.expect(503);
    let no_leader = r#"{"health":"false","reason":"RAFT NO LEADER"}"#;
    node.wait_for_text("/health", 503, no_leader).await;
    node.wait_for_text("/readyz", 503, "[-]linearizable_read failed: ")
        .await;
    let local = node.get("/health?serializable=true").await.expect(200);
    assert_eq!(local.text(), HEALTHY);
    let live = node.get("/livez?verbose").await.expect(200);
    assert_eq!(live.text(), "[+]serializable_read ok\nok\n");
    for path in ["/readyz?exclude=linearizable_read", "/readyz/non_learner"] {
        assert_eq!(node.get_text(path).await, "ok\n");
    }
    links.heal();
    node.wait_for("/health").await;
}

#[tokio::test]
async fn an_alarm_fails_health_unless_it_is_excluded() {
    let (_cluster, node) = Cluster::single(ETCD_HEALTH).await;
    assert_eq!(node.get("/health").await.expect(200).text(), HEALTHY);
    let raise = r#"{"action":"ACTIVATE","memberID":1,"alarm":"NOSPACE"}"#;
    node.post("/v3/maintenance/alarm", raise).await.expect(200);
    node.wait_for_text("/health?serializable=true", 503, "ALARM NOSPACE")
        .await;
    for path in ["/health?exclude=NOSPACE", "/livez", "/readyz"] {
        node.get(path).await.expect(200);
    }
}

/// A script that rebuilt the hosts in turn lost the majority, because a learner was healthy.
#[tokio::test]
async fn a_wiped_node_is_healthy_only_after_becoming_a_voter_again() {
    let mut nodes = NamedNodes::new(3, ETCD_HEALTH);
    (1..=3).for_each(|position| nodes.start_node(position));
    // The founder is not ready while it has the only vote.
    nodes.client(1).wait_for("/readyz").await;
    assert_eq!(nodes.client(1).stats().await.voters.len(), 3);
    nodes.voters(3).await;
    nodes.wipe(3);
    nodes.start_node(3);
    let node = nodes.client(3);
    node.wait_for("/health?serializable=true").await;
    let stats = node.stats().await;
    assert!(stats.voters.contains(&stats.id), "{stats:?}");
    node.wait_for("/health").await;
    read_health_key(&node).await.expect(200);
}

#[tokio::test]
async fn a_node_that_waits_to_join_is_unhealthy() {
    let mut named = NamedNodes::new(3, ETCD_HEALTH);
    named.start_node(1);
    let path = "/health?serializable=true";
    named
        .client(1)
        .wait_for_text(path, 503, r#""health":"false""#)
        .await;

    let mut cluster = Cluster::empty(ETCD_HEALTH);
    let id = cluster.prepare();
    let unreachable = cluster.raft_addr(id);
    cluster.node_mut(id).spec_mut().join = vec![unreachable];
    cluster.node_mut(id).start();
    let node = cluster.client(id);
    node.wait_for_text(path, 503, "does not vote").await;
    assert_contains!(read_health_key(&node).await.text(), "does not vote");
    node.get("/livez").await.expect(200);
}

#[tokio::test]
async fn a_node_added_as_a_learner_answers_health_checks_like_an_etcd_learner() {
    let mut nodes = NamedNodes::new(1, ETCD_HEALTH);
    nodes.start_node(1);
    nodes.voters(1).await;
    let second = nodes.prepare();
    let url = format!("http://{}", nodes.node(second).spec().raft_addr);
    let add = json!({ "peerURLs": [url], "isLearner": true }).to_string();
    let first = nodes.client(1);
    first.post("/v3/cluster/member/add", add).await.expect(200);
    nodes.start_node(second);
    let learner = nodes.client(second);
    learner.wait_for("/health").await;
    learner
        .wait_for_text("/readyz", 503, "[-]non_learner failed: ")
        .await;
    let probed = read_health_key(&learner).await;
    assert_contains!(probed.text(), "rpc not supported for learner");
    let other_key = r#"{"key":"YQ=="}"#;
    learner.post("/v3/kv/range", other_key).await.expect(200);
}

/// `rkv status` called the survivor the leader, without a warning.
#[tokio::test]
async fn quorum_loss_is_reported_first_in_the_status_and_no_node_is_shown_as_leader() {
    let mut cluster = Cluster::start(3).await;
    let survivor = cluster.leader().await;
    let others = cluster.others(survivor);
    cluster.kill_together(&others);
    let nodes = [cluster.http_addr(survivor)];
    let status = said(&nodes, &["status"], 0).await;
    let first = "no majority: 1 of 3 nodes answering, 2 needed";
    assert!(status.starts_with(first), "{status}");
    assert!(!status.contains("\tleader"), "{status}");
    assert_eq!(status.matches("\tsilent").count(), 2, "{status}");
    let dir = cluster.data_dir(survivor);
    let recover = format!("rkvd recover --data-dir {} --yes\n", dir.display());
    assert_contains!(status, &recover);

    let node = cluster.client(survivor);
    node.wait_for_text("/readyz", 503, "[-]quorum failed: ")
        .await;
    let page = Page::of(&node).await;
    for name in [
        "rkv_ready",
        "rkv_raft_has_leader",
        "rkv_raft_is_leader",
        "etcd_server_has_leader",
        "etcd_server_is_leader",
    ] {
        assert_eq!(page.value(name), Some(0.0), "{name}");
    }
    assert!(node.servers().await.iter().all(|server| !server.leader));
    let of_etcd: Value = node.post("/v3/maintenance/status", "{}").await.json();
    assert_eq!(of_etcd["errors"], json!(["etcdserver: no leader"]));
    assert_eq!(node.get_text("/health").await, "health");
}

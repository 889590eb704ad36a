//! Removing nodes. The id of a removed node cannot be used again.

use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, assert_contains};

fn target(cluster: &Cluster, route: &str, id: u64) -> String {
    format!("/{route}/{id}?addr={}", cluster.raft_addr(id))
}

async fn remove(cluster: &Cluster, through: &Client, id: u64) {
    through
        .follow(Method::DELETE, &target(cluster, "nodes", id), "")
        .await
        .expect(200);
}

async fn assert_members(node: &Client, expected: &[u64]) {
    eventually(&format!("the members are {expected:?}"), async || {
        let mut ids: Vec<_> = node
            .servers()
            .await
            .iter()
            .map(|server| server.id)
            .collect();
        ids.sort_unstable();
        check(ids == expected, || format!("{ids:?}"))
    })
    .await;
}

#[tokio::test]
async fn a_follower_can_be_removed() {
    for route in ["nodes", "node", "join"] {
        let mut cluster = Cluster::start(3).await;
        let removed = cluster.follower().await;
        let leader = cluster.leader().await;
        let path = target(&cluster, route, removed);
        cluster.client(leader).delete(&path).await.expect(200);
        cluster.forget(removed);
        for id in cluster.ids() {
            let rest = cluster.ids();
            assert_members(&cluster.client(id), &rest).await;
            cluster.client(id).put("after-removal", "x").await;
        }
        cluster.assert_same_state().await;
    }
}

#[tokio::test]
async fn a_leader_can_be_removed() {
    let mut cluster = Cluster::start(3).await;
    let old = cluster.leader().await;
    cluster.client(old).put("before", "x").await;
    remove(&cluster, &cluster.client(old), old).await;
    cluster.forget(old);
    let new = cluster.leader().await;
    let rest = cluster.ids();
    assert_members(&cluster.client(new), &rest).await;
    cluster.client(new).put("after", "x").await;
    assert_eq!(cluster.client(new).keys().await, ["after", "before"]);
}

#[tokio::test]
async fn removing_a_dead_node_reduces_the_quorum() {
    let mut cluster = Cluster::start(3).await;
    let dead = cluster.follower().await;
    cluster.node_mut(dead).kill9();
    let leader = cluster.leader().await;
    remove(&cluster, &cluster.client(leader), dead).await;
    cluster.forget(dead);
    // The quorum of two nodes is two. If the dead node still counted, it would be two of three.
    let other = cluster.follower().await;
    remove(&cluster, &cluster.client(leader), other).await;
    cluster.forget(other);
    cluster.client(leader).put("single", "x").await;
    assert_eq!(cluster.client(leader).stats().await.voters, [leader]);
}

#[tokio::test]
async fn the_last_voter_is_not_removed() {
    let (cluster, client) = Cluster::single(&[]).await;
    let path = target(&cluster, "nodes", 1);
    client.delete(&path).await.problem(409);
    client.put("still-here", "x").await;
}

#[tokio::test]
async fn a_removed_node_can_only_return_with_a_new_id() {
    let mut cluster = Cluster::start(3).await;
    let retired = cluster.follower().await;
    let leader = cluster.leader().await;
    remove(&cluster, &cluster.client(leader), retired).await;
    cluster.node_mut(retired).kill9();

    std::fs::remove_dir_all(cluster.data_dir(retired)).expect("the data directory is there");
    let members = cluster.ids().into_iter().filter(|&id| id != retired);
    let members: Vec<_> = members.map(|id| cluster.http_addr(id)).collect();
    cluster.node_mut(retired).spec_mut().join = members.clone();
    let exit = cluster.node_mut(retired).run_to_exit().await;
    let line = exit.refusal();
    assert_contains!(line, &retired.to_string(), "new --id");

    let fresh = cluster.prepare();
    cluster.node_mut(fresh).spec_mut().join = members;
    cluster.forget(retired);
    cluster.restart(fresh).await;
    cluster.assert_same_state().await;
}

/// Waits until a removed node reports its removal, and checks all places where it does.
async fn assert_reports_removal(cluster: &Cluster, id: u64) {
    let node = cluster.client(id);
    eventually("the node reports its removal", async || {
        node.get("/health").await.has_status(503)
    })
    .await;
    let problem = node.get("/health").await.problem(503);
    assert_eq!(problem.code, "removed");
    assert!(!problem.retryable);
    assert_contains!(problem.detail, "new --id");
    let ready = node.get("/readyz").await.expect(503);
    assert_contains!(ready.text(), "[-]voter failed: node");
    for outdated in [
        "/servers",
        "/stats?scope=cluster",
        "/fsm",
        "/fsm/modules",
        "/ca.crt",
        "/auth",
        "/users",
        "/roles",
        "/tokens",
        "/whoami",
    ] {
        assert_eq!(node.get(outdated).await.problem(503).code, "removed");
    }
    // A restart would not help.
    node.get("/livez").await.expect(200);
    let stats: serde_json::Value = node.get_json("/stats").await;
    assert_eq!(stats["removed"], problem.detail.as_str(), "{stats}");
    cluster
        .node(id)
        .wait_for_log("was removed from its cluster")
        .await;
    let log = cluster.node(id).log();
    assert_eq!(
        log.matches("was removed from its cluster").count(),
        1,
        "{log}"
    );
}

/// Removed nodes once continued to ask for votes and reported that they were healthy.
#[tokio::test]
async fn a_running_node_learns_that_it_was_removed() {
    let mut cluster = Cluster::start(4).await;
    let removed = cluster.follower().await;
    let leader = cluster.leader_client().await;
    remove(&cluster, &leader, removed).await;
    assert_reports_removal(&cluster, removed).await;
    for id in cluster.ids().into_iter().filter(|id| *id != removed) {
        let stats: serde_json::Value = cluster.client(id).get_json("/stats").await;
        assert_eq!(stats["removed"], serde_json::Value::Null);
    }
    cluster.forget(removed);
    cluster.ready().await;
}

#[tokio::test]
async fn a_stopped_node_learns_at_its_start_that_it_was_removed() {
    let mut cluster = Cluster::start(3).await;
    let removed = cluster.follower().await;
    cluster.node_mut(removed).kill9();
    let leader = cluster.leader().await;
    remove(&cluster, &cluster.client(leader), removed).await;
    for join in [cluster.node(removed).spec().join.clone(), vec![]] {
        cluster.node_mut(removed).spec_mut().join = join;
        cluster.node_mut(removed).start();
        eventually("it answers", async || {
            let answer = cluster
                .client(removed)
                .try_send(Method::GET, "/state", "")
                .await;
            answer.map(drop).map_err(|error| error.to_string())
        })
        .await;
        assert_reports_removal(&cluster, removed).await;
        cluster.node_mut(removed).kill9();
    }
}

/// A node without a leader asks its peers whether it was removed. No answer must not count as yes.
#[tokio::test]
async fn an_isolated_node_does_not_report_a_removal() {
    let mut cluster = Cluster::start(3).await;
    let left = cluster.follower().await;
    let others = cluster.others(left);
    cluster.kill_together(&others);
    cluster.node(left).wait_for_log("there is no leader").await;
    cluster.client(left).get("/health").await.expect(200);
    cluster.start_each(&others);
    cluster.ready().await;
}

//! Two of three nodes are down: no write is acknowledged, every request is answered, and stale
//! reads work.

use std::time::{Duration, Instant};

use reqwest::Method;
use rkv_tests::wait::eventually;
use rkv_tests::{Answer, Client, Cluster, key_path};

/// The longest accepted answer time. The server's own timeout is lower, so only a hang exceeds it.
const BOUNDED: Duration = Duration::from_secs(20);

/// Checks that a request was answered in time, with one of the errors for a missing quorum.
async fn expect_no_quorum(answer: impl Future<Output = Answer>) -> Answer {
    let started = Instant::now();
    let answer = answer.await;
    let took = started.elapsed();
    assert!(took < BOUNDED, "{answer} after {took:?}");
    if answer.status == 504 {
        // Only for a write, which may still take effect.
        let problem = answer.problem(504);
        assert_eq!(problem.outcome.as_deref(), Some("unknown"), "{answer}");
        assert!(!problem.retryable, "{answer}");
    } else {
        assert!(answer.problem(503).retryable, "{answer}");
        assert!(
            answer.header("retry-after").parse::<u64>().is_ok(),
            "no Retry-After: {answer}"
        );
    }
    answer
}

/// Waits until a node knows that there is no leader, and so no longer redirects.
async fn wait_until_leaderless(node: &Client) {
    eventually("the node knows of no leader", async || {
        let answer = node.post("/keys/probe?val=x", "").await;
        match answer.status {
            503 => Ok(()),
            _ => Err(answer.to_string()),
        }
    })
    .await;
}

async fn check_without_quorum(node: &Client) {
    wait_until_leaderless(node).await;
    let write = expect_no_quorum(node.post("/keys/refused?val=x", "")).await;
    assert_eq!(
        write.problem(503).outcome.as_deref(),
        Some("not_applied"),
        "{write}"
    );
    tokio::join!(
        expect_no_quorum(node.delete("/keys/written")),
        expect_no_quorum(node.send(Method::PUT, "/leases/1", ""))
    );
    expect_no_quorum(node.post("/keys", r#"{"refused":"x"}"#)).await;
    expect_no_quorum(node.get(&key_path("written"))).await;
    expect_no_quorum(node.get("/keys")).await;
    assert_eq!(
        node.stale_value("written").await.expect("written before"),
        "x"
    );
    assert!(node.stale_keys().await.contains(&"written".to_owned()));
    let stats = node.cluster_stats().await;
    let reachable = stats.nodes.iter().filter(|node| node.reachable).count();
    assert_eq!((stats.nodes.len(), reachable), (3, 1), "{stats:?}");
    let unreachable = stats.nodes.iter().find(|node| !node.reachable);
    assert!(
        unreachable.is_some_and(|node| node.stats.is_none()),
        "{stats:?}"
    );
    for target in ["/stats", "/servers", "/state"] {
        node.get(target).await.expect(200);
    }
}

async fn cluster_with_a_key() -> Cluster {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    cluster.leader_client().await.put("written", "x").await;
    cluster.assert_same_state().await;
    cluster
}

async fn check_recovery(cluster: &mut Cluster, dead: &[u64]) {
    cluster.start_each(dead);
    cluster.ready().await;
    let leader = cluster.leader_client().await;
    leader.put("recovered", "x").await;
    leader.assert_value("written", "x").await;
    assert_eq!(
        leader.value("refused").await,
        None,
        "a refused write was done"
    );
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn a_single_remaining_follower_refuses_requests_that_need_a_quorum() {
    let mut cluster = cluster_with_a_key().await;
    let survivor = cluster.follower().await;
    let dead = cluster.others(survivor);
    cluster.kill_each(&dead);
    check_without_quorum(&cluster.client(survivor)).await;
    check_recovery(&mut cluster, &dead).await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_single_remaining_leader_refuses_requests_that_need_a_quorum() {
    let mut cluster = cluster_with_a_key().await;
    let survivor = cluster.leader().await;
    let dead = cluster.others(survivor);
    cluster.kill_each(&dead);
    // Until the leader notices, it accepts writes that cannot be committed. They must be answered,
    // too.
    expect_no_quorum(cluster.client(survivor).post("/keys/in-between?val=x", "")).await;
    check_without_quorum(&cluster.client(survivor)).await;
    check_recovery(&mut cluster, &dead).await;
}

#[tokio::test]
async fn concurrent_requests_without_a_quorum_are_all_answered() {
    let mut cluster = cluster_with_a_key().await;
    let survivor = cluster.leader().await;
    let dead = cluster.others(survivor);
    cluster.kill_each(&dead);
    let mut requests = tokio::task::JoinSet::new();
    for n in 0..100 {
        let node = cluster.client(survivor);
        requests.spawn(async move {
            expect_no_quorum(async {
                match n % 2 {
                    0 => node.post(&format!("/keys/piled-{n}?val=x"), "").await,
                    _ => node.get("/keys/written").await,
                }
            })
            .await
        });
    }
    assert_eq!(requests.join_all().await.len(), 100);
    check_recovery(&mut cluster, &dead).await;
}

#[tokio::test]
async fn two_of_three_nodes_serve_all_requests() {
    let mut cluster = cluster_with_a_key().await;
    let dead = cluster.follower().await;
    cluster.node_mut(dead).kill9();
    for id in cluster.running() {
        let node = cluster.client(id);
        node.put("two-left", id.to_string()).await;
        node.assert_value("two-left", id.to_string()).await;
    }
    check_recovery(&mut cluster, &[dead]).await;
}

#[tokio::test]
async fn a_leader_pauses_between_its_attempts_to_reach_a_dead_follower() {
    let mut cluster = Cluster::start(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    cluster.node_mut(follower).kill9();
    cluster.client(leader).put("key", "value").await;
    let address = cluster.raft_addr(follower);
    let listener = tokio::net::TcpListener::bind(address).await.unwrap();
    // A slow host only lowers the count. Without a backoff, it is in the thousands.
    let (started, mut attempts) = (Instant::now(), 0);
    while started.elapsed().as_secs() < 2 {
        listener.accept().await.unwrap();
        attempts += 1;
    }
    assert!(attempts < 200, "{attempts} connections");
}

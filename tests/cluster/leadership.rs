//! Leadership transfer, and removals that affect the leader or the quorum.

use reqwest::Method;
use rkv_tests::command_line::warned;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Cluster, Workload, assert_contains};
use serde::Deserialize;

#[derive(Debug, PartialEq, Deserialize)]
struct Leadership {
    leader: u64,
    term: u64,
}

fn removal(cluster: &Cluster, id: u64) -> String {
    format!("/nodes/{id}?addr={}", cluster.raft_addr(id))
}

/// Kills a follower of three nodes. Returns the leader, the other follower, and the dead one.
async fn lose_one(cluster: &mut Cluster) -> (u64, u64, u64) {
    let leader = cluster.leader().await;
    let others = cluster.others(leader);
    let (dead, alive) = (others[0], others[1]);
    cluster.node_mut(dead).kill9();
    (leader, alive, dead)
}

#[tokio::test]
async fn leadership_transfers_lose_no_write() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let workload = Workload::start(&cluster, "transfer", 4);
    let mut term = 0;
    for _ in 0..3 {
        let old = cluster.leader().await;
        let next_leader = cluster.follower().await;
        workload.progress(20).await;
        // Sent to the target, which redirects it to the leader.
        let target = format!("/leader?id={next_leader}");
        let answer = cluster
            .client(next_leader)
            .follow(Method::POST, &target, "")
            .await;
        let now: Leadership = answer.expect(200).json();
        assert!(
            now.leader == next_leader && now.term > term,
            "{now:?} after {term}"
        );
        term = now.term;
        let write = format!("/keys/by-{next_leader}?val=x");
        let redirect = cluster.client(old).post(&write, "").await;
        let leader = cluster.http_addr(next_leader);
        assert_eq!(redirect.location(), format!("http://{leader}{write}"));
        cluster
            .client(next_leader)
            .post(&write, "")
            .await
            .expect(200);
    }
    workload.progress(20).await;
    workload.stop().await.verify_everywhere(&mut cluster).await;
}

/// A vote must be saved before it is sent. Candidates once waited only 250 ms for it, so nodes with
/// slower disks never elected a leader.
#[tokio::test]
async fn nodes_with_slow_disks_elect_a_leader() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let ids = cluster.ids();
    cluster.kill_together(&ids);
    for &id in &ids {
        cluster
            .node_mut(id)
            .start_with(Some("log-before-commit=sleep(400)"));
    }
    cluster.leader_client().await.put("slowly", "x").await;
}

#[tokio::test]
async fn a_transfer_to_the_leader_or_to_a_dead_node_changes_nothing() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let dead = cluster.follower().await;
    let leader = cluster.leader().await;
    let term = cluster.client(leader).stats().await.term;
    let target = format!("/leader?id={leader}");
    let answer = cluster.client(leader).post(&target, "").await.expect(200);
    assert_eq!(answer.json::<Leadership>(), Leadership { leader, term });

    cluster.node_mut(dead).kill9();
    let target = format!("/leader?id={dead}");
    let problem = cluster.client(leader).post(&target, "").await.problem(409);
    assert_eq!(problem.code, "unfit_leader");
    assert_contains!(problem.detail, "does not answer");
    cluster
        .client(leader)
        .post("/keys/on?val=x", "")
        .await
        .expect(200);
    assert_eq!(cluster.client(leader).stats().await.term, term);
}

#[tokio::test]
async fn leadership_is_not_transferred_to_a_learner() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let learner = cluster.prepare();
    // It exits before it has stored an entry, so it stays a learner.
    cluster
        .node_mut(learner)
        .start_with(Some("log-before-commit=return"));
    client
        .wait_for_stats("there is a learner", |stats| stats.learners == [learner])
        .await;
    let target = format!("/leader?id={learner}");
    // The request that added it may still be waiting for it to catch up, and blocks others with
    // 503.
    let problem = eventually("the node is refused", async || {
        let answer = client.post(&target, "").await;
        check(answer.status != 503, || answer.to_string())?;
        Ok(answer.problem(409))
    })
    .await;
    assert_eq!(problem.code, "unfit_leader");
    assert_contains!(problem.detail, "learner");
    client.put("on", "x").await;
}

#[tokio::test]
async fn a_leader_transfers_leadership_before_it_is_removed() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let old = cluster.leader().await;
    let rest = cluster.others(old);
    let workload = Workload::start(&cluster, "removed", 4);
    workload.progress(20).await;
    // It hands over first, and passes the request on to the next leader.
    let target = removal(&cluster, old);
    cluster.client(old).delete(&target).await.expect(200);
    let next_leader = cluster.client(rest[0]).stats().await.leader;
    assert!(
        next_leader.is_some_and(|id| rest.contains(&id)),
        "{next_leader:?}"
    );
    workload.progress(20).await;
    let history = workload.stop().await;
    cluster.forget(old);
    let leader = cluster.leader_client().await;
    assert_eq!(leader.stats().await.voters, rest);
    history.verify_everywhere(&mut cluster).await;
}

#[tokio::test]
async fn a_removal_that_would_lose_the_quorum_is_refused() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let (leader, alive, dead) = lose_one(&mut cluster).await;
    for id in [alive, leader] {
        let target = removal(&cluster, id);
        let problem = cluster.client(leader).delete(&target).await.problem(409);
        assert_eq!(problem.code, "costs_quorum", "{problem:?}");
        assert_contains!(problem.detail, &format!("[{dead}]"));
        let maybe = format!("{target}&force=maybe");
        cluster.client(leader).delete(&maybe).await.problem(400);
    }
    let told = warned(&cluster, &["node", "rm", &alive.to_string(), "--yes"], 1).await;
    assert_contains!(told, "Start or remove those voters first");
    assert!(!told.contains("force"), "{told}");
    let mut voters = cluster.client(leader).stats().await.voters;
    voters.sort_unstable();
    assert_eq!(voters, cluster.ids());
    cluster.client(leader).put("still", "x").await;
    // Removing the dead node is safe.
    let target = removal(&cluster, dead);
    cluster.client(leader).delete(&target).await.expect(200);
    cluster.forget(dead);
    cluster.client(leader).put("without", "x").await;
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn a_forced_removal_completes_once_there_is_a_quorum() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let (leader, alive, dead) = lose_one(&mut cluster).await;
    let target = format!("{}&force=true", removal(&cluster, alive));
    let problem = cluster.client(leader).delete(&target).await.problem(504);
    assert_eq!(problem.outcome.as_deref(), Some("unknown"));
    cluster.node_mut(dead).start();
    eventually("the node is removed", async || {
        let target = removal(&cluster, alive);
        let answer = cluster
            .client(leader)
            .follow(Method::DELETE, &target, "")
            .await;
        check([200, 404].contains(&answer.status), || answer.to_string())
    })
    .await;
    cluster.forget(alive);
    cluster.ready().await;
    cluster.leader_client().await.put("after", "x").await;
    cluster.assert_same_state().await;
}

/// The client was told after the whole timeout that the outcome is unknown, and its lease had ended.
#[tokio::test]
async fn a_lease_is_renewed_although_the_leader_hangs() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    let client = cluster.client(follower);
    let lease: serde_json::Value = client.post("/leases?ttl=1h", "").await.expect(200).json();
    let lease = format!("/leases/{}", lease["id"].as_str().expect("an id"));
    // The renewal reaches it, and no answer comes.
    cluster.node(leader).pause();
    client.send(Method::PUT, &lease, "").await.expect(200);
    cluster.node(leader).resume();
}

/// A frozen host closes no connection. The requests would fail if they waited for its answer.
#[tokio::test]
async fn a_follower_retries_reads_and_unsent_writes_on_the_new_leader_if_the_old_one_hangs() {
    let mut cluster = Cluster::start_electing(3, &["--request-timeout-ms", "20000"]).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    let client = cluster.client(follower);
    cluster.client(leader).put("before", "x").await;
    cluster.node(leader).pause();
    // The follower has forwarded no write yet, so this write waits for a handshake.
    let (read, written) = tokio::join!(
        client.get("/keys/before"),
        client.send(Method::PUT, "/keys/after", "y")
    );
    cluster.node(leader).resume();
    read.expect(200);
    assert!(written.status < 300, "{written}");
}

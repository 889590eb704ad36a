//! Joining a cluster.

use reqwest::Method;
use rkv_tests::Cluster;
use rkv_tests::views::Stats;
use rkv_tests::wait::{check, eventually};

#[tokio::test]
async fn a_new_node_gets_all_earlier_writes() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    for n in 0..50 {
        client
            .put(&format!("before-{n}"), format!("value {n}"))
            .await;
    }
    cluster.grow_to(3).await;
    cluster.assert_same_state().await;
    assert_eq!(cluster.client(3).stale_keys().await.len(), 50);
}

#[tokio::test]
async fn a_node_can_join_through_a_follower() {
    let mut cluster = Cluster::start(2).await;
    let follower = cluster.follower().await;
    let through = cluster.http_addr(follower);
    let id = cluster.prepare();
    cluster.node_mut(id).spec_mut().join = vec![through];
    cluster.restart(id).await;
    cluster.client(id).put("joined", "x").await;
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn nodes_can_join_at_the_same_time() {
    let mut cluster = Cluster::start(1).await;
    for _ in 0..4 {
        let id = cluster.prepare();
        let founder = cluster.http_addr(1);
        cluster.node_mut(id).spec_mut().join = vec![founder];
        cluster.node_mut(id).start();
    }
    eventually("five voters", async || {
        let voters = cluster.client(1).stats().await.voters.len();
        check(voters == 5, || format!("{voters}"))
    })
    .await;
    cluster.ready().await;
    cluster.client(5).put("all-here", "x").await;
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn writes_during_a_join_are_not_lost() {
    let mut cluster = Cluster::start(1).await;
    let workload = rkv_tests::Workload::start(&cluster, "joining", 2);
    workload.progress(20).await;
    cluster.grow_to(3).await;
    workload.progress(20).await;
    let history = workload.stop().await;
    for id in cluster.ids() {
        history.verify(&cluster.client(id)).await;
    }
}

#[tokio::test]
async fn an_unreachable_join_address_is_skipped() {
    let mut cluster = Cluster::start(1).await;
    let dead = rkv_tests::Loopback::random().free().expect("a port");
    let id = cluster.prepare();
    cluster.node_mut(id).spec_mut().join.insert(0, dead);
    cluster.restart(id).await;
}

/// A cluster whose present nodes have slow disks, so that a join takes long enough to be
/// interrupted.
async fn with_slow_disks(size: u64) -> Cluster {
    let mut cluster = Cluster::start_failing(size, &[], "log-before-commit=sleep(200)").await;
    cluster.set_failpoints(None);
    cluster
}

/// With joint configurations, a third voter was added in two steps. If the leader died between
/// them, the first two nodes both had to agree from then on, and the loss of one stopped the
/// cluster.
#[tokio::test]
async fn a_leader_killed_during_a_join_leaves_a_working_configuration() {
    let mut cluster = with_slow_disks(2).await;
    let leader = cluster.leader().await;
    let joining = cluster.start_new_node();
    cluster
        .client(leader)
        .wait_for_stats("its promotion has begun", |stats| {
            stats.voters.contains(&joining)
        })
        .await;
    cluster.kill_and_restart(leader).await;
    cluster.node_mut(leader).kill9();
    let next = cluster.leader().await;
    cluster.client(next).put("goes-on", "x").await;
}

/// It once assumed that a member need not ask to be promoted.
#[tokio::test]
async fn a_learner_that_restarts_is_promoted() {
    let mut cluster = with_slow_disks(1).await;
    let joining = cluster.start_new_node();
    let node = cluster.client(joining);
    eventually("it knows that it is a learner", async || {
        let stats = node.try_send(Method::GET, "/stats", "").await?;
        let stats: Stats = stats.expect(200).json();
        check(stats.learners == [joining], || format!("{stats:?}"))
    })
    .await;
    cluster.kill_together(&[1, joining]);
    cluster.node_mut(1).start();
    cluster.restart(joining).await;
}

/// Only the founder activates the first module, and only while it leads. With other voters it could lose
/// the leadership before, and the cluster stayed without a module.
#[tokio::test]
async fn no_node_can_join_before_the_first_module_is_active() {
    let mut cluster = Cluster::empty(&[]);
    cluster.set_failpoints(Some("no-first-module=return".to_owned()));
    let founder = cluster.start_new_node();
    cluster.set_failpoints(None);
    let joining = cluster.start_new_node();

    let addr = cluster.raft_addr(joining);
    let add = format!("/nodes/{joining}?addr={addr}");
    eventually("the founder refuses the node", async || {
        let client = cluster.client(founder);
        let answer = client.try_send(Method::POST, &add, "").await?;
        answer.has_text("no_module")
    })
    .await;
    assert_eq!(cluster.client(founder).stats().await.voters, [founder]);

    cluster.restart_with(founder, None).await;
    assert_eq!(cluster.client(joining).stats().await.voters, [1, 2]);
}

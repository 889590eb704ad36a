//! A node that lost its disk has forgotten its votes, so it must not return with its old id.

use std::fs;

use rkv_tests::wait::eventually;
use rkv_tests::{Cluster, assert_contains, assert_exit};

async fn wipe(cluster: &mut Cluster, id: u64) {
    cluster.node_mut(id).kill9();
    fs::remove_dir_all(cluster.data_dir(id)).expect("the data directory is there");
    let others = cluster.ids().into_iter().filter(|&other| other != id);
    let join = others.map(|other| cluster.http_addr(other)).collect();
    cluster.node_mut(id).spec_mut().join = join;
}

#[tokio::test]
async fn a_wiped_node_can_only_return_with_a_new_id() {
    let mut cluster = Cluster::start(3).await;
    let wiped = cluster.follower().await;
    let leader = cluster.leader().await;
    cluster.client(leader).put("kept", "x").await;
    wipe(&mut cluster, wiped).await;

    let exit = cluster.node_mut(wiped).run_to_exit().await;
    let line = exit.refusal();
    assert_contains!(line, &wiped.to_string(), "new --id");
    let mut voters = cluster.client(leader).stats().await.voters;
    voters.sort_unstable();
    assert_eq!(voters, [1, 2, 3], "a refusal changes nothing");

    let fresh = cluster.prepare();
    let join = cluster.node(wiped).spec().join.clone();
    cluster.node_mut(fresh).spec_mut().join = join;
    cluster.restart(fresh).await;
    cluster.client(fresh).assert_value("kept", "x").await;
}

#[tokio::test]
async fn a_wiped_bootstrap_node_stops_instead_of_forming_a_second_cluster() {
    let mut cluster = Cluster::start(3).await;
    cluster.client(1).put("kept", "x").await;
    wipe(&mut cluster, 1).await;
    // An operator's unit file would start it without `--join`, since it founded the cluster.
    cluster.node_mut(1).spec_mut().join.clear();
    expect_no_second_cluster(&mut cluster).await;
    let others = cluster.others(1);
    eventually("the other two elect one of them", async || {
        let stats = cluster.client(others[0]).stats().await;
        let leader = stats.leader.filter(|leader| others.contains(leader));
        leader.ok_or_else(|| format!("{stats:?}"))
    })
    .await;
    cluster
        .client(others[0])
        .put("without-the-founder", "x")
        .await;
    for &id in &others {
        assert_eq!(
            cluster.client(id).keys().await,
            ["kept", "without-the-founder"]
        );
    }
}

/// Starts node 1, which has lost its data. It must end, and stay down without another call of its peers.
async fn expect_no_second_cluster(cluster: &mut Cluster) {
    for is_called in [true, false] {
        let exit = cluster.node_mut(1).run_to_exit().await;
        assert_exit(&exit, 1, &["has founded another cluster", "new --id"]);
        assert!(is_called || !exit.log.contains("\"ready\""), "{}", exit.log);
    }
}

#[tokio::test]
async fn a_wiped_first_node_of_a_secure_cluster_exits_with_or_without_the_secure_flag() {
    let mut cluster = crate::secure::secure(3).await;
    for _ in 0..2 {
        wipe(&mut cluster, 1).await;
        cluster.node_mut(1).spec_mut().join.clear();
        expect_no_second_cluster(&mut cluster).await;
        cluster
            .node_mut(1)
            .spec_mut()
            .flags
            .retain(|flag| flag != "--secure");
    }
}

#[tokio::test]
async fn a_wiped_first_node_of_a_secure_cluster_exits_even_if_restarted_before_peers_connect() {
    let mut cluster = crate::secure::secure(2).await;
    cluster.node_mut(2).kill9();
    wipe(&mut cluster, 1).await;
    cluster.node_mut(1).spec_mut().join.clear();
    crate::secure::start(&mut cluster, 1).await;
    cluster.node_mut(1).kill9();
    cluster.node_mut(2).start();
    expect_no_second_cluster(&mut cluster).await;
}

#[tokio::test]
async fn after_rkvd_recover_a_node_warns_about_its_former_peers_but_keeps_accepting_writes() {
    let mut cluster = Cluster::start(3).await;
    cluster.recover(1).await;
    crate::secure::start(&mut cluster, 1).await;
    eventually("it warns", async || {
        cluster
            .client(1)
            .get("/readyz")
            .await
            .has_text("calls node 1 as its member")
    })
    .await;
    cluster.client(1).put("goes-on", "x").await;
}

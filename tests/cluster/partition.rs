//! Network faults between running nodes.

use std::collections::BTreeSet;

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Cluster, Traffic};

#[tokio::test]
async fn nodes_connect_to_the_advertised_address() {
    let (mut cluster, _links) = Cluster::start_linked(3, &[]).await;
    let servers = cluster.client(1).servers().await;
    for server in servers {
        let spec = cluster.node(server.id).spec();
        assert_ne!(server.addr, spec.raft_addr.to_string());
        assert_eq!(
            Some(server.addr),
            spec.raft_advertise_addr.map(|a| a.to_string())
        );
    }
    // The members already know this address, so it does not ask to be added again.
    cluster.kill_and_restart(2).await;
    assert!(!cluster.node(2).log().contains("admitted"));
}

/// A leader that cannot receive must step down, and its uncommitted entries are replaced. A leader
/// that cannot send must be replaced, too.
#[tokio::test]
async fn an_isolated_leader_is_replaced_and_becomes_a_follower() {
    let (mut cluster, links) = Cluster::start_linked(3, &[]).await;
    for cut in ["both ways", "from it", "to it"] {
        let old = cluster.leader().await;
        let cut_off = BTreeSet::from([old]);
        let rest: BTreeSet<_> = cluster.ids().into_iter().filter(|&id| id != old).collect();
        if cut != "to it" {
            links.set_each(&cut_off, &rest, Traffic::Drop);
        }
        if cut != "from it" {
            links.set_each(&rest, &cut_off, Traffic::Drop);
        }
        eventually(&format!("the rest serves, cut {cut}"), async || {
            for &id in &rest {
                let leader = cluster.client(id).stats().await.leader;
                check(leader.is_some_and(|id| rest.contains(&id)), || {
                    format!("node {id} knows the leader {leader:?}")
                })?;
            }
            Ok(())
        })
        .await;
        let through = rest.first().copied().expect("two are left");
        cluster.client(through).put(cut, "x").await;
        links.heal();
        cluster.ready().await;
        cluster.client(old).assert_value(cut, "x").await;
        cluster.assert_same_state().await;
    }
}

/// The old leader's heartbeats once kept the only follower that it could reach from voting, and the
/// others were too few for an election.
#[tokio::test]
async fn a_leader_that_reaches_only_one_of_three_followers_is_replaced() {
    let (mut cluster, links) = Cluster::start_linked(4, &[]).await;
    let old = cluster.leader().await;
    let mut rest: BTreeSet<u64> = cluster.ids().into_iter().filter(|&id| id != old).collect();
    let bridge = rest.pop_first().expect("three are left");
    let cut_off = BTreeSet::from([old]);
    links.partition(&cut_off, &rest, Traffic::Drop);
    cluster
        .client(bridge)
        .wait_for_stats("the rest serves", |stats| {
            stats.leader.is_some_and(|id| id != old)
        })
        .await;
    cluster.client(bridge).put("goes-on", "x").await;
}

#[tokio::test]
async fn a_node_is_added_only_once_the_cluster_can_reach_it() {
    let (mut cluster, links) = Cluster::start_linked(1, &[]).await;
    let joining = cluster.prepare();
    links.set_each(
        &BTreeSet::from([1]),
        &BTreeSet::from([joining]),
        Traffic::Drop,
    );
    cluster.node_mut(joining).start();
    cluster.node(joining).wait_for_log("does not answer").await;
    links.heal();
    cluster.ready().await;
}

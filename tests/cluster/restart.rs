//! Restarts without load.

use rkv_tests::Cluster;

use crate::snapshots::fill;

#[tokio::test]
async fn a_single_node_keeps_its_keys_its_term_and_its_indexes_after_a_kill() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    fill(&client, "single", 30).await;
    let before = client.keys().await;
    for _ in 0..3 {
        let old = client.stats().await;
        cluster.kill_and_restart(1).await;
        let new = client.stats().await;
        assert!(new.term >= old.term, "{old:?} {new:?}");
        assert!(new.last_log_index >= old.last_log_index, "{old:?} {new:?}");
        assert!(new.applied_index >= old.applied_index, "{old:?} {new:?}");
        assert_eq!(client.keys().await, before);
    }
    client.assert_value("single-7", "value 7").await;
}

#[tokio::test]
async fn a_restarted_node_gets_the_writes_that_it_missed() {
    let mut cluster = Cluster::start(3).await;
    fill(&cluster.client(1), "all-up", 20).await;
    for id in cluster.ids() {
        cluster.node_mut(id).kill9();
        let leader = cluster.leader().await;
        let key = format!("without-{id}");
        cluster.client(leader).put(&key, "x").await;
        cluster.restart(id).await;
        cluster.client(id).assert_value(&key, "x").await;
    }
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn a_restarted_cluster_keeps_its_members_and_keys() {
    let mut cluster = Cluster::start(3).await;
    fill(&cluster.client(1), "stopped", 20).await;
    let (leader, before) = (cluster.leader().await, cluster.client(1).keys().await);
    let mut servers = cluster.client(leader).servers().await;
    cluster.kill_each(&cluster.ids());
    cluster.start_each(&cluster.ids());
    cluster.ready().await;
    for id in cluster.ids() {
        assert_eq!(cluster.client(id).keys().await, before);
    }
    let mut again = cluster.client(1).servers().await;
    for list in [&mut servers, &mut again] {
        list.sort_by_key(|server| server.id);
        for server in list {
            // The leader may have changed.
            server.leader = false;
            server.last_contact_ms = None;
        }
    }
    assert_eq!(again, servers);
}

#[tokio::test]
async fn a_member_can_restart_without_its_join_flag() {
    let mut cluster = Cluster::start(3).await;
    cluster.client(1).put("member", "x").await;
    cluster.node_mut(3).kill9();
    cluster.node_mut(3).spec_mut().join.clear();
    cluster.restart(3).await;
    cluster.client(3).assert_value("member", "x").await;
}

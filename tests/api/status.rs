//! `/health`, `/state`, `/servers` and `/stats`.

use rkv_tests::SteadyCluster;

rkv_tests::on_one_cluster!(
    the_body_of_health_is_health,
    state_returns_the_role_as_plain_text,
    servers_lists_every_node_with_both_addresses,
    stats_are_those_of_the_queried_node,
    the_applied_index_includes_acknowledged_writes,
    cluster_stats_contain_every_node,
);

async fn the_body_of_health_is_health(steady: &SteadyCluster) {
    for node in steady.roles() {
        assert_eq!(node.get_text("/health").await, "health");
    }
}

async fn state_returns_the_role_as_plain_text(steady: &SteadyCluster) {
    for (node, role) in steady.roles().into_iter().zip(["Leader", "Follower"]) {
        let answer = node.get("/state").await.expect(200);
        assert_eq!(answer.text(), role);
        assert!(
            answer.header("content-type").starts_with("text/plain"),
            "{answer}"
        );
    }
}

async fn servers_lists_every_node_with_both_addresses(steady: &SteadyCluster) {
    let [leader, _] = steady.role_ids();
    for node in steady.roles() {
        let mut servers = node.servers().await;
        servers.sort_by_key(|server| server.id);
        assert_eq!(servers.len(), 3, "{servers:?}");
        for server in servers {
            let spec = steady.cluster().node(server.id).spec();
            assert_eq!(server.addr, spec.raft_addr.to_string());
            assert_eq!(server.http_addr, spec.http_addr.to_string());
            assert_eq!(server.role, "voter");
            assert_eq!(server.leader, server.id == leader);
            assert!(server.reachable, "{server:?}");
            assert!(server.last_contact_ms.is_some(), "{server:?}");
        }
    }
}

async fn stats_are_those_of_the_queried_node(steady: &SteadyCluster) {
    steady.leader().put("stats", "x").await;
    let [leader, _] = steady.role_ids();
    for ((node, id), state) in steady
        .roles()
        .iter()
        .zip(steady.role_ids())
        .zip(["Leader", "Follower"])
    {
        let stats = node.stats().await;
        assert_eq!(stats.id, id);
        assert_eq!(stats.state.as_str(), state);
        assert_eq!(stats.leader, Some(leader));
        assert!(stats.term >= 1, "{stats:?}");
        assert!(stats.applied_index <= stats.committed_index, "{stats:?}");
        assert!(stats.committed_index <= stats.last_log_index, "{stats:?}");
        let mut voters = stats.voters;
        voters.sort_unstable();
        assert_eq!((voters, stats.learners), (vec![1, 2, 3], vec![]));
    }
}

async fn the_applied_index_includes_acknowledged_writes(steady: &SteadyCluster) {
    let before = steady.leader().stats().await.applied_index;
    steady.leader().put("applied", "x").await;
    for node in steady.roles() {
        node.wait_for_stats("the write is applied", |stats| stats.applied_index > before)
            .await;
    }
}

async fn cluster_stats_contain_every_node(steady: &SteadyCluster) {
    for node in steady.roles() {
        let mut nodes = node.cluster_stats().await.nodes;
        nodes.sort_by_key(|node| node.id);
        assert_eq!(
            nodes.iter().map(|node| node.id).collect::<Vec<_>>(),
            [1, 2, 3]
        );
        for node in nodes {
            assert!(node.reachable, "{node:?}");
            assert_eq!(node.stats.map(|stats| stats.id), Some(node.id));
        }
    }
}

#[tokio::test]
async fn every_path_listed_on_the_front_page_returns_200() {
    let cluster = rkv_tests::Cluster::start(1).await;
    let page = cluster.client(1).get("/").await.expect(200);
    let paths: Vec<&str> = page
        .text()
        .split_whitespace()
        .filter(|word| word.starts_with('/'))
        .collect();
    assert!(!paths.is_empty(), "{page}");
    for path in paths {
        cluster.client(1).get(path).await.expect(200);
    }
}

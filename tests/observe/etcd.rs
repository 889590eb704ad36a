//! The series of etcd's dashboard and alert rules.

use rkv_tests::Cluster;
use rkv_tests::wait::{check, eventually};

use crate::page::Page;

#[tokio::test]
async fn grpc_metrics_count_etcd_calls_by_status_code_and_their_bytes() {
    let (_cluster, node) = Cluster::single(&[]).await;
    let value = "eHh4".repeat(1_000);
    let put = format!(r#"{{"key": "YQ==", "value": "{value}"}}"#);
    node.post("/v3/kv/put", put).await.expect(200);
    node.post("/v3/kv/put", "{}").await.expect(400);
    node.post("/v3/kv/range", r#"{"key": "YQ=="}"#)
        .await
        .expect(200);
    let page = Page::of(&node).await;
    let put = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
    for (series, count) in [
        (format!("grpc_server_started_total{{{put}}}"), 2.0),
        (format!("grpc_server_handling_seconds_count{{{put}}}"), 2.0),
        (
            format!(r#"grpc_server_handled_total{{grpc_code="OK",{put}}}"#),
            1.0,
        ),
        (
            format!(r#"grpc_server_handled_total{{grpc_code="InvalidArgument",{put}}}"#),
            1.0,
        ),
    ] {
        assert_eq!(page.value(&series), Some(count), "{series}\n{}", page.0);
    }
    for direction in ["received", "sent"] {
        let bytes = page.value(&format!("etcd_network_client_grpc_{direction}_bytes_total"));
        assert!(
            (Some(3_000.0)..Some(3_500.0)).contains(&bytes),
            "{direction}: {bytes:?}"
        );
    }
    let size = page.value("etcd_mvcc_db_total_size_in_bytes");
    assert!(Some(3_000.0) < size && size < page.value("etcd_server_quota_backend_bytes"));
}

#[tokio::test]
async fn a_node_reports_its_id_its_role_and_the_versions() {
    let (_cluster, node) = Cluster::single(&[]).await;
    let versions: serde_json::Value = node.get_json("/version").await;
    let server = &versions["etcdserver"];
    let server = format!("etcd_server_version{{server_version={server}}}");
    let page = Page::of(&node).await;
    for (series, value) in [
        (r#"etcd_server_id{server_id="1"}"#, 1.0),
        ("etcd_server_is_learner", 0.0),
        (server.as_str(), 1.0),
        (r#"etcd_cluster_version{cluster_version="3.5"}"#, 1.0),
    ] {
        assert_eq!(page.value(series), Some(value), "{series}\n{}", page.0);
    }
}

#[tokio::test]
async fn metrics_show_send_failures_for_a_dead_peer_and_no_leader_after_quorum_loss() {
    let mut cluster = Cluster::start(2).await;
    let (leader, peer) = (cluster.leader().await, cluster.follower().await);
    let node = cluster.client(leader);
    node.put("large", vec![b'x'; 100_000]).await;
    let to_peer =
        |page: &Page, name: &str| page.value(&format!("etcd_network_peer_{name}{{To=\"{peer}\"}}"));
    // Only heartbeats are timed, and the first one can follow the write.
    let healthy = eventually("a round trip is measured", async || {
        let page = Page::of(&node).await;
        let round_trips = to_peer(&page, "round_trip_time_seconds_count");
        check(round_trips > Some(0.0), || page.0.clone()).map(|()| page)
    })
    .await;
    assert_eq!(healthy.value("etcd_server_has_leader"), Some(1.0));
    assert!(to_peer(&healthy, "sent_bytes_total") > Some(1e5));
    let received = format!("etcd_network_peer_received_bytes_total{{From=\"{leader}\"}}");
    assert!(Page::of(&cluster.client(peer)).await.value(&received) > Some(1e5));
    cluster.node_mut(peer).kill9();
    eventually("the loss shows", async || {
        let page = Page::of(&node).await;
        let has_failed =
            to_peer(&page, "sent_failures_total") > to_peer(&healthy, "sent_failures_total");
        check(
            has_failed && page.value("etcd_server_has_leader") == Some(0.0),
            || page.0,
        )
    })
    .await;
}

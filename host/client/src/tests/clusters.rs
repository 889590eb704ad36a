//! Nodes of two clusters.

use std::sync::atomic::AtomicU64;

use super::*;

/// A node whose cluster can change. It answers a write, or a batch of two, with the id as the revision, and closes each connection.
async fn member(id: u64) -> (String, Arc<AtomicU64>) {
    let cluster = Arc::new(AtomicU64::new(id));
    let id = Arc::clone(&cluster);
    let node = serve(move |_| {
        let id = id.load(Ordering::SeqCst);
        let result =
            serde_json::json!({ "result": { "succeeded": true, "revision": id, "results": [] } });
        let body = serde_json::json!({
            "header": { "cluster_id": id.to_string() }, "succeeded": true, "revision": id, "results": [result, result],
        });
        ([(header::CONNECTION, "close")], body.to_string()).into_response()
    });
    (node.await, cluster)
}

#[tokio::test]
async fn nodes_of_two_clusters_are_refused() {
    let ((a, cluster), (b, _)) = (member(1).await, member(2).await);
    let client = client(&[&a, &nobody().await, &b]);
    let error = client.put("a", "1").await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error}");
    let text = error.to_string();
    assert!(text.contains("two clusters") && text.contains(&a) && text.contains(&b));
    cluster.store(2, Ordering::SeqCst);
    assert_eq!(client.put("a", "1").await, Ok(2));
}

#[tokio::test]
async fn a_client_switches_cluster_only_after_all_nodes_report_the_new_cluster_id() {
    let ((a, first), (b, second)) = (member(1).await, member(1).await);
    let client = client(&[&a, &b]);
    assert_eq!(client.put("a", "1").await, Ok(1));
    first.store(2, Ordering::SeqCst);
    assert_eq!(client.put("a", "1").await, Ok(1));
    // As after a restore.
    second.store(2, Ordering::SeqCst);
    assert_eq!(client.put("a", "1").await, Ok(2));
}

#[tokio::test]
async fn a_node_that_has_not_joined_a_cluster_causes_no_cluster_id_mismatch() {
    let ((a, _), (b, _)) = (member(1).await, member(0).await);
    assert_eq!(client(&[&a, &b]).put("a", "1").await, Ok(1));
}

#[tokio::test]
async fn the_results_of_a_batch_from_another_cluster_are_not_accepted() {
    let ((a, first), (b, _)) = (member(1).await, member(1).await);
    let client = client(&[&a, &b]);
    let both = async || tokio::join!(client.put("a", "1"), client.put("b", "1"));
    assert_eq!(both().await, (Ok(1), Ok(1)));
    first.store(2, Ordering::SeqCst);
    assert_eq!(both().await, (Ok(1), Ok(1)));
}

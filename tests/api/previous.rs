//! `GET /previous`. The plans of services are tested in `tests/tables`.

use rkv_tests::Cluster;
use serde_json::{Value, json};

#[tokio::test]
async fn every_node_reports_the_writes_that_a_rollback_to_the_previous_state_would_discard() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let module = client.active_module().await;
    client.put("earlier", "1").await;
    let activation = format!("/fsm/activate?module={module}&state=reset");
    client.post_ok(&activation, "").await;
    client.post_ok("/keys/a?val=1", "").await;
    for (node, path) in [
        (1, "/fsm/previous"),
        (2, "/machines/main/previous"),
        (3, "/fsm/previous"),
    ] {
        let plan: Value = cluster.client(node).get_json(path).await;
        assert!(plan["dropped_commands"].as_u64() >= Some(1), "{plan}");
        let sizes = plan["effects"][0].as_str().expect("a line");
        assert!(sizes.contains("to the rollback state ("), "{plan}");
        assert_eq!(plan["warnings"], json!([]));
    }
}

//! The routes that support the console. `tests/console` tests the page itself.

use reqwest::Method;
use rkv_tests::{Cluster, SteadyCluster};
use serde_json::Value;

use crate::users::secured;

const BROWSER: &[(&str, &str)] = &[("accept", "text/html,*/*"), ("sec-fetch-site", "none")];

#[tokio::test]
async fn browsers_are_redirected_to_the_console_and_stored_values_are_sandboxed() {
    let steady = SteadyCluster::start().await;
    let node = steady.leader();
    let open = async |path| node.send_with(Method::GET, path, BROWSER, "").await;
    for path in ["/", "/console"] {
        assert_eq!(open(path).await.expect(303).header("location"), "console/");
    }
    assert!(node.get_text("/").await.contains("/console/"));
    let page = open("/console/").await.expect(200);
    assert!(
        page.header("content-security-policy")
            .starts_with("default-src 'none';")
    );
    let known = [("if-none-match", page.header("etag"))];
    node.send_with(Method::GET, "/console/", &known, "")
        .await
        .expect(304);
    open("/console/lib/api.js").await.expect(200);
    open("/console/%2e%2e%2fCargo.toml").await.problem(404);

    node.put("console-page", "<script>alert(1)</script>").await;
    let value = open("/keys/console-page").await.expect(200);
    assert_eq!(value.header("content-security-policy"), "sandbox");
    assert_eq!(value.header("x-content-type-options"), "nosniff");
}

#[tokio::test]
async fn the_console_can_be_turned_off() {
    let (_cluster, node) = Cluster::single(&["--no-console"]).await;
    for path in ["/console", "/console/", "/console/main.js"] {
        assert_eq!(node.get(path).await.problem(404).code, "no_such_route");
    }
    let welcome = node
        .send_with(Method::GET, "/", BROWSER, "")
        .await
        .expect(200);
    assert!(!welcome.text().contains("console"));
}

#[tokio::test]
async fn a_401_for_a_script_request_offers_bearer_instead_of_basic_auth() {
    let cluster = secured().await;
    let node = cluster.client(2);
    let script = [("x-requested-with", "anything")];
    let refused = node.send_with(Method::GET, "/whoami", &script, "").await;
    assert_eq!(refused.expect(401).header("www-authenticate"), "Bearer");
    assert!(
        node.get("/whoami")
            .await
            .header("www-authenticate")
            .starts_with("Basic")
    );
}

#[tokio::test]
async fn a_node_serves_the_health_checks_request_counts_and_module_log_of_a_peer() {
    let mut cluster = Cluster::start(3).await;
    let (asked, other) = (cluster.client(1), cluster.client(2));
    asked.add_guest("faulty", "rkv-faulty").await;
    let of_other = async || {
        let all: Value = asked.get_json("/stats?scope=cluster").await;
        all["nodes"][1]["stats"].clone()
    };
    let count = |stats: &Value| {
        stats["server"]["requests"]["count"]
            .as_u64()
            .expect("a count")
    };
    let before = of_other().await;
    assert!(
        before["resources"]["disk_free_bytes"].as_u64() > Some(0),
        "{before}"
    );
    assert!(
        before["checks"].get("disk").is_some_and(Value::is_null),
        "{before}"
    );
    other.get("/readyz").await;
    // Log more messages than fit into one response from a peer. A query runs only on the node that receives it.
    for _ in 0..120 {
        other
            .post("/machines/faulty/query", "panic")
            .await
            .problem(422);
    }
    assert_eq!(count(&of_other().await), count(&before) + 120);
    let own: Vec<Value> = other.get_json("/machines/faulty/log").await;
    let fetched: Vec<Value> = asked.get_json("/machines/faulty/log?node=2").await;
    assert!(
        own.len() >= 120 && fetched == own,
        "{} of {}",
        fetched.len(),
        own.len()
    );
    assert_eq!(asked.get("/machines/faulty/log?node=1").await.text(), "[]");
    assert_eq!(
        asked.get("/fsm/log?node=9").await.problem(404).code,
        "no_such_node"
    );

    cluster.kill_together(&[2, 3]);
    assert_eq!(
        asked.get("/fsm/log?node=2").await.problem(409).code,
        "unreachable"
    );
    let has_failed = |all: &Value| all["nodes"][0]["stats"]["checks"]["quorum"].is_string();
    asked
        .wait_for_json("/stats?scope=cluster", has_failed)
        .await;
}

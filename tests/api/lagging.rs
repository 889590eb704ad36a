//! A change of users or modules takes effect with the next request, also on a node that has not applied it yet.

use futures::future::join_all;
use reqwest::Method;
use rkv_tests::wait::TIMEOUT;
use rkv_tests::{Client, Cluster, assert_contains, guest};
use serde_json::Value;

use crate::users::{As, log_in};

/// `alice:alice secret` and `alice:new`.
const PASSWORD: &str = "Basic YWxpY2U6YWxpY2Ugc2VjcmV0";
const NEW_PASSWORD: &str = "Basic YWxpY2U6bmV3";

/// One request for each code path that checks rights.
const REQUESTS: [(Method, &str, &str); 6] = [
    (Method::PUT, "/keys/a", "1"),
    (Method::GET, "/keys?prefix=a", ""),
    (Method::POST, "/machines/counter/apply", "add"),
    (Method::POST, "/machines/counter/query", "get"),
    (Method::GET, "/fsm/modules", ""),
    (Method::PUT, "/users/root/roles/root", ""),
];

/// A cluster in which alice has the role root, its leader, and a follower that applies everything late.
async fn start() -> (Cluster, Client, Client) {
    let module = guest("rkv-faulty");
    let mut cluster = Cluster::start(2).await;
    let leader = cluster.client(1);
    leader.add_machine("counter", module, "").await;
    for user in ["root", "alice"] {
        let path = format!("/users/{user}");
        let added = leader.post(&path, format!("{user} secret")).await;
        added.expect(200);
        let path = format!("{path}/roles/root");
        leader.send(Method::PUT, &path, "").await.expect(200);
    }
    cluster.set_failpoints(Some("apply-before=sleep(200)".to_owned()));
    cluster.grow_to(3).await;
    let late = cluster.client(3);
    late.query("counter", "get").await;
    let enable = leader.send(Method::PUT, "/auth?enabled=true", "");
    enable.await.expect(200);
    (cluster, leader, late)
}

fn with<'a>(node: &'a Client, header: &str) -> As<'a> {
    let header = header.to_owned();
    As { node, header }
}

/// Sends all requests concurrently. Sent in sequence, the first would make the node catch up for the others.
async fn statuses(user: &As<'_>) -> Vec<u16> {
    let send = async |(method, path, body)| user.send(method, path, body).await.status;
    join_all(REQUESTS.map(send)).await
}

async fn token_of_alice<'a>(root: &As<'_>, node: &'a Client) -> As<'a> {
    let token = root.send(Method::POST, "/tokens?user=alice&name=app", "");
    let token: Value = token.await.expect(200).json();
    with(node, token["token"].as_str().expect("a token"))
}

#[tokio::test]
async fn a_lagging_node_refuses_the_old_password_and_its_tokens_after_a_password_change() {
    let (_cluster, leader, late) = start().await;
    let root = log_in(&leader, "root").await;
    let login = with(&late, &log_in(&leader, "alice").await.header);
    late.get("/keys").await.expect(401);
    assert_eq!(statuses(&login).await, [200; 6]);
    let set = async |password| root.send(Method::PUT, "/users/alice", password).await;
    set("alice secret").await.expect(200);
    assert_eq!(statuses(&login).await, [401; 6]);
    set("new").await.expect(200);
    assert_eq!(statuses(&with(&late, PASSWORD)).await, [401; 6]);
    set("alice secret").await.expect(200);
    assert_eq!(statuses(&with(&late, PASSWORD)).await, [200; 6]);
    set("new").await.expect(200);
    let old = r#"{"user": "alice", "password": "alice secret"}"#;
    late.post("/login", old).await.expect(401);
    assert_eq!(statuses(&with(&late, NEW_PASSWORD)).await, [200; 6]);
}

#[tokio::test]
async fn a_token_that_was_removed_or_replaced_is_refused() {
    let (_cluster, leader, late) = start().await;
    let root = log_in(&leader, "root").await;
    late.get("/keys").await.expect(401);
    let first = token_of_alice(&root, &late).await;
    assert_eq!(statuses(&first).await, [200; 6]);
    let second = token_of_alice(&root, &late).await;
    assert_eq!(statuses(&first).await, [401; 6]);
    assert_eq!(statuses(&second).await, [200; 6]);
    let end = root.send(Method::DELETE, "/tokens?user=alice&name=app", "");
    end.await.expect(200);
    let heir = second.send(Method::POST, "/tokens?user=alice&name=heir", "");
    let (statuses, heir) = tokio::join!(statuses(&second), heir);
    assert_eq!((statuses, heir.status), (vec![401; 6], 401));
    // None of the refused commands was applied.
    let count = root.send(Method::POST, "/machines/counter/query", "get");
    assert_eq!(count.await.expect(200).text(), "2");
}

#[tokio::test]
async fn a_lagging_node_applies_permission_changes_to_the_next_request() {
    let (_cluster, leader, late) = start().await;
    assert_eq!(statuses(&with(&late, PASSWORD)).await, [200; 6]);
    let (root, alice) = (log_in(&leader, "root").await, log_in(&late, "alice").await);
    let role = "/users/alice/roles/root";
    root.send(Method::DELETE, role, "").await.expect(200);
    assert_eq!(statuses(&alice).await, [403; 6]);
    root.put(role).await.expect(200);
    assert_eq!(statuses(&alice).await, [200; 6]);
    root.put("/auth?enabled=false").await.expect(200);
    late.get("/keys").await.expect(200);
}

#[tokio::test]
async fn a_stream_opens_right_after_a_grant_and_ends_when_its_token_is_revoked() {
    let (_cluster, leader, late) = start().await;
    let root = log_in(&leader, "root").await;
    late.get("/keys").await.expect(401);
    let alice = token_of_alice(&root, &late).await;
    let role = "/users/alice/roles/root";
    root.send(Method::DELETE, role, "").await.expect(200);
    alice.get("/keys").await.expect(403);
    let http = rkv_tests::http_builder().timeout(TIMEOUT);
    let http = http.build().expect("a client");
    let open = async |path| {
        let request = http.get(format!("{}{path}", late.base()));
        let request = request.header("authorization", &alice.header);
        let stream = request.send().await.expect("an answer");
        assert_eq!(stream.status(), 200, "{path}");
        stream
    };
    root.put(role).await.expect(200);
    let streams = join_all(["/keys/a?watch=true", "/machines/counter/events"].map(open)).await;
    let end = root.send(Method::DELETE, "/tokens?user=alice&name=app", "");
    end.await.expect(200);
    root.send(Method::PUT, "/keys/a", "news").await.expect(200);
    let emit = root.send(Method::POST, "/machines/counter/apply", "emit 1");
    emit.await.expect(200);
    for stream in streams {
        let text = stream.text().await.expect("the stream ends");
        assert_contains!(text, "event: failed");
        assert!(!text.contains("news"), "{text}");
    }
}

#[tokio::test]
async fn a_node_without_quorum_returns_503_instead_of_a_possibly_stale_403() {
    let (mut cluster, leader, late) = start().await;
    let root = log_in(&leader, "root").await;
    root.send(Method::DELETE, "/users/alice/roles/root", "")
        .await
        .expect(200);
    let alice = with(&late, PASSWORD);
    let paths = ["/fsm/modules", "/keys/a?consistency=stale"];
    for path in paths {
        alice.get(path).await.expect(403);
    }
    cluster.kill_together(&[1, 2]);
    for refused in join_all(paths.map(|path| alice.get(path))).await {
        assert_eq!(refused.problem(503).code, "no_quorum");
    }
    late.get("/fsm/modules").await.expect(401);
}

#[tokio::test]
async fn a_lagging_node_can_dry_run_and_serve_a_module_right_after_its_upload() {
    let mut cluster = Cluster::start(2).await;
    let (leader, module) = (cluster.client(1), guest("rkv-faulty"));
    leader.add_machine("counter", module, "").await;
    cluster.set_failpoints(Some("module-before-store=sleep(1000)".to_owned()));
    cluster.grow_to(3).await;
    let late = cluster.client(3);
    late.query("counter", "get").await;
    let next = guest("next-rkv-faulty");
    let uploaded: Value = leader.post("/fsm/modules", next).await.expect(201).json();
    let id = uploaded["module"].as_str().expect("an id");
    let dry_run = format!("/machines/counter/modules/{id}/dry-run");
    let read = format!("/fsm/modules/{}", &id[..12]);
    let (tried, read) = tokio::join!(late.post(&dry_run, ""), late.get(&read));
    tried.expect(200);
    read.expect(200);
}

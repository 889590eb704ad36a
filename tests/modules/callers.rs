//! A state machine of one's own decides by itself what each user may do.

use reqwest::Method;
use rkv_tests::Cluster;
use serde_json::{Value, json};

use crate::guests::{faulty, upload};

#[tokio::test]
async fn a_module_learns_who_sends_a_command_or_a_query() {
    let mut cluster = Cluster::start(3).await;
    let module = upload(&mut cluster, faulty()).await;
    let node = cluster.client(2);
    let activate = format!("/fsm/activate?state=reset&module={module}");
    node.post_ok(&activate, "").await;
    let ask = async |path: &str, token: &str| {
        let headers = [("authorization", token)];
        let answer = node.send_with(Method::POST, path, &headers, "who").await;
        answer.expect(200).text().to_owned()
    };
    assert_eq!(ask("/fsm/apply", "x").await, "nobody");
    for user in ["root", "alice", "bob"] {
        let path = format!("/users/{user}");
        node.post(&path, format!("{user} secret")).await.expect(200);
    }
    node.post("/roles/caller", "").await.expect(200);
    for path in [
        "/users/root/roles/root",
        "/roles/caller/rights/call",
        "/users/alice/roles/caller",
        "/auth?enabled=true",
    ] {
        node.send(Method::PUT, path, "").await.expect(200);
    }
    for user in ["root", "alice"] {
        let login = json!({ "user": user, "password": format!("{user} secret") });
        let token: Value = node
            .post("/login", login.to_string())
            .await
            .expect(200)
            .json();
        let token = token["token"].as_str().expect("a token");
        for path in ["/fsm/apply", "/fsm/query", "/fsm/query?consistency=stale"] {
            assert_eq!(ask(path, token).await, user, "{path}");
        }
    }
    let bob = [("authorization", "Basic Ym9iOmJvYiBzZWNyZXQ=")];
    let refused = node.send_with(Method::POST, "/fsm/query", &bob, "who");
    refused.await.expect(403);
}

//! Requests of those who may not send them. Most were mistakes of others: the comments name them.

use reqwest::Method;
use rkv_etcd_api::SERVICES;
use rkv_tests::{Answer, Client, Cluster, assert_contains};
use serde_json::{Value, json};

/// What every user may call. Each looks for further rights in the request.
const OF_USERS: [&str; 11] = [
    "AuthStatus",
    "Authenticate",
    "UserGet",
    "RoleGet",
    "MemberList",
    "Status",
    "Alarm",
    "LeaseGrant",
    "LeaseKeepAlive",
    "LeaseTimeToLive",
    // An empty one does nothing.
    "Txn",
];

/// A cluster with the users root, alice and `guest`, who has no password. Alice may read and write `app/`.
async fn secured() -> Cluster {
    secured_with(&["--log", "debug"]).await
}

pub(crate) async fn secured_with(flags: &[&str]) -> Cluster {
    let (cluster, node) = Cluster::single(flags).await;
    node.put("private", "hidden").await;
    for user in ["root", "alice"] {
        let path = format!("/users/{user}");
        node.post(&path, format!("{user}-password"))
            .await
            .expect(200);
    }
    let guest = json!({ "name": "guest", "options": { "no_password": true } });
    call(&node, "", "auth/user/add", &guest).await.expect(200);
    node.post("/roles/app", "").await.expect(200);
    for path in [
        "/users/root/roles/root",
        "/users/alice/roles/app",
        "/roles/app/keys?prefix=app/",
        "/auth?enabled=true",
    ] {
        node.send(Method::PUT, path, "").await.expect(200);
    }
    cluster
}

/// Sends a request to etcd's gateway.
pub(crate) async fn call(node: &Client, token: &str, path: &str, body: &Value) -> Answer {
    let headers = [("authorization", token)];
    let headers = if token.is_empty() { &[][..] } else { &headers };
    let path = format!("/v3/{path}");
    node.send_with(Method::POST, &path, headers, body.to_string())
        .await
}

pub(crate) async fn log_in(node: &Client, user: &str) -> String {
    let login = json!({ "name": user, "password": format!("{user}-password") });
    let answer: Value = call(node, "", "auth/authenticate", &login)
        .await
        .expect(200)
        .json();
    answer["token"].as_str().expect("a token").to_owned()
}

/// In base64, as the gateway has keys.
pub(crate) fn key(text: &str) -> String {
    use base64::Engine as _;
    base64::prelude::BASE64_STANDARD.encode(text)
}

/// What root sees of keys, users and roles.
async fn state(node: &Client, root: &str) -> String {
    let all = json!({ "key": key("\0"), "range_end": key("\0") });
    let mut state = String::new();
    for (path, body) in [
        ("kv/range", &all),
        ("auth/user/list", &json!({})),
        ("auth/role/list", &json!({})),
        ("lease/leases", &json!({})),
    ] {
        let mut answer: Value = call(node, root, path, body).await.expect(200).json();
        answer.as_object_mut().expect("an object").remove("header");
        state += &answer.to_string();
    }
    state
}

/// etcd's CVE-2026-33413, Consul's CVE-2020-7955.
#[tokio::test]
async fn grpc_calls_without_a_valid_token_or_permission_are_refused() {
    let cluster = secured().await;
    let node = cluster.client(1);
    let (root, alice) = (log_in(&node, "root").await, log_in(&node, "alice").await);
    let before = state(&node, &root).await;
    let mut calls = 0;
    for service in SERVICES.services() {
        for method in service.methods() {
            let name = method.name();
            let path = format!("/{}/{name}", service.full_name());
            for (token, is_known) in [("", false), ("of-nobody", false), (&alice[..], true)] {
                if ["AuthStatus", "Authenticate", "Watch"].contains(&name)
                    || is_known && OF_USERS.contains(&name)
                {
                    continue;
                }
                let headers = [("content-type", "application/grpc"), ("token", token)];
                let headers = if token.is_empty() {
                    &headers[..1]
                } else {
                    &headers
                };
                // An empty message.
                let answer = node.send_with(Method::POST, &path, headers, vec![0; 5]);
                let answer = answer.await;
                let status = answer.headers.get("grpc-status");
                let status = status.map(|status| status.to_str().expect("a number"));
                assert!(
                    status.is_some_and(|status| status != "0"),
                    "{path} with `{token}`: {answer:?}"
                );
                calls += 1;
            }
        }
    }
    assert!(calls > 100, "{calls}");
    assert_eq!(state(&node, &root).await, before);
    cluster.node(1).wait_for_log("--public-member-list").await;
}

/// Patroni lists the members before it logs in, and after a move from etcd with a token of etcd.
#[tokio::test]
async fn the_public_member_list_flag_exempts_only_the_member_list_from_authentication() {
    let cluster = secured_with(&["--public-member-list"]).await;
    let node = cluster.client(1);
    for (token, refusal) in [
        ("", "user name is empty"),
        ("of-etcd.7", "invalid auth token"),
    ] {
        let members = call(&node, token, "cluster/member/list", &json!({})).await;
        let members: Value = members.expect(200).json();
        assert_eq!(members["members"][0]["clientURLs"], json!([node.base()]));
        for path in [
            "cluster/member/remove",
            "maintenance/status",
            "kv/range",
            "lease/keepalive",
        ] {
            let refused = call(&node, token, path, &json!({})).await;
            assert!(refused.text().contains(refusal), "{path}: {refused:?}");
        }
    }
    node.get("/servers").await.expect(401);
}

#[tokio::test]
async fn permission_bypasses_known_from_etcd_and_consul_cves_are_denied() {
    let cluster = secured().await;
    let node = cluster.client(1);
    let (root, alice) = (log_in(&node, "root").await, log_in(&node, "alice").await);
    let lease = json!({ "ID": 7, "TTL": 600 });
    call(&node, &root, "lease/grant", &lease).await.expect(200);
    let put = json!({ "key": key("private"), "value": key("hidden"), "lease": 7 });
    call(&node, &root, "kv/put", &put).await.expect(200);
    let before = state(&node, &root).await;

    let beyond = json!({ "key": key("app/a"), "range_end": key("\0") });
    let put = |lease: u64| json!({ "key": key("app/a"), "value": "", "lease": lease });
    let inner =
        |request: Value| json!({ "success": [{ "request_txn": { "failure": [request] } }] });
    for (path, body) in [
        // Consul's CVE-2019-12291.
        ("kv/deleterange", &beyond),
        ("kv/range", &beyond),
        // CVE-2023-32082.
        ("lease/timetolive", &json!({ "ID": 7, "keys": true })),
        ("lease/revoke", &json!({ "ID": 7 })),
        // CVE-2026-44283: the key would live as long as a foreign one.
        ("kv/put", &put(7)),
        // CVE-2026-33343.
        ("kv/txn", &inner(json!({ "request_delete_range": beyond }))),
        ("kv/txn", &inner(json!({ "request_range": beyond }))),
        ("kv/txn", &inner(json!({ "request_put": put(7) }))),
        (
            "kv/txn",
            &json!({ "compare": [{ "key": key("private"), "target": "VERSION" }] }),
        ),
    ] {
        let refused = call(&node, &alice, path, body).await;
        assert_eq!(refused.status, 403, "{path} {body}: {refused:?}");
        // CVE-2018-16886: the gateway has no identity of its own.
        let nobody = call(&node, "", path, body).await;
        assert_eq!(nobody.status, 400, "{path} {body}: {nobody:?}");
        assert_contains!(nobody.text(), "user name is empty");
    }
    // GHSA-xg4h-6gfc-h4m8.
    let watch = json!({ "create_request": beyond });
    for (token, reason) in [
        (
            &alice[..],
            "PermissionDenied desc = etcdserver: permission denied",
        ),
        (
            "of-nobody",
            "Unauthenticated desc = etcdserver: invalid auth token",
        ),
        ("", "InvalidArgument desc = etcdserver: user name is empty"),
    ] {
        let answer: Value = call(&node, token, "watch", &watch).await.expect(200).json();
        assert_eq!(
            answer["result"]["cancel_reason"],
            format!("rpc error: code = {reason}")
        );
    }
    let disarm = json!({ "action": "DEACTIVATE", "alarm": "NOSPACE" });
    call(&node, &alice, "maintenance/alarm", &disarm)
        .await
        .expect(403);
    call(&node, &root, "maintenance/alarm", &disarm)
        .await
        .expect(200);
    let hashed = json!({ "name": "alice", "hashedPassword": "JDJh" });
    for path in ["auth/user/add", "auth/user/changepw"] {
        let refused = call(&node, &root, path, &hashed).await.expect(400);
        assert_contains!(refused.text(), "hashedPassword must be a bcrypt hash");
    }
    // A user without a password has no empty one (NATS, July 2026).
    for (path, body) in [
        (
            "/v3/auth/authenticate",
            json!({ "name": "guest", "password": "" }),
        ),
        ("/login", json!({ "user": "guest", "password": "" })),
    ] {
        let refused = node.send(Method::POST, path, body.to_string()).await;
        assert!([400, 401].contains(&refused.status), "{path}: {refused:?}");
    }
    let basic = format!("Basic {}", key("guest:"));
    let headers = [("authorization", &basic[..])];
    let read = node.send_with(Method::GET, "/keys/private", &headers, "");
    read.await.expect(401);
    assert_eq!(state(&node, &root).await, before);
}

/// One request without a permission ended a cluster of etcd 3.4.23 for good.
#[tokio::test]
async fn empty_auth_requests_are_rejected_and_change_nothing() {
    let cluster = secured().await;
    let node = cluster.client(1);
    let root = log_in(&node, "root").await;
    let before = state(&node, &root).await;
    for path in [
        "user/add",
        "user/get",
        "user/delete",
        "user/changepw",
        "user/grant",
        "user/revoke",
        "role/add",
        "role/get",
        "role/delete",
        "role/grant",
        "role/revoke",
        "authenticate",
    ] {
        let path = format!("auth/{path}");
        let refused = call(&node, &root, &path, &json!({})).await;
        assert!(refused.status >= 400, "{path}: {refused:?}");
    }
    let no_permission = json!({ "name": "app" });
    let refused = call(&node, &root, "auth/role/grant", &no_permission).await;
    assert_contains!(refused.text(), "permission not given");
    assert_eq!(state(&node, &root).await, before);
}

/// etcd's CVE-2021-28235, and a fix of NATS from April 2026.
#[tokio::test]
async fn passwords_and_tokens_do_not_appear_in_logs_metrics_or_backups() {
    let cluster = secured().await;
    let node = cluster.client(1);
    let root = log_in(&node, "root").await;
    let wrong = json!({ "name": "root", "password": "wrong-password" });
    let refused = call(&node, "", "auth/authenticate", &wrong).await;
    assert_eq!(refused.status, 400, "{refused:?}");
    let headers = [("authorization", &root[..])];
    let mut texts = vec![cluster.node(1).log().into_bytes()];
    for path in ["/stats", "/metrics", "/backup", "/users", "/tokens", "/fsm"] {
        let answer = node.send_with(Method::GET, path, &headers, "").await;
        texts.push(answer.expect(200).body.to_vec());
    }
    for secret in ["-password", &root, "$argon2"] {
        let is_secret = |bytes: &&[u8]| *bytes == secret.as_bytes();
        for text in &texts {
            // The backup has the hashes of passwords.
            let is_backup = text.len() > 100_000;
            let found = text.windows(secret.len()).any(|bytes| is_secret(&bytes));
            assert!(!found || is_backup && secret == "$argon2", "{secret}");
        }
    }
}

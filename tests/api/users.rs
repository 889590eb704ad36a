//! Users, roles and tokens.

use std::fs;
use std::time::Duration;

use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Answer, Client, Cluster, assert_contains};
use serde_json::{Value, json};

use crate::routes;

/// The routes that need no credentials.
pub(crate) const OPEN: [&str; 13] = [
    "/",
    "/console",
    "/console/",
    "/console/main.js",
    "/health",
    "/ca.crt",
    "/state",
    "/livez",
    "/readyz",
    "/openapi.json",
    "/auth",
    "/livez/{check}",
    "/readyz/{check}",
];

/// A client of one node as one user.
pub(crate) struct As<'a> {
    pub(crate) node: &'a Client,
    pub(crate) header: String,
}

impl As<'_> {
    pub(crate) async fn send(&self, method: Method, path: &str, body: &str) -> Answer {
        let headers = [("authorization", &self.header[..])];
        let node = self.node;
        node.send_with(method, path, &headers, body.to_owned())
            .await
    }

    pub(crate) async fn put(&self, path: &str) -> Answer {
        self.send(Method::PUT, path, "").await
    }

    pub(crate) async fn get(&self, path: &str) -> Answer {
        self.send(Method::GET, path, "").await
    }
}

pub(crate) async fn log_in<'a>(node: &'a Client, user: &str) -> As<'a> {
    let login = json!({ "user": user, "password": format!("{user} secret") });
    let answer = node.post("/login", login.to_string()).await.expect(200);
    let token: Value = answer.json();
    let token = token["token"].as_str().expect("a token");
    As {
        node,
        header: format!("Bearer {token}"),
    }
}

/// Three nodes with a key, the users root and alice, and authentication. Alice has the role reader.
pub(crate) async fn secured() -> Cluster {
    let cluster = Cluster::start(3).await;
    let node = cluster.client(2);
    node.put("private", "1").await;
    node.put("a/1", "one").await;
    for user in ["root", "alice"] {
        let path = format!("/users/{user}");
        node.post(&path, format!("{user} secret")).await.expect(200);
    }
    node.post("/roles/reader", "").await.expect(200);
    for path in [
        "/users/root/roles/root",
        "/users/alice/roles/reader",
        "/roles/reader/keys?prefix=a/&access=read",
        "/auth?enabled=true",
    ] {
        node.send(Method::PUT, path, "").await.expect(200);
    }
    cluster
}

#[tokio::test]
async fn unauthorized_callers_are_refused_on_every_protected_route_and_change_nothing() {
    let cluster = secured().await;
    // A follower, unless there was an election.
    let node = cluster.client(3);
    let root = log_in(&node, "root").await;
    let state = async || {
        let mut texts = Vec::new();
        for path in ["/keys?values=true", "/users", "/roles", "/history"] {
            texts.push(root.get(path).await.expect(200).text().to_owned());
        }
        texts
    };
    let before = state().await;
    let alice = log_in(&node, "alice").await;
    let nobody = As {
        node: &node,
        header: "Bearer of-nobody".to_owned(),
    };
    for (method, path) in routes::all() {
        if path == "/login" || (method == Method::GET && OPEN.contains(&&path[..])) {
            continue;
        }
        let what = format!("{method} {path}");
        for answer in [
            node.send(method.clone(), &path, "").await,
            nobody.send(method.clone(), &path, "").await,
        ] {
            // The request may also be malformed, which gives 400.
            assert!([400, 401].contains(&answer.status), "{what}: {answer:?}");
        }
        // Any user may ask for these.
        let is_for_all = [
            "/stats",
            "/servers",
            "/history",
            "/sizes",
            "/fsm",
            "/machines",
            "/machines/main",
            "/metrics",
            "/tokens",
            "/whoami",
        ];
        if method == Method::GET && is_for_all.contains(&&path[..]) {
            continue;
        }
        let answer = alice.send(method, &path, "").await;
        // A lease without keys requires no rights.
        if path.starts_with("/leases/") {
            assert_eq!(answer.status, 404, "{what}: {answer:?}");
            continue;
        }
        assert!([400, 403].contains(&answer.status), "{what}: {answer:?}");
    }
    assert_eq!(state().await, before);
}

#[tokio::test]
async fn a_follower_that_missed_the_enabling_of_auth_serves_no_anonymous_request() {
    let mut cluster = Cluster::start(3).await;
    let behind = cluster.follower().await;
    let node = cluster.leader_client().await;
    node.post("/users/root", "root secret").await.expect(200);
    let grant = node.send(Method::PUT, "/users/root/roles/root", "");
    grant.await.expect(200);
    cluster.node(behind).pause();
    let enable = node.send(Method::PUT, "/auth?enabled=true", "");
    enable.await.expect(200);
    // The requests queue in the kernel, and are served while the node catches up.
    let client = cluster.client(behind);
    let requests = (0..40).map(async |number| {
        let (method, path) = match number % 4 {
            0 => (Method::PUT, format!("/keys/late-{number}")),
            1 => (Method::GET, "/keys?values=true".to_owned()),
            2 => (Method::PUT, format!("/roles/late-{number}/rights/members")),
            _ => (Method::POST, "/fsm/query".to_owned()),
        };
        let body = if matches!(number % 4, 0 | 3) { "x" } else { "" };
        client.send(method, &path, body).await
    });
    let resume = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        cluster.node(behind).resume();
    };
    let (answers, ()) = tokio::join!(futures::future::join_all(requests), resume);
    for answer in answers {
        assert!([401, 503].contains(&answer.status), "{answer:?}");
    }
}

#[tokio::test]
async fn the_audit_log_has_changes_logins_and_refusals_without_secrets() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("audit.log");
    let path = file.to_str().expect("a path");
    let (_cluster, node) = Cluster::single(&["--audit-log", path]).await;
    node.put("before", "value-1").await;
    for user in ["root", "alice"] {
        let path = format!("/users/{user}");
        node.post(&path, format!("{user} secret")).await.expect(200);
    }
    node.enable_auth().await;
    let (root, alice) = (log_in(&node, "root").await, log_in(&node, "alice").await);
    root.send(Method::POST, "/keys/after?val=value-2", "")
        .await
        .expect(200);
    root.get("/keys/after").await.expect(200);
    alice.get("/keys/private").await.expect(403);
    node.get("/keys/open").await.expect(401);

    let mut lines: Vec<Value> = Vec::new();
    eventually("all lines are written", async || {
        let text = fs::read_to_string(&file).expect("the log");
        for secret in ["value-", "secret", &root.header[7..]] {
            assert!(!text.contains(secret), "{text}");
        }
        let parsed = text.lines().map(serde_json::from_str);
        lines = parsed
            .collect::<Result<_, _>>()
            .map_err(|error| error.to_string())?;
        let last = lines.last().map_or(&Value::Null, |line| &line["call"]);
        check(last == "GET /keys/open", || text)
    })
    .await;
    let line = |call: &str| {
        let found = lines.iter().find(|line| line["call"] == call);
        found.unwrap_or_else(|| panic!("no {call} in {lines:?}"))
    };
    let after = line("POST /keys/after");
    assert_eq!(after["user"], "root");
    assert_eq!(after["by"], "token");
    assert_eq!(after["status"], 200);
    let keys = json!([{ "access": "write", "key": "after" }]);
    assert_eq!(after["keys"], keys);
    assert!(after["revision"].is_i64() && after["from"].is_string());
    assert_eq!(line("POST /login")["user"], "root");
    assert_eq!(line("POST /keys/before")["status"], 200);
    let refused = line("GET /keys/private");
    assert_eq!(refused["user"], "alice");
    assert_eq!(refused["status"], 403);
    assert!(lines.iter().all(|line| line["call"] != "GET /keys/after"));
}

#[tokio::test]
async fn a_user_reads_and_writes_what_its_roles_permit() {
    let cluster = secured().await;
    let (node, other) = (cluster.client(1), cluster.client(3));
    let (root, alice) = (log_in(&node, "root").await, log_in(&node, "alice").await);
    // A token is valid on all nodes.
    let elsewhere = As {
        node: &other,
        header: alice.header.clone(),
    };
    assert_eq!(elsewhere.get("/keys/a%2F1").await.expect(200).text(), "one");
    elsewhere.get("/keys/private").await.expect(403);
    elsewhere.get("/keys?prefix=a").await.expect(403);
    elsewhere.get("/keys?prefix=a/").await.expect(200);
    let write = async || elsewhere.send(Method::PUT, "/keys/a%2F1", "two").await;
    write().await.expect(403);
    // A change takes effect with the next request, on every node.
    root.put("/roles/reader/keys?prefix=a/").await.expect(200);
    write().await.expect(200);
    let inner = json!({ "then": [{ "get": { "key": "private" } }] });
    let inner = inner.to_string();
    let txn = elsewhere.send(Method::POST, "/txn", &inner);
    txn.await.expect(403);
    // Setting a password revokes all tokens, even if the password is the same.
    let set = root.send(Method::PUT, "/users/alice", "alice secret");
    set.await.expect(200);
    write().await.expect(401);
    let again = log_in(&other, "alice").await;
    let write = async || again.send(Method::PUT, "/keys/a%2F1", "two").await;
    write().await.expect(200);
    root.send(Method::DELETE, "/roles/reader", "")
        .await
        .expect(200);
    write().await.expect(403);
}

#[tokio::test]
async fn invalid_user_or_role_changes_and_a_duplicate_token_with_if_none_match_are_refused() {
    let cluster = secured().await;
    let node = cluster.client(1);
    let root = log_in(&node, "root").await;
    for (method, path, cause) in [
        (
            Method::DELETE,
            "/users/root",
            "the user root and its role stay",
        ),
        (
            Method::PUT,
            "/roles/reader/keys?key=",
            "the range has no keys",
        ),
    ] {
        let problem = root.send(method, path, "").await.problem(400);
        assert_contains!(problem.detail, cause);
    }

    let headers = [("authorization", &root.header[..]), ("if-none-match", "*")];
    for status in [200, 412] {
        let path = "/tokens?user=alice&name=ci";
        node.send_with(Method::POST, path, &headers, "")
            .await
            .expect(status);
    }
}

#[tokio::test]
async fn a_node_joins_with_a_token() {
    let mut cluster = secured().await;
    let node = cluster.client(1);
    let root = log_in(&node, "root").await;
    let id = cluster.prepare();
    let refused = cluster.node_mut(id).run_to_exit().await;
    assert_contains!(refused.log, "--join-token-file");
    let token = root.send(Method::POST, "/tokens?user=root&name=join", "");
    let token: Value = token.await.expect(200).json();
    let file = &cluster.write_file("token", token["token"].as_str().expect("a token"));
    let flags = ["--join-token-file", file].map(str::to_owned);
    cluster.node_mut(id).spec_mut().flags.extend(flags);
    cluster.node_mut(id).start();
    let members = eventually("the node votes", async || {
        let members: Value = root.get("/servers").await.expect(200).json();
        let voters = members.as_array().expect("a list");
        let voters = voters.iter().filter(|member| member["role"] == "voter");
        let count = voters.count();
        check(count == 4, || members.to_string())
    });
    members.await;
}

#[tokio::test]
async fn a_watch_ends_when_its_read_permission_is_revoked() {
    let cluster = secured().await;
    let node = cluster.client(1);
    let (root, alice) = (log_in(&node, "root").await, log_in(&node, "alice").await);
    let headers = [("authorization", &alice.header[..])];
    let watch = node.listen_with("/keys?prefix=a/&watch=true", &headers);
    let mut watch = watch.await.expect("a stream");
    assert!(watch.next().await.data.contains("one"));
    assert_eq!(watch.next().await.event, "synced");
    let removed = root.send(Method::DELETE, "/roles/reader", "");
    removed.await.expect(200);
    let written = root.send(Method::PUT, "/keys/a%2F2", "hidden");
    written.await.expect(200);
    while let Ok(event) = watch.next_block().await {
        assert!(!event.data.contains("hidden"), "{event:?}");
    }
}

/// The allocator must return the 19 MiB of a hash to the system, also on an idle node.
#[tokio::test]
#[ignore = "needs much time"]
async fn repeated_logins_do_not_leak_memory() {
    let cluster = secured().await;
    let (node, process) = (cluster.client(1), cluster.node(1));
    let before = process.resident_bytes();
    for _ in 0..20 {
        tokio::join!(log_in(&node, "alice"), log_in(&node, "root"));
    }
    eventually("the memory is returned", async || {
        let grown = process.resident_bytes().saturating_sub(before);
        check(grown < 15 << 20, || format!("{grown} bytes more"))
    })
    .await;
}

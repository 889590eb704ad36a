//! End users, visitors, issuers and allowed origins.

use reqwest::Method;
use rkv_etcd_api::SERVICES;
use rkv_tests::wait::{TIMEOUT, eventually};
use rkv_tests::{Answer, Client, Cluster, assert_contains, guest};
use serde_json::{Value, json};

use crate::issuer::{Issuer, now_seconds};
use crate::routes;
use crate::users::{As, OPEN, log_in};

pub(crate) const PAGE: &str = "https://notes.example";

/// A cluster with authentication, and the services `notes` and `other`. Only `notes` has an issuer and an origin.
async fn start(nodes: u64) -> (Cluster, Issuer) {
    start_with(nodes, &[]).await
}

pub(crate) async fn start_with(nodes: u64, flags: &[&str]) -> (Cluster, Issuer) {
    let cluster = Cluster::start_with(nodes, flags).await;
    let issuer = Issuer::start().await;
    let node = cluster.client(1);
    for machine in ["notes", "other"] {
        node.add_machine(machine, guest("notes-ts"), "&fuel=1000000000")
            .await;
    }
    let settings = json!({ "issuer": issuer.url, "audience": "notes", "machines": ["notes"], "claims": ["email"] });
    let settings = [
        ("/issuers/app", settings.to_string()),
        ("/machines/notes/origins", json!([PAGE]).to_string()),
    ];
    for (path, body) in &settings {
        let refused = node.send(Method::PUT, path, body.clone()).await.expect(409);
        assert_contains!(refused.text(), "rkv auth on");
    }
    node.post("/users/root", "root secret").await.expect(200);
    node.enable_auth().await;
    let root = log_in(&node, "root").await;
    for (path, body) in &settings {
        root.send(Method::PUT, path, body).await.expect(200);
    }
    (cluster, issuer)
}

pub(crate) async fn call(node: &Client, headers: &[(&str, &str)], function: &str) -> Answer {
    let body = if function.ends_with("post") {
        r#"{"text":"a"}"#
    } else {
        ""
    };
    let path = format!("/machines/{function}");
    node.send_with(Method::POST, &path, headers, body).await
}

pub(crate) async fn me(node: &Client, bearer: &str) -> Answer {
    call(node, &[("authorization", bearer)], "notes/queries/me").await
}

#[tokio::test]
async fn end_users_and_visitors_can_call_only_allowed_functions() {
    let (cluster, issuer) = start(1).await;
    let (node, ann) = (cluster.client(1), issuer.bearer(1, json!({})));
    let root = log_in(&node, "root").await;
    let of_ann = [("authorization", &ann[..])];
    let acting = [("authorization", &root.header[..]), ("rkv-act-as", "42")];
    for (headers, status) in [(&of_ann[..], 403), (&acting[..], 403), (&[][..], 401)] {
        for (method, path) in routes::all() {
            let is_public = ["/login", "/join"].contains(&&path[..])
                || method == Method::GET && OPEN.contains(&&path[..]);
            if !is_public {
                let path = path.replace("/machines/main", "/machines/notes");
                let answer = node.send_with(method.clone(), &path, headers, "").await;
                // The socket takes its credentials in a message, and a batch names its functions in the body.
                let is_open = path.ends_with("/live") || path.ends_with("/batch");
                let status = if is_open { 400 } else { status };
                assert_eq!(answer.status, status, "{method} {path}: {answer:?}");
            }
        }
        for function in [
            "notes/commands/closed",
            "notes/commands/me",
            "none/queries/me",
        ] {
            call(&node, headers, function).await.expect(status);
        }
        call(&node, headers, "notes/queries/me").await.expect(200);
    }
    call(&node, &[], "notes/commands/post").await.expect(401);
    call(&node, &of_ann, "other/queries/me").await.expect(403);

    let methods = SERVICES
        .services()
        .flat_map(|service| service.methods().collect::<Vec<_>>());
    for method in methods {
        if ["AuthStatus", "Authenticate"].contains(&method.name()) {
            continue;
        }
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        let headers = [("content-type", "application/grpc"), of_ann[0]];
        for (headers, text) in [(&headers[..], "denied"), (&headers[..1], "empty")] {
            let send = async |body| node.send_with(Method::POST, &path, headers, body).await;
            let refusal = if method.name() == "Watch" {
                // Anyone may open the stream. A watch of the key `a` is cancelled in it.
                let answer = send(&b"\0\0\0\0\x05\x0a\x03\x0a\x01a"[..]).await;
                String::from_utf8_lossy(&answer.body).into_owned()
            } else {
                send(&[0; 5]).await.header("grpc-message").to_owned()
            };
            assert!(refusal.contains(text), "{path}: {refusal}");
        }
    }
}

#[tokio::test]
async fn every_node_serves_a_good_token_and_refuses_bad_ones() {
    let (cluster, issuer) = start(3).await;
    for id in cluster.ids() {
        let node = cluster.client(id);
        let bearer = issuer.bearer(1, json!({ "sub": id.to_string() }));
        // The same key for all: nobody gets the response of another.
        let headers = [("authorization", &bearer[..]), ("idempotency-key", "one")];
        let posted = call(&node, &headers, "notes/commands/post")
            .await
            .expect(200);
        assert_eq!(posted.json::<String>(), format!("app:{id}"));
        let seen = me(&node, &bearer).await.expect(200);
        assert_eq!(seen.json::<String>(), format!("app:{id} ann@a.example"));
        // An opaque token is not called a wrong password.
        let refused = me(&node, "Bearer ya29.opaque").await.expect(401);
        assert_contains!(refused.text(), "neither a JWT nor");
        for bad in [
            issuer.bearer(1, json!({ "exp": now_seconds() - 1 })),
            issuer.bearer(1, json!({ "aud": "other" })),
            issuer.bearer(1, json!({ "iss": "other" })),
            issuer.bearer(1, json!({ "large": "x".repeat(16 << 10) })),
            issuer.bearer(1, json!({ "events": {} })),
            issuer.bearer(1, json!({ "cnf": { "jkt": "a thumbprint" } })),
            issuer.bearer(9, json!({})),
            "Bearer a.b.c".to_owned(),
        ] {
            me(&node, &bad).await.expect(401);
        }
    }
}

#[tokio::test]
async fn rotated_signing_keys_stay_usable_after_an_issuer_outage_and_a_restart() {
    let (mut cluster, mut issuer) = start(1).await;
    let node = cluster.client(1);
    let [old, new] = [1, 2].map(|key| issuer.bearer(key, json!({})));
    me(&node, &old).await.expect(200);
    let revision = node.get("/auth").await.json::<Value>()["revision"].clone();
    issuer.publish(2);
    me(&node, &new).await.expect(200);
    me(&node, &old).await.expect(401);
    assert_eq!(
        node.get("/auth").await.json::<Value>()["revision"],
        revision
    );

    issuer.stop().await;
    cluster.node_mut(1).kill9();
    cluster.node_mut(1).start();
    node.wait_for("/readyz").await;
    me(&node, &old).await.expect(401);
    me(&node, &new).await.expect(200);
    let root = log_in(&node, "root").await;
    root.send(Method::DELETE, "/issuers/app", "")
        .await
        .expect(200);
    me(&node, &new).await.expect(401);
}

#[tokio::test]
async fn a_live_query_ends_when_its_token_expires() {
    let (cluster, issuer) = start(1).await;
    let node = cluster.client(1);
    let ended = eventually("a stream that began in time", async || {
        let bearer = issuer.bearer(1, json!({ "exp": now_seconds() + 2 }));
        let answer = call(
            &node,
            &[("authorization", &bearer[..])],
            "notes/queries/me?watch=true",
        )
        .await;
        answer.has_status(200).map(|()| answer)
    })
    .await;
    for part in ["app:ann", "failed", "expired"] {
        assert_contains!(ended.text(), part);
    }
}

#[tokio::test]
async fn a_backend_with_the_act_permission_impersonates_end_users_with_the_granted_name_prefix() {
    let (cluster, _issuer) = start(1).await;
    let node = cluster.client(1);
    let root = log_in(&node, "root").await;
    root.send(Method::POST, "/users/app:1", "")
        .await
        .expect(409);
    root.send(Method::POST, "/users/shop", "shop secret")
        .await
        .expect(200);
    for role in ["one", "two"] {
        root.send(Method::POST, &format!("/roles/{role}"), "")
            .await
            .expect(200);
        root.put(&format!("/users/shop/roles/{role}"))
            .await
            .expect(200);
    }
    let shop = log_in(&node, "shop").await;
    let act = async |user: &As<'_>, machine: &str| {
        let headers = [
            ("authorization", &user.header[..]),
            ("rkv-act-as", "%C3%A4"),
        ];
        call(&node, &headers, &format!("{machine}/queries/me")).await
    };
    assert_eq!(act(&root, "notes").await.json::<String>(), "user:ä -");
    act(&shop, "notes").await.expect(403);
    call(&node, &[("rkv-act-as", "1")], "notes/queries/me")
        .await
        .expect(401);
    root.put("/roles/one/rights/act?machine=notes&prefix=app")
        .await
        .expect(200);
    assert_eq!(act(&shop, "notes").await.json::<String>(), "app:ä -");
    act(&shop, "other").await.expect(403);
    root.put("/roles/two/rights/act?machine=notes")
        .await
        .expect(200);
    let refused = act(&shop, "notes").await.expect(403);
    assert_contains!(refused.text(), "different prefixes");
}

#[tokio::test]
async fn a_visitor_sees_application_errors_and_sign_in_hints_but_no_exception_details() {
    let (cluster, _issuer) = start(1).await;
    let node = cluster.client(1);
    let taken: Value = call(&node, &[], "notes/commands/taken")
        .await
        .expect(422)
        .parse();
    assert_eq!(taken["failure"]["message"], "taken");
    assert_eq!(taken["data"], json!({ "seat": 7 }));
    let broken = call(&node, &[], "notes/commands/broken").await.expect(422);
    assert!(!broken.text().contains("secret"), "{broken}");
    cluster
        .node(1)
        .wait_for_log(broken.header("x-request-id"))
        .await;

    // The advice does not tell whether the function exists.
    for function in ["post", "closed", "unknown"] {
        let refused = call(&node, &[], &format!("notes/commands/{function}")).await;
        let refused = refused.expect(401);
        assert_contains!(refused.text(), "sign in and send");
    }
    let other = node.get("/machines").await.expect(401);
    assert_contains!(other.text(), "who asks");
}

#[tokio::test]
async fn cors_lets_an_allowed_origin_call_only_the_commands_and_queries_of_its_state_machine() {
    const SHARED: &str = "access-control-allow-origin";
    let (cluster, _issuer) = start(1).await;
    let node = cluster.client(1);
    let root = log_in(&node, "root").await;
    let (me, of_root) = ("/machines/notes/queries/me", &root.header[..]);
    let (taken, apply) = ("/machines/notes/commands/taken", "/machines/notes/apply");
    let (of_other, schema) = ("/machines/other/queries/me", "/machines/notes/schema");
    for (method, path, origin, bearer, status, is_shared) in [
        (Method::OPTIONS, me, PAGE, "", 204, true),
        (Method::POST, me, PAGE, "", 200, true),
        (Method::POST, me, PAGE, "Bearer a.b.c", 401, true),
        (Method::POST, me, PAGE, of_root, 403, true),
        (Method::POST, taken, PAGE, "", 422, true),
        (Method::OPTIONS, me, "https://other.example", "", 403, false),
        (Method::POST, of_other, PAGE, "", 403, false),
        (Method::OPTIONS, apply, PAGE, "", 403, false),
        (Method::GET, schema, PAGE, of_root, 403, false),
        (Method::GET, "/console/", PAGE, "", 403, false),
    ] {
        let headers = [("origin", origin), ("authorization", bearer)];
        let headers = &headers[..if bearer.is_empty() { 1 } else { 2 }];
        let answer = node
            .send_with(method, path, headers, "")
            .await
            .expect(status);
        assert_eq!(answer.headers.contains_key(SHARED), is_shared, "{answer:?}");
        assert!(
            !answer
                .headers
                .contains_key("access-control-allow-credentials")
        );
    }
    // A preflight allows the headers of tracing.
    let answer = node
        .send_with(Method::OPTIONS, me, &[("origin", PAGE)], "")
        .await;
    let allowed = answer.header("access-control-allow-headers");
    for name in ["traceparent", "tracestate", "baggage", "sentry-trace"] {
        assert_contains!(allowed, name);
    }

    let machine: Value = root.get("/machines").await.json();
    let listed = machine.as_array().into_iter().flatten();
    let module = listed
        .filter(|entry| entry["machine"] == "notes")
        .find_map(|entry| entry["module"].as_str());
    root.send(Method::DELETE, "/machines/notes", "")
        .await
        .expect(200);
    root.put(&format!(
        "/machines/notes?module={}",
        module.expect("a module")
    ))
    .await
    .expect(201);
    assert_eq!(root.get("/machines/notes/origins").await.text(), "[]");
}

#[tokio::test]
async fn an_idle_live_query_ends_when_its_cors_origin_or_its_tokens_signing_key_is_removed() {
    let (cluster, issuer) = start(1).await;
    let (node, addr) = (cluster.client(1), cluster.http_addr(1));
    let http = rkv_tests::http_builder().timeout(TIMEOUT);
    let http = http.build().expect("a client");
    let open = async |name: &str, value: &str| {
        let url = format!("http://{addr}/machines/notes/queries/me?watch=true");
        let request = http.post(url).header(name, value);
        request.send().await.expect("a stream")
    };
    let of_page = open("origin", PAGE).await;
    let root = log_in(&node, "root").await;
    root.send(Method::PUT, "/machines/notes/origins", "[]")
        .await
        .expect(200);
    let text = of_page.text().await.expect("an end");
    assert_contains!(text, "no longer allowed");

    let of_ann = open("authorization", &issuer.bearer(1, json!({}))).await;
    issuer.publish(2);
    me(&node, &issuer.bearer(2, json!({}))).await.expect(200);
    let text = of_ann.text().await.expect("an end");
    assert_contains!(text, "its key was removed");
}

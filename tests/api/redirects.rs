//! A follower redirects writes to the leader, with the complete path and query. It forwards administrative requests.

use reqwest::Method;
use rkv_tests::SteadyCluster;
use serde_json::Value;

rkv_tests::on_one_cluster!(
    a_follower_redirects_writes_to_the_leader,
    administration_has_the_same_answer_on_every_node,
    a_follower_takes_a_module,
    a_write_with_a_body_succeeds_after_the_redirect,
    reads_are_not_redirected,
);

async fn a_follower_redirects_writes_to_the_leader(steady: &SteadyCluster) {
    let [leader, _] = steady.role_ids();
    let leader = steady.cluster().http_addr(leader);
    let writes = [
        (Method::POST, "/keys/redirected?val=x"),
        (Method::POST, "/key/redirected?val=x"),
        (Method::POST, "/keys/a%2Fb%20c%3F?val=%C3%A9%26%3D+%2B"),
        (Method::DELETE, "/keys/a%2Fb"),
        (Method::DELETE, "/key/a%2Fb"),
        (Method::POST, "/keys"),
    ];
    for (method, target) in writes {
        let body = if target == "/keys" {
            r#"{"redirected":"x"}"#
        } else {
            ""
        };
        let answer = steady.follower().send(method, target, body).await;
        assert_eq!(
            answer.location(),
            format!("http://{leader}{target}"),
            "{answer}"
        );
    }
    assert_eq!(
        steady.leader().value("redirected").await,
        None,
        "a redirect writes nothing"
    );
}

/// These are forwarded instead of redirected, because clients drop their credentials on a redirect.
async fn administration_has_the_same_answer_on_every_node(steady: &SteadyCluster) {
    let unknown = "0".repeat(64);
    let calls = [
        (Method::DELETE, "/nodes/9?addr=127.0.0.1:1".to_owned()),
        (Method::DELETE, "/join/9?addr=127.0.0.1:1".to_owned()),
        (Method::POST, "/nodes/x?addr=127.0.0.1:1".to_owned()),
        (Method::POST, "/leader?id=9".to_owned()),
        (Method::DELETE, format!("/fsm/modules/{unknown}")),
        (Method::POST, format!("/fsm/activate?module={unknown}")),
    ];
    for (method, target) in calls {
        let on_leader = steady.leader().send(method.clone(), &target, "").await;
        let headers = [("x-request-id", "my-own")];
        let follower = steady.follower();
        let on_follower = follower.send_with(method, &target, &headers, "").await;
        assert!(
            on_leader.status >= 400 && on_leader.status < 500,
            "{on_leader}"
        );
        let [on_leader, on_follower] = [on_leader, on_follower].map(|answer| {
            let problem: Value = answer.parse();
            problem
        });
        assert_eq!(on_leader["detail"], on_follower["detail"], "{target}");
        assert_eq!(on_follower["request_id"], "my-own");
    }
}

/// The follower streams the body to the leader.
async fn a_follower_takes_a_module(steady: &SteadyCluster) {
    let follower = steady.follower();
    let module = follower.active_module().await;
    let path = format!("/fsm/modules/{module}");
    let accept = [("accept", "application/wasm")];
    let bytes = follower.send_with(Method::GET, &path, &accept, "").await;
    let bytes = bytes.expect(200).body;
    let uploaded = follower.post("/fsm/modules", bytes).await.expect(200);
    assert_eq!(uploaded.json::<Value>()["module"], module);
    follower.post("/fsm/modules", "nonsense").await.problem(422);
}

async fn a_write_with_a_body_succeeds_after_the_redirect(steady: &SteadyCluster) {
    let value = "x".repeat(100_000);
    let answer = steady
        .follower()
        .follow(Method::POST, "/keys/followed", value.clone())
        .await;
    answer.expect(200);
    steady.follower().assert_value("followed", &value).await;
}

async fn reads_are_not_redirected(steady: &SteadyCluster) {
    steady.leader().put("read-anywhere", "x").await;
    for target in [
        "/keys/read-anywhere",
        "/keys",
        "/servers",
        "/stats",
        "/state",
        "/health",
    ] {
        steady.follower().get(target).await.expect(200);
    }
}

//! Every error has an `application/problem+json` body.

use reqwest::Method;
use rkv_tests::{SteadyCluster, assert_contains};

rkv_tests::on_one_cluster!(
    an_unknown_route_is_a_404_with_a_body,
    a_wrong_method_is_a_405_with_the_allowed_ones,
    an_error_names_the_wrong_parameter,
);

async fn an_unknown_route_is_a_404_with_a_body(steady: &SteadyCluster) {
    for node in steady.roles() {
        for target in ["/nothing/here", "/keys/a/b", "/Keys/a"] {
            node.get(target).await.problem(404);
        }
    }
}

async fn a_wrong_method_is_a_405_with_the_allowed_ones(steady: &SteadyCluster) {
    let cases = [
        (Method::PUT, "/key/a", &["GET", "POST", "DELETE"][..]),
        (Method::PATCH, "/key/a", &["GET", "POST", "DELETE"][..]),
        (Method::DELETE, "/keys", &["GET", "POST"][..]),
        (Method::GET, "/nodes/1", &["POST", "DELETE"][..]),
        (Method::POST, "/join/1", &["DELETE"][..]),
        (Method::GET, "/leader?id=1", &["POST"][..]),
        (Method::POST, "/health", &["GET"][..]),
        (Method::POST, "/servers", &["GET"][..]),
        (Method::DELETE, "/stats", &["GET"][..]),
        (Method::POST, "/state", &["GET"][..]),
    ];
    for node in steady.roles() {
        for (method, target, right) in &cases {
            let answer = node.send(method.clone(), target, "").await;
            answer.problem(405);
            let allowed: Vec<_> = answer.header("allow").split(',').map(str::trim).collect();
            for method in *right {
                assert!(allowed.contains(method), "Allow: {allowed:?}, {answer}");
            }
        }
    }
}

async fn an_error_names_the_wrong_parameter(steady: &SteadyCluster) {
    for node in steady.roles() {
        let problem = node.get("/stats?scope=universe").await.problem(400);
        assert_contains!(problem.detail, "scope");
        let problem = node
            .follow(Method::POST, "/nodes/one?addr=127.0.0.1:1", "")
            .await;
        let problem = problem.problem(400);
        assert!(
            problem.detail.contains("id") || problem.detail.contains("one"),
            "{problem:?}"
        );
    }
}

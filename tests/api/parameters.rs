//! Unknown parameters and unsupported conditions are refused. If they were ignored, a client would
//! believe that its condition held.

use reqwest::Method;
use rkv_tests::{SteadyCluster, assert_contains};
use serde_json::Value;

use crate::routes;

rkv_tests::on_one_cluster!(
    every_route_refuses_unknown_parameters,
    every_route_refuses_a_body_or_a_precondition_that_it_does_not_read,
    a_repeated_parameter_is_refused,
    a_change_of_access_can_depend_on_the_revision,
    an_unsupported_condition_is_refused,
    a_watch_refuses_parameters_of_a_single_read,
    the_error_for_a_misspelt_parameter_lists_the_valid_ones,
    a_switch_refuses_an_unknown_state,
    an_error_of_the_module_contains_its_code,
);

async fn every_route_refuses_unknown_parameters(steady: &SteadyCluster) {
    for node in steady.roles() {
        for (method, path) in routes::all() {
            let path = format!("{path}?nonsense=1");
            let answer = node.send(method, &path, "").await;
            let problem = answer.problem(400);
            assert!(problem.detail.contains("`nonsense`"), "{answer}");
        }
    }
}

/// The OpenAPI document comes from the table of routes, and so tells what each route reads.
async fn every_route_refuses_a_body_or_a_precondition_that_it_does_not_read(
    steady: &SteadyCluster,
) {
    let document: Value = steady.leader().get_json("/openapi.json").await;
    let mut refusals = 0;
    for node in steady.roles() {
        for ((method, path), template) in routes::all().zip(routes::templates()) {
            let operation = &document["paths"][template][method.as_str().to_lowercase()];
            assert!(operation.is_object(), "{method} {template}");
            if operation["requestBody"].is_null() {
                let answer = node.send(method.clone(), &path, "machine=jobs").await;
                assert_contains!(answer.problem(400).detail, "reads no body");
                refusals += 1;
            }
            for name in ["If-Match", "If-None-Match", "If-Unmodified-Since"] {
                let is_read = operation["parameters"].to_string().contains(name);
                // For a read, this header only saves sending a value again.
                let is_harmless = method == Method::GET && name == "If-None-Match";
                if !is_read && !is_harmless {
                    let answer = node
                        .send_with(method.clone(), &path, &[(name, "*")], "")
                        .await;
                    assert_contains!(answer.problem(400).detail, "precondition");
                }
            }
        }
    }
    assert!(refusals > 100, "{refusals}");
    assert_eq!(steady.leader().value("routes").await, None);
}

async fn a_repeated_parameter_is_refused(steady: &SteadyCluster) {
    let answer = steady.leader().post("/keys/repeated?val=1&val=2", "").await;
    assert_contains!(answer.problem(400).detail, "only one `val`");
}

async fn a_change_of_access_can_depend_on_the_revision(steady: &SteadyCluster) {
    let [leader, follower] = steady.roles();
    let auth: Value = leader.get_json("/auth").await;
    let revision = format!("\"{}\"", auth["revision"]);
    let condition = [("if-match", &revision[..])];
    for (role, status) in [("/roles/first", 200), ("/roles/second", 412)] {
        follower
            .send_with(Method::POST, role, &condition, "")
            .await
            .expect(status);
    }
    assert!(!leader.get("/roles").await.text().contains("second"));
}

async fn an_unsupported_condition_is_refused(steady: &SteadyCluster) {
    let leader = steady.leader();
    for parameter in ["cas=0", "ttl=1", "consistency=stale", "Val=y"] {
        let path = format!("/keys/parameters?val=x&{parameter}");
        let problem = leader.post(&path, "").await.problem(400);
        assert_eq!(problem.outcome.as_deref(), Some("not_applied"));
        assert_contains!(problem.detail, "takes only val");
    }
    for (name, value) in [
        ("if-none-match", "*"),
        ("if-match", "\"7\""),
        ("if-unmodified-since", "Tue, 01 Dec 2026 00:00:00 GMT"),
    ] {
        let headers = [(name, value)];
        let path = "/keys/parameters";
        let answer = leader.send_with(Method::POST, path, &headers, "x").await;
        let problem = answer.problem(400);
        assert_contains!(problem.detail, name);
    }
    assert_eq!(leader.value("parameters").await, None);
}

async fn a_watch_refuses_parameters_of_a_single_read(steady: &SteadyCluster) {
    for path in [
        "/keys/parameters?watch=true&wait=",
        "/keys/parameters?watch=true&consistency=stale",
        "/keys?watch=true&limit=1",
    ] {
        let problem = steady.leader().get(path).await.problem(400);
        assert_contains!(problem.detail, "watch=true");
    }
}

/// If a misspelt `expect` were ignored, the module would be activated without the check.
async fn the_error_for_a_misspelt_parameter_lists_the_valid_ones(steady: &SteadyCluster) {
    let path = format!("/fsm/activate?module={0}&expct={0}", "0".repeat(64));
    let problem = steady.leader().post(&path, "").await.problem(400);
    assert_contains!(problem.detail, "`expct`", "expect");
}

async fn a_switch_refuses_an_unknown_state(steady: &SteadyCluster) {
    let activate = format!("activate?module={}&", "0".repeat(64));
    for switch in [&activate[..], "rollback?"] {
        let path = format!("/machines/main/{switch}state=migrate");
        let problem = steady.leader().post(&path, "").await.problem(400);
        assert_contains!(problem.detail, "omit it");
    }
}

async fn an_error_of_the_module_contains_its_code(steady: &SteadyCluster) {
    for path in ["/fsm/apply", "/fsm/query"] {
        let problem = steady.leader().post(path, "no command").await.problem(422);
        let failure = problem.failure.clone().expect("the module's reason");
        assert!(!failure.message.is_empty(), "{problem:?}");
        let code = format!("(code {})", failure.code);
        assert_contains!(problem.detail, &code);
    }
}

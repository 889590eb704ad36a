//! Unknown parameters and unsupported conditions are refused. If they were ignored, a client would
//! believe that its condition held.

use reqwest::Method;
use rkv_tests::SteadyCluster;

use crate::routes;

rkv_tests::on_one_cluster!(
    every_route_refuses_unknown_parameters,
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

async fn an_unsupported_condition_is_refused(steady: &SteadyCluster) {
    let leader = steady.leader();
    for parameter in ["cas=0", "ttl=1", "consistency=stale", "Val=y"] {
        let path = format!("/keys/parameters?val=x&{parameter}");
        let problem = leader.post(&path, "").await.problem(400);
        assert_eq!(problem.outcome.as_deref(), Some("not_applied"));
        assert!(problem.detail.contains("takes only val"), "{problem:?}");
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
        assert!(problem.detail.contains(name), "{problem:?}");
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
        assert!(problem.detail.contains("watch=true"), "{problem:?}");
    }
}

/// If a misspelt `expect` were ignored, the module would be activated without the check.
async fn the_error_for_a_misspelt_parameter_lists_the_valid_ones(steady: &SteadyCluster) {
    let path = format!("/fsm/activate?module={0}&expct={0}", "0".repeat(64));
    let problem = steady.leader().post(&path, "").await.problem(400);
    assert!(problem.detail.contains("`expct`"), "{problem:?}");
    assert!(problem.detail.contains("expect"), "{problem:?}");
}

async fn a_switch_refuses_an_unknown_state(steady: &SteadyCluster) {
    let activate = format!("activate?module={}&", "0".repeat(64));
    for switch in [&activate[..], "rollback?"] {
        let path = format!("/machines/main/{switch}state=migrate");
        let problem = steady.leader().post(&path, "").await.problem(400);
        assert!(problem.detail.contains("omit it"), "{problem:?}");
    }
}

async fn an_error_of_the_module_contains_its_code(steady: &SteadyCluster) {
    for path in ["/fsm/apply", "/fsm/query"] {
        let problem = steady.leader().post(path, "no command").await.problem(422);
        let failure = problem.failure.clone().expect("the module's reason");
        assert!(!failure.message.is_empty(), "{problem:?}");
        let code = format!("(code {})", failure.code);
        assert!(problem.detail.contains(&code), "{problem:?}");
    }
}

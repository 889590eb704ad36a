//! `/nodes/{id}` and `/leader`: requests that are refused or change nothing.

use reqwest::Method;
use rkv_tests::{Loopback, SteadyCluster, assert_contains};

rkv_tests::on_one_cluster!(
    adding_a_member_again_changes_nothing,
    a_node_that_does_not_answer_is_not_added,
    a_node_is_not_added_with_the_address_of_another,
    a_member_is_not_removed_with_a_wrong_address,
    requests_without_a_usable_id_or_address_are_refused,
    leadership_is_not_transferred_to_an_unknown_node,
    an_invalid_address_is_a_bad_request,
);

async fn assert_unchanged(steady: &SteadyCluster) {
    let mut voters = steady.leader().stats().await.voters;
    voters.sort_unstable();
    assert_eq!(voters, [1, 2, 3]);
}

async fn adding_a_member_again_changes_nothing(steady: &SteadyCluster) {
    let [_, member] = steady.role_ids();
    let address = steady.cluster().raft_addr(member);
    for node in steady.roles() {
        for path in ["nodes", "node"] {
            let target = format!("/{path}/{member}?addr={address}");
            node.follow(Method::POST, &target, "").await.expect(200);
        }
    }
    assert_unchanged(steady).await;
}

async fn a_node_that_does_not_answer_is_not_added(steady: &SteadyCluster) {
    let unused = Loopback::random().free().expect("a port");
    for node in steady.roles() {
        let target = format!("/nodes/9?addr={unused}");
        let problem = node.follow(Method::POST, &target, "").await.problem(409);
        assert_contains!(problem.detail, &unused.to_string());
    }
    assert_unchanged(steady).await;
}

async fn a_node_is_not_added_with_the_address_of_another(steady: &SteadyCluster) {
    let [leader, follower] = steady.role_ids();
    for id in [leader, follower] {
        let address = steady.cluster().raft_addr(id);
        let target = format!("/nodes/9?addr={address}");
        steady.leader().post(&target, "").await.problem(409);
    }
    assert_unchanged(steady).await;
}

async fn a_member_is_not_removed_with_a_wrong_address(steady: &SteadyCluster) {
    let [leader, follower] = steady.role_ids();
    let wrong = steady.cluster().raft_addr(leader);
    for path in ["nodes", "node", "join"] {
        let target = format!("/{path}/{follower}?addr={wrong}");
        for node in steady.roles() {
            node.follow(Method::DELETE, &target, "").await.problem(409);
        }
    }
    assert_unchanged(steady).await;
}

async fn requests_without_a_usable_id_or_address_are_refused(steady: &SteadyCluster) {
    let unusable = [
        "/nodes/9",
        "/nodes/9?addr=",
        "/nodes/nine?addr=127.0.0.1:1",
        "/nodes/-1?addr=127.0.0.1:1",
    ];
    for node in steady.roles() {
        for method in [Method::POST, Method::DELETE] {
            for target in unusable {
                node.follow(method.clone(), target, "").await.problem(400);
            }
        }
    }
    assert_unchanged(steady).await;
}

async fn leadership_is_not_transferred_to_an_unknown_node(steady: &SteadyCluster) {
    for node in steady.roles() {
        for target in ["/leader", "/leader?id=", "/leader?id=one", "/leader?id=-1"] {
            node.post(target, "").await.problem(400);
        }
        let unknown = node.follow(Method::POST, "/leader?id=99", "").await;
        assert_eq!(unknown.problem(404).code, "no_such_node");
    }
    assert_unchanged(steady).await;
}

async fn an_invalid_address_is_a_bad_request(steady: &SteadyCluster) {
    for address in ["no-port", "127.0.0.1:99999", "http://127.0.0.1:1"] {
        let target = format!("/nodes/9?addr={address}");
        steady.leader().post(&target, "").await.problem(400);
    }
    assert_unchanged(steady).await;
}

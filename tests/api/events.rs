//! `/fsm/events` before any event was emitted.

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Cluster, SteadyCluster, assert_contains};

rkv_tests::on_one_cluster!(
    a_listener_first_gets_the_id_from_which_it_starts,
    an_invalid_event_id_is_refused_with_the_expected_format,
);

async fn a_listener_first_gets_the_id_from_which_it_starts(steady: &SteadyCluster) {
    for client in steady.roles() {
        let mut from_now = client.stream("/fsm/events").await;
        let start = from_now.next_block().await.expect("an id");
        assert!(!start.is_message(), "{start:?}");
        assert!(start.id.parse::<u64>().is_ok(), "{start:?}");

        let path = "/fsm/events?after=999999.3";
        let mut later = client.stream(path).await;
        assert_eq!(later.next_block().await.expect("an id").id, "999999.3");
        // A browser that reconnects sends both. The header is the newer one.
        let mut again = client.listen(path, Some("1000000")).await.expect("served");
        assert_eq!(again.next_block().await.expect("an id").id, "1000000");
    }
}

async fn an_invalid_event_id_is_refused_with_the_expected_format(steady: &SteadyCluster) {
    for client in steady.roles() {
        for bad in ["", "x", "-1", "1.", "1.2.3", "1.4294967296", "%ff"] {
            let path = format!("/fsm/events?after={bad}");
            let answer = client.listen(&path, None).await.expect_err(bad);
            let problem = answer.problem(400);
            assert!(
                problem.detail.contains("after"),
                "{bad}: {}",
                problem.detail
            );
        }
        let answer = client.listen("/fsm/events", Some("x")).await;
        let problem = answer.expect_err("refused").problem(400);
        assert_contains!(problem.detail, "INDEX.POSITION");
        client.post("/fsm/events", "").await.problem(405);
    }
}

#[tokio::test]
async fn listeners_over_the_limit_are_refused_until_another_one_leaves() {
    let (_cluster, client) = Cluster::single(&["--max-event-listeners", "2"]).await;
    let first = client.stream("/fsm/events").await;
    let _second = client.stream("/fsm/events").await;
    let third = client.listen("/fsm/events", None).await;
    let problem = third.expect_err("there is no room").problem(429);
    assert_eq!(problem.code, "overloaded");
    assert_eq!(problem.limit, Some(2));
    assert!(problem.retryable);

    drop(first);
    eventually("there is room for another", async || {
        let served = client.listen("/fsm/events", None).await;
        check(served.is_ok(), || format!("{served:?}"))
    })
    .await;
}
